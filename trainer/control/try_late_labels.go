package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// lateLabelRows is the maximum number of rows that the trial for late labels reads.
const lateLabelRows = 1 << 26

// tryKeyFeatures chooses among each key's id, its earlier labels and ratios to its means, by the loss at the label delay.
func (j *inferredJob) tryKeyFeatures(ctx context.Context, s *tidemill.Spec) error {
	if s.Label.Delay.Time <= 0 {
		return nil
	}
	head, err := j.readFirstTopicRows(ctx, s, earlierRows)
	defer rows.ReleaseAll(head)
	if err != nil {
		return err
	}
	trial, err := autospec.NewLateLabelTrial(s, j.info.Schema, head)
	if trial == nil {
		return err
	}
	defer trial.Release()
	fit, more, read := rows.NewSchemaConverter(j.info.Schema, nil), true, int64(0)
	var addErr error
	err = j.scanFirstTopicRows(ctx, s, lateLabelRows, func(rec arrow.RecordBatch) bool {
		read += rec.NumRows()
		if rec, addErr = fit.Fit(rec); addErr != nil {
			return false
		}
		defer rec.Release()
		more, addErr = trial.Add(rec)
		return more
	})
	if err = cmp.Or(err, addErr); err != nil {
		return err
	}
	if until, lacks := trial.Lacks(); lacks {
		advice := "To have them tried, learn or submit again once the topic has rows up to " + until.Format(time.RFC3339)
		if read >= lateLabelRows {
			advice = fmt.Sprintf("It reads at most %d rows; to have them tried, learn from a sample of the keys", read)
		}
		s.Choice.Notes = append(s.Choice.Notes, "earlier labels and ratios per key were not tried, because that trial needs rows from two and a half label delays. "+advice)
		return nil
	}
	canServe, err := j.servableWindowsCheck(ctx)
	if err != nil {
		return err
	}
	chosen, err := trial.Choose(ctx, canServe)
	if err == nil && chosen.Gain > 0 {
		adoptKeyFeatures(s, &chosen)
	}
	return err
}

// servableWindowsCheck returns a function that reports whether replicas can compute the windows of a variant of the job.
func (j *inferredJob) servableWindowsCheck(ctx context.Context) (func(*tidemill.Spec) bool, error) {
	pipes, err := j.svc.listPipes(ctx)
	return func(s *tidemill.Spec) bool {
		steps, err := route.FindPipes(s, j.info.Schema, pipes)
		if err != nil || len(steps) > 0 || s.Stream.Follow == "" {
			return err == nil
		}
		plan, err := windowed.Compile(s, j.info.Schema, nil)
		return err == nil && checkFollowedTopicColumns(ctx, j.svc.cfg.Source, j.doc, plan) == nil
	}, err
}

// adoptKeyFeatures adds the choice to s, and explains it in s.Choice.
func adoptKeyFeatures(s *tidemill.Spec, chosen *autospec.KeyFeatures) {
	with := chosen.AddToSpec(s)
	s.Time.Column, s.Columns, s.Features = with.Time.Column, with.Columns, with.Features
	for i := range s.Choice.Columns {
		if u := &s.Choice.Columns[i]; slices.Contains(chosen.Replaced, u.Name) {
			u.As, u.Why = tidemill.AsKey, "no feature itself, because what its labels say is out of date when they arrive"
		}
	}
	var names, changes []string
	for _, m := range chosen.Labels {
		names = append(names, m.Name)
		s.Choice.Columns = append(s.Choice.Columns, tidemill.ColumnUse{Name: m.Name, As: tidemill.AsEarlier, Why: autospec.DescribeAggregate(&m)})
	}
	for _, r := range chosen.Ratios {
		names = append(names, r.Column.Name)
		s.Choice.Columns = append(s.Choice.Columns, tidemill.ColumnUse{Name: r.Column.Name, As: tidemill.AsCount, Why: r.Why})
	}
	if len(chosen.Replaced) > 0 {
		changes = append(changes, "without a feature for "+autospec.JoinWithAnd(chosen.Replaced)+",")
	}
	if len(names) > 0 {
		changes = append(changes, "with these columns: "+sql.WriteColumns(s, names)+". The command tidemill job "+s.Model+" --sql prints the whole statement. "+
			"Requests get the windows from the topic, so append events as they happen, and labels within label.delay")
	}
	u := numtext.LossUnit{Regression: s.Label.Type == tidemill.Regression}
	s.Choice.Notes = append(s.Choice.Notes, fmt.Sprintf("at the label delay, the %s of a sample was %.0f %% smaller %s", u.Name(), 100*u.Gain(chosen.Gain), strings.TrimSuffix(strings.Join(changes, " and "), ",")))
}
