package serving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file deals with rows that lie more than the label delay after the newest label.

// beyondLabelDelayError is the refusal of such a row by a model with series.
type beyondLabelDelayError struct{ error }

func (e beyondLabelDelayError) Unwrap() error { return e.error }

// checkRowsWithinLabelDelay refuses stale rows of a model with series, unless the request asks for them, and rows with an
// invalid time. For another model, it counts stale rows.
func (v *version) checkRowsWithinLabelDelay(c *Call, batch arrow.RecordBatch, now time.Time) error {
	plan := v.model.WindowPlan()
	if !plan.HasForecasts() {
		if c.stale > 0 && c.tally.model != nil {
			c.tally.model.requests.AddStaleRows(int(batch.NumRows()), c.stale)
			trySignal(c.tally.server.counted)
		}
		return nil
	}
	if err := checkTimesOfForecast(plan, batch); err != nil {
		return err
	}
	if slices.Contains(c.Made, predict.StaleOutput) {
		return nil
	}
	if err := plan.StaleRowError(batch, v.model.Version().Model, now.UnixMilli()); err != nil {
		return beyondLabelDelayError{err}
	}
	return nil
}

// checkTimesOfForecast refuses a row whose time is given but cannot be read. It would be forecast for the present.
func checkTimesOfForecast(plan *windowed.Plan, batch arrow.RecordBatch) error {
	var given []arrow.Array
	for _, f := range plan.TimeFields() {
		at := batch.Schema().FieldIndices(f.Name)
		if len(at) == 0 {
			return nil
		}
		given = append(given, batch.Column(at[0]))
	}
	for _, bad := range plan.Check(batch) {
		if slices.ContainsFunc(given, func(col arrow.Array) bool { return col.IsValid(bad.Row) }) {
			return tidemill.Invalid("row %d has no valid time in %s", "write the time of the step as the topic does", bad.Row, Quote(bad.Column))
		}
	}
	return nil
}

// labelsWait is how long a refused request waits for labels that are in the topic, and that the replica has not read yet.
const labelsWait = time.Second

// answerRetryingStaleRows is like answer. A client may append a label and ask for the next forecast at once, so it refuses a
// stale row only after the replica has read the topic to its end.
func (v *version) answerRetryingStaleRows(ctx context.Context, c *Call, answer func() (*Answer, error)) (*Answer, error) {
	a, err := answer()
	if err == nil || c.stale == 0 || !errors.As(err, new(beyondLabelDelayError)) {
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, labelsWait)
	defer cancel()
	if !v.windows.current().waitForNewestLabels(ctx) {
		return nil, fmt.Errorf("this replica has not read the newest labels of model %s: %w", v.model.Version().Model, tidemill.ErrUnavailable)
	}
	c.tally = requestColumnPresence{} // the request has been counted
	return answer()
}

// waitForNewestLabels waits until the windows over the label include the rows that their topic has now, and reports whether they do.
func (f *windowState) waitForNewestLabels(ctx context.Context) bool {
	if f.labels != nil {
		f = f.labels
	}
	l := f.opened.Load()
	if l == nil || f.disconnected.Load() {
		return false
	}
	info, err := l.Topic.Info(ctx)
	for err == nil {
		if next := *f.next.Load(); next.Max(info.Next).Rows() == next.Rows() {
			return true
		}
		if !retry.Sleep(ctx, 2*time.Millisecond) {
			break
		}
	}
	return false
}
