package evaluator

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// A version exists only once its newest label has arrived, one label delay after that label's row. It cannot have answered the rows
// before then. This file leaves them out. A row's position is its event time, or its rank in the job's topic if the delay is in rows.

// enoughRows is the number of rows that an older version should leave to evaluate, unless that is more than a fifth of all rows.
const enoughRows = 20_000

// A TooRecentError says that a version's label delay leaves no row to evaluate.
type TooRecentError struct {
	error
	delay     tidemill.Delay
	positions []int64 // of the labelled rows, in ascending order
}

func (e *TooRecentError) Unwrap() error { return e.error }

// firstAnswerable returns the position of the first row that a version can have answered.
func firstAnswerable(v *tidemill.Version, delay tidemill.Delay) int64 {
	if delay.Rows > 0 {
		return v.Cut.Rows() + delay.Rows
	}
	return v.Watermark + delay.Time.Milliseconds()
}

// OldEnough returns those of the versions that leave rows to evaluate, the best choice first. versions is in ascending order. The
// best is the newest that leaves enough rows, or else the one that leaves the most.
func (e *TooRecentError) OldEnough(versions []tidemill.Version) []tidemill.Version {
	var enough, few []tidemill.Version
	for _, v := range versions {
		first, _ := slices.BinarySearch(e.positions, firstAnswerable(&v, e.delay))
		switch left := len(e.positions) - first; {
		case left == 0:
		case left >= min(enoughRows, len(e.positions)/5):
			enough = append(enough, v)
		default:
			few = append(few, v)
		}
	}
	slices.Reverse(enough)
	return append(enough, few...)
}

// delayFilter finds the rows that precede the first one that a version can have answered.
type delayFilter struct {
	clock   *feature.Clock // nil if the delay is in rows
	rank    int64          // rank of the next row
	first   int64          // the result of firstAnswerable
	omitted []int64        // positions of the labelled rows that were left out
}

// LeavesOutRecentRows reports whether a version is measured only on rows that come at least one label delay after its training.
func LeavesOutRecentRows(s *tidemill.Spec, v *tidemill.Version) bool {
	delay := s.Label.Delay
	return !delay.IsZero() && !delay.Forever && !task.Horizon.In(s) && !v.Imported()
}

// applyLabelDelay makes e leave out the rows that its version cannot have answered. rank is that of the first row in the job's topic, or
// -1 for other rows.
func (e *Evaluator) applyLabelDelay(schema *arrow.Schema, rank int64) {
	delay := e.Spec.Label.Delay
	if e.All || !LeavesOutRecentRows(e.Spec, &e.Version) {
		return
	}
	f := &delayFilter{rank: rank, first: firstAnswerable(&e.Version, delay)}
	switch {
	case delay.Rows > 0 && rank >= 0:
	case delay.Time > 0 && e.Version.Watermark > 0 && hasEventTimes(e.Spec, schema):
		f.clock = feature.NewEventTimeReader(e.Spec, schema)
	default:
		e.AddNote("it is not known how long after the version's training these rows come; if less than the label delay of %s, the metrics overstate its quality", delay)
		return
	}
	e.delayed = f
}

// hasEventTimes reports whether rows have a job's event time, or the columns from which it is computed.
func hasEventTimes(s *tidemill.Spec, schema *arrow.Schema) bool {
	return s.Time.Column != "" && feature.SchemaWithComputedColumns(s, schema).HasField(s.Time.Column) &&
		!slices.ContainsFunc(rowset.TimeColumns(s), func(name string) bool { return !schema.HasField(name) })
}

// positions returns the position of each of the next rows. A nil filter returns nil.
func (f *delayFilter) positions(batch arrow.RecordBatch) (all []int64) {
	switch {
	case f == nil:
		return nil
	case f.clock != nil:
		return f.clock.Times(nil, batch)
	}
	for range batch.NumRows() {
		all = append(all, f.rank)
		f.rank++
	}
	return all
}

// omit reports whether the labelled row at a position is left out, and records that.
func (f *delayFilter) omit(position int64) bool {
	if position == feature.NoTime || position >= f.first {
		return false
	}
	f.omitted = append(f.omitted, position)
	return true
}

// errTooRecent returns the error for rows that have all been left out.
func (e *Evaluator) errTooRecent() error {
	slices.Sort(e.delayed.omitted)
	delay := e.Spec.Label.Delay
	what := fmt.Sprintf("no labelled row comes at least the label delay of %s after the newest label of version %d of %s", delay, e.Version.Number, e.Version.Model)
	return &TooRecentError{&tidemill.InputError{What: what, Remedy: "evaluate later rows, or include these with --all, which overstates the quality"}, delay, e.delayed.omitted}
}

// evaluateTopicAtDelay evaluates the job's topic from a cut on. If no row is left, the error also knows the last rows that the version
// has learned, because an older version may be evaluated on them.
func (e *Evaluator) evaluateTopicAtDelay(ctx context.Context, l *OpenedTopic, from tidemill.Cut) (*Evaluation, error) {
	if from.Rows() < l.Info.Next.Rows() {
		out, err := e.evaluateReplay(ctx, func(f func(arrow.RecordBatch) error) error { return e.ReplayTopic(ctx, l, 0, from, l.Info.Next, f) })
		if _, none := errors.AsType[*TooRecentError](err); !none {
			return out, err
		}
	}
	start := follow.MoveOffsetsBack(l.Info.First, from, 5*enoughRows)
	e.delayed.rank = start.Rows()
	err := visitUpToCut(ctx, l.Cursor(start, false), from, func(batch arrow.RecordBatch) error {
		e.delayed.omitted = append(e.delayed.omitted, e.delayed.positions(batch)...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return nil, e.errTooRecent()
}
