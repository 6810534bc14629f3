package drift

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// # Drift detection
//
// A drift alarm should come within 1,000 rows, and never on a stationary stream, even a bursty one.
//
// The detector compares the shares that the guide lists with their moving averages. An e-detector (Shin, Ramdas and Rinaldo, 2022)
// accumulates the evidence, which bounds the false-alarm rate under continuous monitoring. The bound is exact for independent, normal
// blocks of rows, and simulations check other cases. The state is in the judge's memory only. The simple forecasts of a series are not
// watched, because they wander on steady streams too.
//
// After an alarm, the detector learns the column's new distribution. That alone would hide the next incident of the same kind, so it
// restores the earlier state (column_monitor.go) once the column is normal again.
//
// A stationary stream has at most one false alarm per 100,000 rows, over all columns. The 14 such streams of bench gate raised none in 4.2
// million rows.
//
// Rejected:
//   - Conformal martingales over histogram distances. They need thousands of blocks, and neighbouring blocks are correlated.
//   - Repeated two-sample tests. Their errors add up.
//   - Comparing with all training rows. Every season would raise an alarm, although an online model follows it.
//
// Limits. No alarm is raised in the 2,000 rows after judging starts or after an alarm. With several partitions, which are read in turns and
// may differ, that period is 8,000 rows. With prove: not_worse or harm, rows are watched only while a version is under test. A column that
// changes in rare steps, such as a version number, raises a few alarms at first. A nightly batch with less than a fifth of the rows looks
// like an incident.
//
// A recurring state that has more than a fifth of the rows, such as the night, alarms only the first time, unless it is missing, stuck or
// out of range. With a label join, inputs are monitored on the events as they arrive.

// Kinds of alarms.
const (
	Missing = "missing" // the fraction of rows without a value has changed
	Range   = "range"   // numbers lie far outside the earlier range
	Values  = "values"  // the distribution of values has changed
	Loss    = "loss"    // the loss has risen
)

const (
	columnRows = 200  // rows per block for an input column
	slowRows   = 1000 // rows per block for the label and the loss, whose values come in bursts
	columnVar  = 8
	slowVar    = 32
	// Lasts is the number of rows for which an alarm stays active. After that, new versions have been trained on the
	// changed data.
	Lasts = 10_000
	// An alarm needs evidence of at least evidencePerColumn times the number of watched columns. That number is taken
	// to be at least minColumns.
	evidencePerColumn = 1e5
	minColumns        = 10
)

// An Alarm reports that a column or the loss has changed in the newest rows.
type Alarm struct {
	Column string // name of the changed column; "" for the loss
	Kind   string
	What   string // description for the user, in one sentence
	Row    int64  // number of rows that had been added when the alarm was raised

	Distribution *DistributionChange // the reference and recent distributions of the changed values
}

// Watch detects drift in a model's columns, its label and its loss. It is not safe for concurrent use.
type Watch struct {
	Unit    numtext.LossUnit // the unit in which alarms give losses
	columns []string         // names of the watched columns; the label, if there is one, comes last
	series  []*columnMonitor
	loss    *columnMonitor
	rows    int64
	alarms  []Alarm
}

// New returns a Watch of the named columns and a label, for a topic with the given number of partitions. label may be
// "".
func New(columns []string, label string, partitions int) *Watch {
	learn := learningBlocks(partitions)
	w := &Watch{columns: slices.Clone(columns), loss: newColumnMonitor(slowRows, learnBlocks, partitions, slowVar)}
	for range columns {
		w.series = append(w.series, newColumnMonitor(columnRows, learn, partitions, columnVar))
	}
	if label != "" {
		w.columns, w.series = append(w.columns, label), append(w.series, newColumnMonitor(slowRows, learnBlocks, partitions, slowVar))
	}
	return w
}

