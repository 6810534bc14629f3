package zerofill

import (
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
)

// A model learns that a null means the label 0, so its forecasts for known values are too high by about the share of such rows. That share
// is limited to mostSharedNulls for a column that other series supply, and to mostOwnNulls for any other.
const mostSharedNulls, mostOwnNulls = 0.05, 0.01

// An InputCheck finds out whether the rows of 0 have values in the columns that a job reads. It runs a Filler without output.
type InputCheck struct {
	filler *Filler
	inputs []string
	rows   int64   // number of rows in the output
	nulls  []int64 // for each input, the number of rows of 0 without a value
	// open holds the steps of the week that have had a row. The rows of 0 of a closed day do not count, because the calendar explains them.
	open map[int64]bool
	week int64 // steps per week, or 1
}

// NewInputCheck returns a check of the named columns, none of which is the label, the time, joined or in the key. The caller calls Release.
func NewInputCheck(d Definition, inputs []string) (*InputCheck, error) {
	f, err := New(d, nil)
	if err != nil {
		return nil, err
	}
	week, whole := series.StepsPerPeriod(tidemill.Span{Time: 7 * 24 * time.Hour}, d.Step)
	if !whole {
		week = 1
	}
	f.OnlyZeros, f.counts = true, &InputCheck{filler: f, inputs: inputs, nulls: make([]int64, len(inputs)), open: map[int64]bool{}, week: week}
	return f.counts, nil
}

// Release frees the rows that c holds.
func (c *InputCheck) Release() { c.filler.Release() }

// Add is like Filler.Add.
func (c *InputCheck) Add(batch arrow.RecordBatch, now int64) error { return c.filler.Add(batch, now) }

func (c *InputCheck) stepOfWeek(step int64) int64 { return step - series.FloorDiv(step, c.week)*c.week }

// addStep counts the rows of a step. c may be nil.
func (c *InputCheck) addStep(step int64, rows int) {
	if c != nil {
		c.open[c.stepOfWeek(step)] = true
		c.rows += int64(rows)
	}
}

func (c *InputCheck) addZeroRow(s *seriesState, step int64) {
	if !c.open[c.stepOfWeek(step)] {
		return
	}
	c.rows++
	for i, name := range c.inputs {
		if c.filler.Columns[name].Varies && c.filler.sourceOf(s, step, name) == noRow {
			c.nulls[i]++
		}
	}
}

// Changes reports whether any of the inputs has changed within a series.
func (c *InputCheck) Changes() bool {
	return slices.ContainsFunc(c.inputs, func(name string) bool { return c.filler.Columns[name].Changes > 0 })
}

// Err returns an error if too many rows of 0 lack an input. Rows that are out of order are left to Progress.CheckOrder.
func (c *InputCheck) Err() error {
	f := c.filler
	if f.CheckOrder("") != nil {
		return nil //nolint:nilerr // the counts mean nothing, and the pipe refuses the rows
	}
	var lacking []string
	for i, name := range c.inputs {
		most := mostOwnNulls
		if f.others.isShared(f.Columns[name]) {
			most = mostSharedNulls
		}
		if float64(c.nulls[i]) > most*float64(c.rows) {
			lacking = append(lacking, name)
		}
	}
	if lacking == nil {
		return nil
	}
	list := strings.Join(lacking, ",")
	return tidemill.Invalid("the job reads columns that change within a series, and many steps without a row have no value for them: %s",
		"leave them out, with learn --ignore "+list+" or in the job; to keep their effect, join them from a table that has a row for every step, as with learn --join",
		strings.Join(lacking, ", "))
}
