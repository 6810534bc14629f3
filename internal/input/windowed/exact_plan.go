package windowed

import (
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// # Exact windows
//
// A model tolerates tiles, because training and serving share them. A rule that flags a payment does not, so a pipe's own windows and dedup
// keep each row's time and value. Times count in microseconds. Keys and distinct values are told apart by hashes of 64 bits.
//
// Rejected:
//
//   - Finer tiles. The edge stays wrong for some rows, and memory grows for idle keys too.

// This file compiles the windows with MemorySpec.Exact. They keep each row's value instead of tiles. A row's frame holds the rows that
// have arrived so far and whose times lie in it. Their columns follow those of the windows on tiles.
//
// # Exact windows
//
// Summaries are merged and never subtracted, so a huge value leaves no rounding error behind when it leaves the frame.
//
// A row whose frame has lost rows never gets a partial value. The pipe rereads its source (worker/pipe/very_late_rows.go), and then drops nothing
// until it has read as many rows again, so the cost stays linear. It cannot do so after 16,777,216 rows, with joins, or if the source has
// deleted rows. It then leaves the row out, and pauses once these are more than 1,000 rows and 1 % of all.
//
// Checkpoints. Rereading one window cannot restore LAG, so the pipe saves the state every 5 s, or less often if that would take more than 2
// % of its time. The state is ahead of the lanes. A checkpoint therefore replaces the one before only when the pipe's record has caught up
// with it. The source retains the rows after the older one, and a backup copies the checkpoints before the records. A pipe without a
// checkpoint reads its source from the start, or one window of it if that suffices and the source is longer than the limit above. If the
// source has dropped rows that a window without a bound has had, the pipe pauses.
//
// Rejected:
//   - A running sum with a queue. It needs rows in time order, and has no minimum or maximum.

// exactColumn is the column of an exact window. The frame of a row at time t is [t-back, t+ahead], in microseconds.
type exactColumn struct {
	name        string
	function    string // such as tidemill.MeasureSum
	typ         arrow.DataType
	back, ahead int64
	excludesRow bool // whether the frame lacks the row itself
	n           int  // length of a history
	input       int  // index in Plan.inputs
}

// exactInput is a key with an argument, whose values one rowStore holds for one or more columns.
type exactInput struct {
	key       aggregateGroup // only by, computed and exact are set
	of        pageSection    // only column and of are set
	kind      summaryKind
	keepsNull bool
	period    int64 // in microseconds; 0 unless the windows are seasonal, in which case the store has local times
	// asWritten is true if the store has dates and local times on the wall clock, so that whole days stay whole when the clocks change.
	asWritten bool
	reach     int64 // the longest frame among the columns, or unbounded
	columns   []int // indices in Plan.exact
}

var summaryKinds = map[string]summaryKind{
	tidemill.MeasureSum: summarySum, tidemill.MeasureMean: summarySum, tidemill.MeasureStddev: summarySpread,
	tidemill.MeasureMin: summaryMin, tidemill.MeasureMax: summaryMax,
	tidemill.MeasureFirst: summaryFirst, tidemill.MeasureLast: summaryLast, tidemill.MeasureLag: summaryLast,
}

// addExactColumn adds the column of an exact window to the plan.
func (p *Plan) addExactColumn(m *tidemill.MemorySpec, schema *arrow.Schema, found planPartIndex) (err error) {
	x := m.Measures()[0]
	c := exactColumn{
		name: m.Name, function: x.Kind, typ: p.schema.Field(p.schema.FieldIndices(m.Name)[0]).Type, n: m.N,
		back: m.Within.Microseconds(), ahead: -m.Period.Microseconds(), excludesRow: m.ExcludeCurrent || NeverHoldsCurrentRow(x.Kind),
	}
	if m.Within == 0 {
		c.back = unbounded
	}
	if m.Name == feature.CopiesColumn && !p.spec.Former.OnlyLaterRepeats {
		c.ahead = c.back
	}
	in := exactInput{key: aggregateGroup{by: m.By, exact: true}, of: pageSection{column: x.Of}, kind: summaryKinds[x.Kind], keepsNull: !x.Known, period: m.Period.Microseconds()}
	in.asWritten = p.countsLocalDays(m) && x.Kind != tidemill.MeasureSince
	if n := ParseArgument(x.Of, p.spec.Stream.Topic, schema); n != nil {
		if in.of.of, err = expr.Compile(n, schema, p.spec.Former, p.spec.Time.Zone); err != nil {
			return err
		}
	}
	if err := in.key.compileKeys(p.spec, schema); err != nil {
		return err
	}
	owner := "" // the column that cannot share its store
	if x.Kind == tidemill.MeasureDistinct || x.Kind == tidemill.MeasureRecent {
		owner = m.Name
	}
	c.input = found.indexOf(len(p.inputs), "exact %q %q %d %v %d %v %v %q", m.By, x.Of, in.kind, in.keepsNull, in.period, in.asWritten, m.Within == 0, owner)
	if c.input == len(p.inputs) {
		p.inputs = append(p.inputs, in)
	}
	shared := &p.inputs[c.input]
	shared.reach, shared.columns = max(shared.reach, c.back), append(shared.columns, len(p.exact))
	p.exact = append(p.exact, c)
	return nil
}

// withExactLast returns the columns with the exact windows moved to the end.
func withExactLast(columns []tidemill.MemorySpec) []tidemill.MemorySpec {
	isExact := func(m tidemill.MemorySpec) bool { return m.Exact }
	return slices.Concat(
		slices.DeleteFunc(slices.Clone(columns), isExact),
		slices.DeleteFunc(slices.Clone(columns), func(m tidemill.MemorySpec) bool { return !isExact(m) }))
}

// HasExact reports whether the plan has an exact window. p may be nil.
func (p *Plan) HasExact() bool { return p != nil && len(p.exact) > 0 }

// IsAllExact reports whether the plan has no window on tiles.
func (p *Plan) IsAllExact() bool { return len(p.columns) == 0 }

// HasUnbounded reports whether a window of the plan reads all earlier rows. Longest ignores such windows. p may be nil.
func (p *Plan) HasUnbounded() bool {
	return p != nil && slices.ContainsFunc(p.inputs, func(in exactInput) bool { return in.reach == unbounded })
}

// lookback returns how long the input's values are needed after their time, in microseconds. A frame without a bound needs only their summary.
func (in *exactInput) lookback() int64 {
	switch {
	case in.reach == unbounded:
		return 0
	case in.period > 0: // local time is less than a day from UTC
		return in.reach + day.Microseconds()
	case in.asWritten: // no zone is further behind UTC
		return in.reach + day.Microseconds()/2
	}
	return in.reach
}

// longestExact returns how far the exact windows with a bound look back.
func (p *Plan) longestExact() time.Duration {
	var most int64
	for i := range p.inputs {
		most = max(most, p.inputs[i].lookback())
	}
	return time.Duration(most) * time.Microsecond
}
