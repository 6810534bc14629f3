package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/trial"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/tasks"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// If a job has architecture auto and inferred features, it also gets derived columns that lower its loss in a trial on
// rows of its topic. Trials are limited by rows and bytes, never by time, so their outcome does not depend on the
// machine or its load.

const (
	// A trial trains on at most trialRows rows and trialBytes bytes. trialWork limits the product of rows, features and
	// classes.
	trialRows, trialBytes, trialWork = 50_000, 64 << 20, 4_000_000
	// A trial of windowed aggregates over the label trains on earlierRows rows, in one stage. If its only possible
	// result is a note to the user, it trains on earlierNoteRows rows.
	earlierRows, earlierNoteRows = trial.FirstStageRows, 4000
)

// maxTrialRows returns the maximum number of rows that a trial of s may train on.
func maxTrialRows(s *tidemill.Spec) int64 {
	return min(trialRows, trialWork/int64(max(1, len(s.Features))*max(1, len(s.Label.Classes))))
}

// tryDerivedColumns runs the trials, and adds their columns to s.
func (j *inferredJob) tryDerivedColumns(ctx context.Context, s *tidemill.Spec) error {
	if s.Architecture.Kind != tidemill.Auto { // such a job can only get a note
		return tasks.Refine(ctx, j.forInference(), s)
	}
	// compileSpec reports invalid dedup settings later
	if s.Dedup.Column != "" && (s.Time.Column == "" || len(windowed.FindSpecProblems(s, j.info.Schema)) > 0) {
		return nil
	}
	from := s.Stream.FromEventTime // trials use the topic's first rows, regardless of where the job starts
	s.Stream.FromEventTime = ""
	defer func() { s.Stream.FromEventTime = from }()
	if err := tasks.Refine(ctx, j.forInference(), s); err != nil || task.SimpleForecasts.In(s) { // the simple forecasts take the place of the trials' columns
		return err
	}
	if err := j.addWindowedCounts(ctx, s); err != nil {
		return err
	}
	if j.info.Partitions > 1 && !merged.UsesTimeOrder(s) { // these trials need a single order over all rows
		return nil
	}
	if err := j.tryTimeTrendFeature(ctx, s); err != nil {
		return err
	}
	if hasWindowOverLabel(s) || s.Train.Lanes > 1 {
		return nil
	}
	if err := j.tryWindowsOverLabel(ctx, s); err != nil {
		return err
	}
	return j.tryKeyFeatures(ctx, s)
}

// tryTimeTrendFeature adds the event time as a numeric feature, if that lowers the loss on the newest rows of a sample.
func (j *inferredJob) tryTimeTrendFeature(ctx context.Context, s *tidemill.Spec) error {
	if !autospec.HasTimeColumn(s) {
		return nil
	}
	sample, err := j.sampleRowsForFeatureTrial(ctx, s)
	defer rows.ReleaseAll(sample)
	if err != nil {
		return err
	}
	trend, err := autospec.TimeTrendIfHelpful(ctx, s, j.info.Schema, sample)
	if trend == nil {
		return err
	}
	with := trend.AddToSpec(s)
	s.Columns, s.Features = with.Columns, with.Features
	for i := range s.Choice.Columns {
		if u := &s.Choice.Columns[i]; u.Name == trend.Time {
			u.Why = autospec.MentionTrendInColumnUse(u.Why, trend.Gain)
		}
	}
	return nil
}

// hasWindowOverLabel reports whether s has a windowed aggregate over the label.
func hasWindowOverLabel(s *tidemill.Spec) bool {
	return slices.ContainsFunc(windowed.Columns(s), func(m tidemill.MemorySpec) bool { return windowed.DependsOnLabel(s, &m) })
}

// isLabelDelayKnown reports whether the job has an explicit label delay (even 0) or an implied one.
func (j *inferredJob) isLabelDelayKnown() bool {
	return j.doc.Says("label.delay") || !j.doc.Spec.Label.Delay.IsZero()
}

// tryWindowsOverLabel adds windowed aggregates over the label if they lower the loss and the job's label delay is known. Without
// a known delay it adds only a note, because a model that relies on labels that have not arrived yet is worse than one
// without them.
func (j *inferredJob) tryWindowsOverLabel(ctx context.Context, s *tidemill.Spec) error {
	if s.Label.Delay.Forever {
		return nil
	}
	stated, most := j.isLabelDelayKnown(), int64(earlierRows)
	if !stated {
		most = earlierNoteRows
	}
	most = min(most, maxTrialRows(s))
	log, err := j.readFirstTopicRows(ctx, s, most)
	defer rows.ReleaseAll(log)
	if err != nil {
		return err
	}
	earlier, err := autospec.TryLabelAggregates(ctx, s, j.info.Schema, log)
	where := ""
	if err == nil && len(earlier.Columns) == 0 && stated {
		earlier, err = j.retryWindowsOverLabel(ctx, s, int(most/trialBatch))
		where = " on the rows where they matter most"
	}
	if err != nil || len(earlier.Columns) == 0 || !stated && earlier.Correlation > 0 { // the note below needs a measured gain
		return err
	}
	u := numtext.LossUnit{Regression: s.Label.Type == tidemill.Regression}
	if !stated {
		s.Choice.Notes = append(s.Choice.Notes, fmt.Sprintf("with the labels of earlier rows as inputs the %s was %.0f %% smaller. To use them, "+
			"state in label.delay how late labels arrive: 0 if each is in the topic before the next request, or a delay such as 1h or 50 rows", u.Name(), 100*u.Gain(earlier.Gain)))
		return nil
	}
	with := earlier.AddToSpec(s)
	s.Time.Column, s.Columns, s.Features = with.Time.Column, with.Columns, with.Features
	var names []string
	for _, m := range earlier.Columns {
		names = append(names, m.Name)
		s.Choice.Columns = append(s.Choice.Columns, tidemill.ColumnUse{Name: m.Name, As: tidemill.AsEarlier, Why: autospec.DescribeAggregate(&m)})
	}
	why := fmt.Sprintf("with which the %s was %.0f %% smaller", u.Name(), 100*u.Gain(earlier.Gain))
	if earlier.Correlation > 0 {
		why = fmt.Sprintf("because a label has a correlation of %.2f with the newest known one", earlier.Correlation)
	}
	s.Choice.Notes = append(s.Choice.Notes, fmt.Sprintf("the model reads earlier labels (%s), %s. "+
		"Requests get them from the topic, so append each labelled row within label.delay", strings.Join(names, ", "), why+where))
	return nil
}

// retryWindowsOverLabel repeats the trial of earlier labels on up to the given number of batches, where labels depend most on
// earlier ones.
func (j *inferredJob) retryWindowsOverLabel(ctx context.Context, s *tidemill.Spec, batches int) (autospec.LabelAggregates, error) {
	spread, err := j.readSpreadTopicRows(ctx, s, int64(source.SamplePlaces*batches*trialBatch))
	defer rows.ReleaseAll(spread)
	if err != nil {
		return autospec.LabelAggregates{}, err
	}
	return autospec.RetryLabelAggregates(ctx, s, j.info.Schema, spread, batches)
}
