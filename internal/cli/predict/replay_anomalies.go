package predict

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/oipclient"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/scan"
)

// This file scores rows in this process for a model with incidents. Requests cannot do that: each row must be counted before
// the next is scored.

// newScanner returns a Scanner for rows of a schema. If the version has learned the first row, the Scanner begins with no counts,
// as the job did. Otherwise it continues from the version.
func (q *modelSession) newScanner(ctx context.Context, s *tidemill.Spec, v tidemill.Version, schema *arrow.Schema, learned bool) (*scan.Scanner, error) {
	if learned {
		return scan.New(s, schema, nil)
	}
	from, err := q.loadVersion(ctx, v)
	if err != nil {
		return nil, fmt.Errorf("read version %d of %s, from which the scores continue: %w", v.Number, v.Model, err)
	}
	q.closers = append(q.closers, from.Close)
	return scan.New(s, schema, from)
}

func (q *modelSession) loadVersion(ctx context.Context, v tidemill.Version) (*predict.Model, error) {
	if q.file != nil {
		f, err := exported.Open(ctx, q.Model)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return predict.ReadAndLoad(ctx, f.Store, v.Model, v.Number)
	}
	c, err := q.Target.Connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return connect.LoadVersion(ctx, c, v.Model, v.Number)
}

// scoresAsResponse returns scores in the form of a serving node's response.
func scoresAsResponse(scores []scan.Score, first, version int64, names []string) (oipclient.PredictionResponse, error) {
	ans := oipclient.PredictionResponse{Version: version, Outputs: 1}
	for i, s := range scores {
		if !s.Valid {
			return ans, tidemill.Invalid("row %d has a value that the model cannot read", "predict it without --replay to see the column", first+int64(i))
		}
		ans.Predictions = append(ans.Predictions, s.Score)
	}
	for _, name := range names {
		ans.Named = append(ans.Named, scan.Column(scores, name))
	}
	return ans, nil
}

// replayThroughScanner scores the input's rows in the order in which tidemill learn trains them, and passes the scores to q.scored in
// the input's order.
func (q *modelSession) replayThroughScanner(ctx context.Context, v tidemill.Version, r *evaluator.Replay) error {
	t, done, err := openInputAsTable(q.Console, q.name, q.in, q.replayOptions(ctx, r), true)
	if err != nil {
		return err
	}
	defer done()
	var clock *feature.Clock
	earliest, shuffled := int64(feature.NoTime), false
	if at := r.Spec.Time.Column; at != "" {
		if !feature.SchemaWithComputedColumns(r.Spec, t.Schema).HasField(at) {
			return tidemill.Invalid("%s has no column %q, and a replay needs the time of each row", "add the column, or leave --replay out", q.name, at)
		}
		clock = feature.NewEventTimeReader(r.Spec, t.Schema)
		if earliest, shuffled, err = readTimes(ctx, t, clock); err != nil {
			return err
		}
	}
	learned := earliest <= v.Watermark
	scanner, err := q.newScanner(ctx, r.Spec, v, t.Schema, learned)
	if err != nil {
		return err
	}
	if learned {
		q.Console.Notef("version %d may have learned rows of %s, so the replay begins with no counts. It gives the job's scores if %[2]s begins with the job's first row", v.Number, q.name)
	}

	var next int64
	emit := func(scores []scan.Score) error {
		ans, err := scoresAsResponse(scores, next, v.Number, q.named)
		if err != nil {
			return err
		}
		next += int64(len(scores))
		return q.scored(next-int64(len(scores)), len(scores), ans)
	}
	if !shuffled {
		return t.Scan(ctx, func(batch arrow.RecordBatch) error {
			scores, err := scanner.AddAll(batch)
			if err != nil {
				return err
			}
			return emit(scores)
		})
	}
	q.Console.Notef("the rows of %s are not in time order, so they were scored after sorting them by time", q.name)
	scores, err := scoreInTimeOrder(ctx, t, clock, scanner)
	if err != nil {
		return err
	}
	return emit(scores)
}

// readTimes returns the earliest event time of a table, or feature.NoTime, and whether tidemill learn would sort its rows by time.
func readTimes(ctx context.Context, t evaluator.Table, clock *feature.Clock) (earliest int64, shuffled bool, err error) {
	order := autospec.NewSortDetector("")
	earliest = feature.NoTime
	err = t.Scan(ctx, func(batch arrow.RecordBatch) error {
		order.Add(batch)
		for _, ms := range clock.Times(nil, batch) {
			if ms != feature.NoTime && (earliest == feature.NoTime || ms < earliest) {
				earliest = ms
			}
		}
		return nil
	})
	return earliest, earliest != feature.NoTime && order.DecideRowReorderByTime().Time != "", err
}

// scoreInTimeOrder reads a whole table, and returns the scores that its rows get in time order, in the table's order.
func scoreInTimeOrder(ctx context.Context, t evaluator.Table, clock *feature.Clock, scanner *scan.Scanner) ([]scan.Score, error) {
	var parts []arrow.RecordBatch
	defer func() { rows.ReleaseAll(parts) }()
	err := t.Scan(ctx, func(batch arrow.RecordBatch) error {
		batch.Retain()
		parts = append(parts, batch)
		return nil
	})
	if err != nil {
		return nil, err
	}
	whole, err := rows.Concat(parts, nil)
	if err != nil {
		return nil, err
	}
	defer whole.Release()
	times := clock.Times(nil, whole)
	places := make([]int, len(times))
	for i := range places {
		places[i] = i
	}
	slices.SortStableFunc(places, func(a, b int) int { return cmp.Compare(times[a], times[b]) })
	sorted, err := rows.TakeByIndex(whole, places, nil)
	if err != nil {
		return nil, err
	}
	defer sorted.Release()
	inOrder, err := scanner.AddAll(sorted)
	if err != nil {
		return nil, err
	}
	scores := make([]scan.Score, len(places))
	for i, place := range places {
		scores[place] = inOrder[i]
	}
	return scores, nil
}

// scoreForEvaluation makes an evaluation score its rows with a Scanner.
func (q *modelSession) scoreForEvaluation(e *evaluator.Evaluator) {
	var (
		scanner *scan.Scanner
		next    int64
	)
	e.CountsRows = true
	e.Named = func(ctx context.Context, batch arrow.RecordBatch, names []string) (_ []float32, _ []arrow.Array, err error) {
		if scanner == nil {
			marks := batch.Column(batch.Schema().FieldIndices(predict.CountedColumn)[0]).(*array.Boolean)
			if scanner, err = q.newScanner(ctx, e.Spec, e.Version, batch.Schema(), marks.Len() > 0 && marks.Value(0)); err != nil {
				return nil, nil, err
			}
		}
		scores, err := scanner.AddAll(batch)
		if err != nil {
			return nil, nil, err
		}
		ans, err := scoresAsResponse(scores, next, e.Version.Number, names)
		next += batch.NumRows()
		return ans.Predictions, ans.Named, err
	}
}
