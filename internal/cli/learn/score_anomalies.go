package learn

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/scan"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/worker"
)

// This file scores the rows of a table for a job without a label.

// createScoreTable creates the table of scores, so that a wrong name is reported before any training.
func (l *learnRun) createScoreTable() (err error) {
	switch {
	case l.Output == "":
		return nil
	case !task.ValueCounts.In(l.Job.Spec()):
		return tidemill.Invalid("--output needs --anomalies", "for the predictions of a label, run: tidemill predict MODEL --file FILE --output FILE")
	}
	if err := input.CheckNotInput(l.Output, l.Table.Files...); err != nil {
		return err
	}
	l.output, err = input.CreateOutputTable(l.Output, l.NewParquet)
	return err
}

// closeScoreTable completes the table of scores, or removes it if err is not nil. Later calls only return err.
func (l *learnRun) closeScoreTable(err error) error {
	if out := l.output; out != nil {
		l.output = nil
		return out.Close(err)
	}
	return err
}

// loadEarlierCounts loads the version of a job without a label that the next job continues from, with other rows.
func (l *learnRun) loadEarlierCounts(ctx context.Context, c *connect.Cluster, s *tidemill.Spec, was *jobs.Status) error {
	if !task.ValueCounts.In(s) {
		return nil
	}
	versions, err := c.Versions(ctx, was.Model, false)
	if err != nil {
		return err
	}
	for _, v := range slices.Backward(versions) {
		if v.Job == was.Job && v.Snapshot == was.Snapshot {
			l.earlierCounts, err = connect.LoadVersion(ctx, c, was.Model, v.Number)
			return err
		}
	}
	return nil
}

// observeScores is worker.Events.Scored of the embedded node, which may also run the jobs of earlier commands.
func (l *learnRun) observeScores(job string, b worker.ScoredBatch) {
	if !l.hasResult.Load() {
		observer, _ := l.observers.LoadOrStore(job, new(scan.Observer))
		observer.(*scan.Observer).Add(b.Plan, b.Stepper, b.Rows, b.Ranks)
	}
}

// addAnomalies adds the alerts and incidents of the finished job, whose spec is s, to r.
func (l *learnRun) addAnomalies(ctx context.Context, s *tidemill.Spec, r *Result) (err error) {
	l.hasResult.Store(true)
	var all *scan.Summary
	if observer, ok := l.observers.Load(r.Status.Job); ok && l.output == nil && l.join == nil {
		all = observer.(*scan.Observer).Summary(r.Status.Examples)
	}
	if all == nil {
		if all, err = l.scoreRows(ctx, s); err != nil {
			return err
		}
	}
	r.Alerts, r.Unusual, r.Incidents, r.Output = all.Alerts(s.Anomalies.Alerts), all.Unusual, all.Incidents(), l.Output
	if places := l.table.Places(); places != nil {
		for i := range r.Unusual {
			r.Unusual[i].Row = int64(places[r.Unusual[i].Row-1]) + 1
		}
	}
	l.addAlertCaveats(s, r)
	return nil
}

// scoreRows scores all rows as the job with spec s has done while it trained, and writes the output.
func (l *learnRun) scoreRows(ctx context.Context, s *tidemill.Spec) (*scan.Summary, error) {
	scanner, err := scan.New(s, l.schema(), l.earlierCounts)
	if err != nil {
		return nil, err
	}
	scanner.Summary, scanner.OmitWhy = new(scan.Summary), l.output == nil

	bar := l.Console.NewBar()
	defer bar.Done()
	var scored int64
	score := func(rows arrow.RecordBatch) ([]scan.Score, error) {
		bar.Show(float64(scored)/float64(l.table.Rows()), "scoring the rows")
		scored += rows.NumRows()
		return scanner.Add(rows)
	}
	table := l.table.Set()
	if l.output != nil {
		table = l.table.InFileOrder()
	}
	joined, err := rowset.Prepare(ctx, s, table, rowset.Options{Tables: l.join.Loaded(), OnlyPipe: true})
	switch {
	case err != nil:
	case l.output != nil:
		write := func(batch arrow.RecordBatch, scores []scan.Score) error { return l.writeScoredRows(s, batch, scores) }
		err = rowset.ComputeInOrder(ctx, joined.Set, l.table.Places(), score, write)
	default:
		err = joined.Scan(ctx, func(rows arrow.RecordBatch) error {
			_, err := score(rows)
			return err
		})
	}
	return scanner.Summary, l.closeScoreTable(err)
}

// addAlertCaveats adds the notes on what keeps a table from having the right alerts.
func (l *learnRun) addAlertCaveats(s *tidemill.Spec, r *Result) {
	if r.Alerts.Rows < detector.YoungRows {
		l.notes = append(l.notes, fmt.Sprintf("most alerts need at least %d rows; the scores of fewer are rough", detector.YoungRows))
	}
	if s.Train.FirstBatch == 0 && l.earlierCounts == nil {
		l.notes = append(l.notes, "the job began with the counts of an earlier one, which are no longer known here. These scores begin with no counts, so they differ from the job's")
	}
	if task.HasIncidents(s) && s.Time.Column == "" {
		l.notes = append(l.notes, "the rows have no event time, so bursts cannot be found")
	}
	for _, p := range r.Status.Problems {
		if p.Kind == jobs.NoticeFull {
			l.notes = append(l.notes, p.What+". Leave out columns of ids with --ignore")
		}
	}
}

// writeScoredRows appends rows with their scores to the output.
func (l *learnRun) writeScoredRows(s *tidemill.Spec, batch arrow.RecordBatch, scores []scan.Score) error {
	fields := append([]arrow.Field{{Name: "prediction", Type: arrow.PrimitiveTypes.Float32, Nullable: true}}, task.UsualOutputs(s)...)
	if l.output.Schema() == nil {
		if err := l.output.Begin(batch.Schema(), fields); err != nil {
			return err
		}
	}
	var added []arrow.Array
	for _, f := range fields {
		column := scan.Column(scores, f.Name)
		defer column.Release()
		added = append(added, column)
	}
	return l.output.Write(batch, added)
}
