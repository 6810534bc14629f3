package windowed

import (
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// # Unsorted rows
//
// A pipe with key or fewer partitions mixes runs of its source's partitions, because each append holds rows of only one. Windows over such
// a backlog, or over an unsorted file, would lack rows. A check therefore counts, in the first 65,536 rows, the pairs that lie in one
// window and come in the wrong order.
//
// submit refuses the statement if these are over a quarter of all pairs, and at least 20. A pipe also checks the rows that arrive after its
// submit, and pauses if they are at least 500.
//
// Rejected:
//   - Appending in the merged order. The key of an append would have to be a rank instead of an offset. After a restore, the ranks of live
//     rows can differ, so rows would be lost or repeated.
//
// Limits. Later rows are not checked, and a job checks only the rows that exist at its submit.

const (
	// OrderCheckRows is the number of a log's first rows whose order is checked.
	OrderCheckRows = 1 << 16
	// minMissedRows is the number of rows that windows must lack, in total, before the order of a log counts as wrong.
	minMissedRows = 20
)

// An OrderCheck counts the rows that windows lack because they come later in the log than the row whose window they belong to.
type OrderCheck struct {
	// Patient tolerates more lacking rows. It is for small batches, in which a few late rows could be a large share.
	Patient bool

	plan    *Plan
	reader  inputReader
	windows []checkedWindow
}

// checkedWindow is the state of an OrderCheck for one window.
type checkedWindow struct {
	column        string
	key           *aggregateGroup
	reach         int64              // length of the window, in milliseconds
	times         map[uint64][]int64 // the distinct times of each key so far, in ascending order
	found, missed int                // pairs of rows within one window, whose earlier row came first or last
}

// NewOrderCheck returns an OrderCheck that has seen no rows, or nil if no window of the plan depends on the order of times.
func (p *Plan) NewOrderCheck() *OrderCheck {
	c := &OrderCheck{plan: p, reader: inputReader{emptyIsText: p.spec.Former.EmptyIsText}}
	for k := range p.groups {
		if g := &p.groups[k]; g.hasAggregates() && g.ring == 0 && len(g.columns) > 0 {
			c.windows = append(c.windows, checkedWindow{column: p.columns[g.columns[0]].name, key: g, reach: p.lookbackMillis(g), times: map[uint64][]int64{}})
		}
	}
	for k := range p.inputs {
		in := &p.inputs[k]
		c.windows = append(c.windows, checkedWindow{column: p.exact[in.columns[0]].name, key: &in.key, reach: in.reach / 1000, times: map[uint64][]int64{}})
	}
	if len(c.windows) == 0 || !p.Timed() || CountsFirstRecordOnly(p.spec) { // an update may have the time of its first record
		return nil
	}
	return c
}

// Add adds the next rows of the log. It returns an error if a column's windows lack over a quarter of their rows so far. A live row
// does not count as lacking, nor does one that is late by at most time.max_out_of_order.
func (c *OrderCheck) Add(topic string, rows arrow.RecordBatch) error {
	times, slack, least := c.plan.Times(nil, rows), c.plan.slack.Milliseconds(), minMissedRows
	if c.Patient {
		least *= 25
	}
	now := time.Now()
	liveFrom, liveTo := now.Add(-liveLateness).UnixMilli(), now.Add(liveLateness).UnixMilli()
	for _, bad := range c.plan.RowsFailingCondition(rows) {
		times[bad.Row] = feature.NoTime
	}
	for k := range c.windows {
		w := &c.windows[k]
		keys, err := c.reader.hashKeys(w.key, 0, rows)
		if err != nil {
			return err
		}
		for i, t := range times {
			if t != feature.NoTime && (t < liveFrom || t > liveTo) {
				w.add(keys[i], t, min(slack, w.reach))
			}
		}
		if w.missed >= least && 3*w.missed > w.found {
			return tidemill.Invalid("the rows of topic %s are not in the order of column %q, so the windows of %q would lack over a quarter of their rows",
				"produce the rows sorted by time, or start after the unsorted ones with stream.from; if a pipe has repartitioned them, read that pipe's "+
					"source; to accept rows that arrive so late, state their delay in time.max_out_of_order", topic, c.plan.spec.Time.Column, w.column)
		}
	}
	return nil
}

func (w *checkedWindow) add(key uint64, t, slack int64) {
	earlier := w.times[key]
	at, isTie := slices.BinarySearch(earlier, t)
	if isTie {
		return
	}
	upTo := func(t int64) int {
		n, _ := slices.BinarySearch(earlier, t+1)
		return n
	}
	inTime := upTo(t + slack)
	w.found += inTime - upTo(t-w.reach)
	w.missed += upTo(t+w.reach) - inTime
	w.times[key] = slices.Insert(earlier, at, t)
}
