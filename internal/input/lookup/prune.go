package lookup

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/text/zone"
)

// # Memory follows the keys
//
// A replica drops replaced rows beyond a fixed size, oldest first. A bound in time would depend on the rate of updates. Each key marks
// whether it has lost rows, so a request for an earlier time is refused only if its own key is affected. A pipe also keeps the rows that
// the earliest waiting event needs. While a reader is further behind than the history reaches, it replaces rows at once, which takes 1.7 µs
// a row instead of 5.5 (BenchmarkUpdates).
//
// A table is written to a checkpoint once its topic has grown by more rows than the table holds. A start thus reads at most twice the
// table, and checkpoints at most double the work of reading. One that does not match its topic is ignored. The topic of an aggregate may
// drop the rows that a checkpoint holds, so backups include checkpoints.
//
// A version loads only after its tables have been read to their ends, because a partial table gives plausible and wrong answers.
//
// Limits. A deleted key keeps its slot. A row and the update that ends it must be in one partition, or the row may return after pruning.
// While no events arrive, a pipe keeps the updates since the last one. Keys are compared by a 64-bit hash; among ten million keys, two
// collide with a probability of 3 in a million.

// MaxHistoryBytes is the memory that a table may spend on old rows that no expected event needs. If the table's history is larger, Prune
// drops the oldest such rows, down to three quarters of this size.
const MaxHistoryBytes = 24 << 20

// maxHistoryRows is the number of the smallest rows that fit into MaxHistoryBytes.
const maxHistoryRows = MaxHistoryBytes / (headerSize + rowOverhead)

// A Floor holds the earliest time and the earliest arrival that a future event is expected to have.
type Floor struct{ Time, Arrival int64 }

var noFloor = Floor{math.MinInt64, math.MinInt64}

// replaceAtOnce makes r the only row of its key, and returns true, if a later Prune would drop the key's present row anyway. That reads a
// backlog three times as fast. The caller holds mu, and knows that more rows follow than the history can hold.
func (t *Table) replaceAtOnce(key uint64, r row) bool {
	if t.def.Query != nil || t.def.rowsEnd() || r.time() > t.floor.Time || r.arrival() > t.floor.Arrival {
		return false
	}
	old, _ := t.single.get(key)
	if old == "" || old.time() >= r.time() {
		return false
	}
	place, _ := t.single.at(key)
	*place = r.truncated()
	t.count(old, -1, false)
	t.count(r, 1, false)
	return true
}

// HasGrown reports whether so much history was added since the last call of Prune that another call is due.
func (t *Table) HasGrown() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.stats.HistoryBytes > t.pruneAt
}

// Prune drops the oldest rows that no event above the floor can get, if the history exceeds MaxHistoryBytes. Each key of a table keeps
// its newest row. A later look-up that needs a dropped row says so.
func (t *Table) Prune(f Floor) { t.pruneTo(f, MaxHistoryBytes) }

func (t *Table) pruneTo(f Floor, most int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if held := t.stats.HistoryBytes; held > most {
		if t.def.Query != nil { // requests about a table of past years need the interval before its newest row
			f.Time = min(f.Time, t.stats.Newest)
		}
		reach := t.def.Reach.Milliseconds()
		if t.zone != nil && reach > 0 {
			reach += zone.MaxDayShift
		}
		t.floor = Floor{max(f.Time, math.MinInt64+reach) - reach, f.Arrival}
		f.Time = min(t.floor.Time, t.timeQuantile(1-0.75*float64(most)/float64(held)))
		switch {
		case t.def.Query != nil:
			t.dropRowsBefore(f.Time)
		case t.def.rowsEnd():
			t.dropEndedRows(f)
		default:
			t.dropReplacedRows(f)
		}
	}
	t.pruneAt = max(most, t.stats.HistoryBytes*5/4)
}

// timeQuantile estimates the time up to which the given share of the history is no longer current.
func (t *Table) timeQuantile(share float64) int64 {
	const samples = 4096
	var times []int64
	step := int(max(1, (t.stats.Rows-int64(t.single.keys))/samples))
	next := 0
	for _, h := range t.several {
		later := h.rows
		if t.def.Query == nil {
			later = later[1:] // a row is current until the time of the next one
		}
		for ; next < len(later); next += step {
			times = append(times, later[next].time())
		}
		next -= len(later)
	}
	if len(times) == 0 {
		return math.MinInt64
	}
	slices.Sort(times)
	return times[min(len(times)-1, int(share*float64(len(times))))]
}

// dropReplacedRows drops the rows that precede the one that an event at the floor gets.
func (t *Table) dropReplacedRows(f Floor) {
	for key, h := range t.several {
		first := after(h.rows, f.Time) - 1
		for first > 0 && h.rows[first].arrival() > f.Arrival {
			first--
		}
		if first <= 0 {
			continue
		}
		for i, r := range h.rows[:first] { // the history is the rows after the key's first
			t.count(r, -1, false)
			t.stats.HistoryBytes -= int64(len(h.rows[i+1]) + rowOverhead)
		}
		h.rows[first] = h.rows[first].truncated()
		if first == len(h.rows)-1 {
			place, _ := t.single.at(key)
			*place = h.rows[first]
			delete(t.several, key)
			t.countHistories(-1)
			continue
		}
		h.rows = slices.Clone(h.rows[first:])
		h.ordered = len(h.rows)
	}
}

// dropRowsBefore drops the rows of an aggregate that are earlier than a time.
func (t *Table) dropRowsBefore(time int64) {
	if time <= t.horizon {
		return
	}
	for key, h := range t.several {
		first := after(h.rows, time-1)
		if first == 0 {
			continue
		}
		t.horizon = time
		for _, r := range h.rows[:first] {
			t.count(r, -1, true)
		}
		if first == len(h.rows) {
			delete(t.several, key)
			t.countHistories(-1)
			continue
		}
		h.rows = slices.Clone(h.rows[first:])
		h.ordered = len(h.rows)
		h.summarizeFrom(0)
	}
}