// Add processes the next rows with the loss of each, and returns the alarms that they raise. A column that the batch
// lacks counts as missing in all its rows.
func (w *Watch) Add(batch arrow.RecordBatch, losses []float32) []Alarm {
	var raised []Alarm
	raise := func(s *columnMonitor, c *rowFractionChange, column string, at int) {
		if c == nil || c.evidence < evidencePerColumn*float64(max(minColumns, len(w.series)+1)) {
			return
		}
		if column == "" && !c.rose { // a falling loss raises no alarm, because training is meant to lower it
			s.resetAfterAlarm()
			return
		}
		d := s.distribution(column, c)
		if !s.relearnAndDecideAlarm(c) {
			return
		}
		raised = append(raised, Alarm{Column: column, Kind: c.alarmKind(column), What: c.describe(column, w.Unit), Row: w.rows + int64(at) + 1, Distribution: d})
	}
	for i, name := range w.columns {
		s := w.series[i]
		read := func(int) columnValue { return columnValue{missing: true} }
		if at := batch.Schema().FieldIndices(name); len(at) > 0 {
			read = columnValueReader(batch.Column(at[0]))
		}
		for row := range int(batch.NumRows()) {
			raise(s, s.add(read(row)), name, row)
		}
	}
	for row, x := range losses {
		raise(w.loss, w.loss.add(columnValue{x: float64(x)}), "", row)
	}
	w.rows += batch.NumRows()
	w.alarms = slices.DeleteFunc(w.alarms, func(a Alarm) bool { return w.rows-a.Row > Lasts })
	for _, b := range raised {
		w.alarms = slices.DeleteFunc(w.alarms, func(a Alarm) bool { return a.Column == b.Column })
		w.alarms = append(w.alarms, b)
	}
	return raised
}

// Alarms returns the active alarms, in the order in which they were raised. A column has at most one, its newest.
func (w *Watch) Alarms() []Alarm { return slices.Clone(w.alarms) }

// An AgedAlarm is an alarm, and the number of rows that have been added since it was raised.
type AgedAlarm struct {
	Alarm
	Age int64
}

// AgedAlarms is like Alarms. The ages are rounded down to a tenth of Lasts, so that they rarely change.
func (w *Watch) AgedAlarms() (all []AgedAlarm) {
	const step = Lasts / 10
	for _, a := range w.alarms {
		age := (w.rows - a.Row) / step * step
		a.Row = 0
		all = append(all, AgedAlarm{a, age})
	}
	return all
}

// Restore replaces the active alarms by those that AgedAlarms has returned.
func (w *Watch) Restore(all []AgedAlarm) {
	w.alarms = nil
	for _, a := range all {
		a.Row = w.rows - a.Age
		w.alarms = append(w.alarms, a.Alarm)
	}
}

// LearningRows returns the number of rows from which a new Watch learns its input columns, before it can raise an alarm.
func LearningRows(partitions int) int64 { return int64(learningBlocks(partitions)) * columnRows }

func learningBlocks(partitions int) int {
	if partitions > 1 {
		return learnParts
	}
	return learnBlocks
}

// columnValueReader returns a function that reads the value of col in a given row.
func columnValueReader(col arrow.Array) func(row int) columnValue {
	number := func(at func(int) float64) func(int) columnValue {
		return func(i int) columnValue {
			if col.IsNull(i) || math.IsNaN(at(i)) {
				return columnValue{missing: true}
			}
			return columnValue{x: at(i)}
		}
	}
	switch c := col.(type) {
	case *array.Float64:
		return number(c.Value)
	case *array.Float32:
		return number(func(i int) float64 { return float64(c.Value(i)) })
	case *array.Int64:
		return number(func(i int) float64 { return float64(c.Value(i)) })
	case *array.Int32:
		return number(func(i int) float64 { return float64(c.Value(i)) })
	case *array.Timestamp, *array.Date32, *array.Date64:
		return number(func(int) float64 { return 0 }) // times always change, so only missing values are watched
	case *array.Boolean:
		return number(func(i int) float64 {
			if c.Value(i) {
				return 1
			}
			return 0
		})
	case array.ListLike:
		return number(func(i int) float64 {
			from, to := c.ValueOffsets(i)
			return float64(to - from)
		})
	}
	text := func(i int) string { return string(rows.AppendJSONValue(nil, col, i)) }
	if c, ok := col.(*array.String); ok {
		text = c.Value
	}
	integer := arrow.IsInteger(col.DataType().ID())
	return func(i int) columnValue {
		if col.IsNull(i) {
			return columnValue{missing: true}
		}
		t := text(i)
		if integer {
			x, _ := strconv.ParseFloat(t, 64)
			return columnValue{x: x}
		}
		if t == "" {
			return columnValue{missing: true}
		}
		if startsWithDate(t) { // dates always change too, so they are treated like timestamps
			return columnValue{}
		}
		return columnValue{x: float64(lengthCollapsingDigits(t)), word: xxh3.HashString(t), text: t}
	}
}

