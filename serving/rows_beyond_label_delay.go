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
type beyondLabelDelayError struct {
	error
	mayPass bool // whether the replica has computed the aggregates, so that newer labels may change them
}

func (e beyondLabelDelayError) Unwrap() error { return e.error }

// checkRowsWithinLabelDelay refuses stale rows of a model with series, unless the request asks for them, and rows with an
// invalid time. For another model, it adds the number of stale rows to the counts, if the request is counted.
func (r *admittedRequest) checkRowsWithinLabelDelay(batch arrow.RecordBatch, stale int, isCounted bool, now time.Time) error {
	v := r.version
	plan := v.model.WindowPlan()
	if !plan.HasForecasts() {
		if stale > 0 && isCounted {
			r.model.requests.AddStaleRows(int(batch.NumRows()), stale)
			trySignal(r.server.counted)
		}
		return nil
	}
	if err := checkTimesOfForecast(plan, batch); err != nil {
		return err
	}
	if slices.Contains(r.derived, predict.StaleOutput) {
		return nil
	}
	if err := plan.StaleRowError(batch, v.model.Version().Model, now.UnixMilli()); err != nil {
		return beyondLabelDelayError{err, stale > 0}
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
func (r *admittedRequest) answerRetryingStaleRows(ctx context.Context, grown *Growth) (*Answer, error) {
	a, err := r.answer(ctx, grown)
	if beyond, ok := errors.AsType[beyondLabelDelayError](err); !ok || !beyond.mayPass {
		return a, err
	}
	v := r.version
	limited, cancel := context.WithTimeout(ctx, labelsWait)
	defer cancel()
	if !v.windows.current().waitForNewestLabels(limited) {
		return nil, fmt.Errorf("this replica has not read the newest labels of model %s: %w", v.model.Version().Model, tidemill.ErrUnavailable)
	}
	again := *r
	again.counted = false // the first attempt has been counted
	return again.answer(ctx, grown)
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