// startsWithDate reports whether a text begins with a date such as 2026-01-31.
func startsWithDate(text string) bool {
	if len(text) < len(time.DateOnly) || text[4] != '-' || text[7] != '-' {
		return false
	}
	_, err := time.Parse(time.DateOnly, text[:len(time.DateOnly)])
	return err == nil
}

// A rowFractionChange describes the tracked fraction of rows (the share) that deviates most from its history at the end of a block
// of rows.
type rowFractionChange struct {
	evidence      float64
	share         int
	now, was      float64 // fraction of rows that the share counts, in this block and in earlier blocks
	mean, oldMean float64 // mean of the column's numbers in this block and in earlier blocks
	low, high     float64
	lo, hi        float64
	word          string
	texts         bool
	rare, fresh   bool // rare is true if the changed share counts rare words, and fresh if it counts words never seen before.
	rose, numbers bool // rose is true if the column's mean has risen, and numbers if the block has any values.

	counts []float64 // the block's row counts, indexed by share
}

// compareFractionWithPast compares the k-th tracked fraction of rows in the current block with its history.
func (s *columnBlockStats) compareFractionWithPast(k int) *rowFractionChange {
	n := float64(s.rows)
	c := &rowFractionChange{share: k, now: s.count[k] / n, mean: s.blockMean(), oldMean: s.mean, low: s.low, high: s.high, lo: s.lo, hi: s.hi, texts: s.texts, numbers: s.present > 0}
	was := math.Sin(min(math.Pi/2, max(0, s.shares[k].mean/(2*math.Sqrt(n)))))
	c.was, c.rose, c.counts = was*was, c.mean > c.oldMean, slices.Clone(s.count)
	if first := bins + 2*len(s.edges) + 1; s.texts && k >= first {
		if k -= first; k < len(s.names) {
			c.word = s.names[k]
		}
		c.rare, c.fresh = k == len(s.names), k == len(s.names)+1
	}
	return c
}

func (c *rowFractionChange) alarmKind(column string) string {
	switch {
	case column == "":
		return Loss
	case c.share == missing:
		return Missing
	case c.share == outside:
		return Range
	}
	return Values
}

func formatPercent(x float64) string { return strconv.FormatFloat(100*x, 'f', 0, 64) + " %" }

// describe returns a sentence that describes the change to the user.
func (c *rowFractionChange) describe(column string, u numtext.LossUnit) string {
	share := func(what string) string {
		return fmt.Sprintf("column %q %s in %s of the newest rows; before, in %s", column, what, formatPercent(c.now), formatPercent(c.was))
	}
	switch {
	case column == "":
		return fmt.Sprintf("predictions have become worse: the %s is %s on the newest rows, and was %s before", u.Mean(), numtext.Short(u.LossForDisplay(c.mean)), numtext.Short(u.LossForDisplay(c.oldMean)))
	case c.share == missing:
		return share("is missing")
	case c.share == repeated && c.now > c.was:
		return share("repeats the value of the row before")
	case c.fresh:
		return share("has previously unseen values")
	case c.rare:
		return share("has previously rare values")
	case c.word != "":
		return share(fmt.Sprintf("is %q", c.word))
	case c.texts:
		return fmt.Sprintf("column %q has different texts than before: %s characters on average, and %s before, if a number counts as one", column, numtext.Rounded(c.mean, 3), numtext.Rounded(c.oldMean, 3))
	case c.share == outside:
		return fmt.Sprintf("column %q lies between %s and %s in the newest rows; before, between %s and %s", column, numtext.Short(c.low), numtext.Short(c.high), numtext.Short(c.lo), numtext.Short(c.hi))
	}
	return fmt.Sprintf("column %q has different values than before: %s on average, and %s before", column, numtext.Short(c.mean), numtext.Short(c.oldMean))
}

// lengthCollapsingDigits returns the length of a text, in which a run of digits counts as one character. Serial ids thus keep their
// length as they count up.
func lengthCollapsingDigits(text string) (n int) {
	inNumber := false
	for i := range len(text) {
		digit := '0' <= text[i] && text[i] <= '9'
		if !digit || !inNumber {
			n++
		}
		inNumber = digit
	}
	return n
}
