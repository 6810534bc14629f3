package lookup

import (
	"math"
	"sort"

	"github.com/tidemill/tidemill/internal/input/join"
)

// An outcome is the result of one look-up.
type outcome uint8

const (
	found    outcome = iota
	tooEarly         // the key's first row is later than the event
	unknown          // the table has no row of the key, or the key was deleted
	expired          // the rows of the key that have begun have also ended
	dropped          // the table no longer has the rows for the event's time
)

// after returns the number of rows whose time is t or earlier.
func after(rows []row, t int64) int {
	return sort.Search(len(rows), func(i int) bool { return rows[i].time() > t })
}

// find returns the row that an event gets: the last one of its key with a time of at most t and an arrival of at most arrival. missed is
// the row that it would have got but for its arrival, or "". The caller holds mu.
func (t *Table) find(key uint64, at, arrival int64) (r, missed row, o outcome) {
	var one [1]row
	h, known := &history{rows: one[:]}, false
	if one[0], known = t.single.get(key); !known {
		return "", "", unknown
	} else if one[0] == "" {
		h = t.several[key]
	}
	if t.def.rowsEnd() {
		return t.findValid(h, at, arrival)
	}
	n := after(h.rows, at)
	if n > 0 && h.rows[n-1].arrival() > arrival {
		missed = h.rows[n-1]
		if !h.arrivalsFall {
			n = sort.Search(n, func(i int) bool { return h.rows[i].arrival() > arrival })
		}
		for n > 0 && h.rows[n-1].arrival() > arrival {
			n--
		}
	}
	switch {
	case n == 0 && h.rows[0].has(flagTruncated):
		return "", missed, dropped
	case n == 0:
		return "", missed, tooEarly
	case h.rows[n-1].has(flagDeleted):
		return "", missed, unknown
	}
	return h.rows[n-1], missed, found
}

// blockRows is the number of rows that share a summary. A long interval then costs little more than a short one.
const blockRows = 64

// A summary combines consecutive rows of an aggregate.
type summary struct {
	rows, numbers    int64 // all rows, and those whose value is not null
	sum, least, most float64
	first, last      float64
	lastTime         int64
	latestArrival    int64
}

func summaryOf(r row) summary {
	v := r.number()
	s := summary{rows: 1, first: v, last: v, lastTime: r.time(), latestArrival: r.arrival(), least: math.Inf(1), most: math.Inf(-1)}
	if !math.IsNaN(v) {
		s.numbers, s.sum, s.least, s.most = 1, v, v, v
	}
	return s
}

// add adds the summary of the following rows.
func (s *summary) add(next summary) {
	if s.rows == 0 {
		*s = next
		return
	}
	s.rows += next.rows
	s.numbers += next.numbers
	s.sum += next.sum
	s.lastTime = next.lastTime
	s.least, s.most = min(s.least, next.least), max(s.most, next.most)
	s.last, s.latestArrival = next.last, max(s.latestArrival, next.latestArrival)
}

// result returns the value of a function for an event at the given time, with NaN for null.
func (s *summary) result(f join.Function, eventTime int64) float64 {
	switch {
	case f == join.Exists:
		return float64(min(s.rows, 1))
	case f == join.Count:
		return float64(s.numbers)
	case s.numbers == 0:
		return math.NaN()
	case f == join.Since:
		return float64(eventTime-s.lastTime) / 1000
	case f == join.Sum:
		return s.sum
	case f == join.Mean:
		return s.sum / float64(s.numbers)
	case f == join.Min:
		return s.least
	case f == join.Max:
		return s.most
	case f == join.First:
		return s.first
	}
	return s.last
}

// summarizeFrom renews the summaries of the blocks that hold the rows from position i on.
func (h *history) summarizeFrom(i int) {
	h.blocks = h.blocks[:min(len(h.blocks), i/blockRows)]
	for from := len(h.blocks) * blockRows; from+blockRows <= len(h.rows); from += blockRows {
		var s summary
		for _, r := range h.rows[from : from+blockRows] {
			s.add(summaryOf(r))
		}
		h.blocks = append(h.blocks, s)
	}
}

// summarize combines the rows of a key with times in [from, to] and an arrival of at most arrival. missed is a row that was left out for
// its arrival, or "". The caller holds mu.
func (t *Table) summarize(key uint64, from, to, arrival int64) (s summary, missed row, o outcome) {
	h := t.several[key]
	switch {
	case from < t.horizon:
		return s, "", dropped
	case h == nil:
		return s, "", unknown
	}
	first := sort.Search(len(h.rows), func(i int) bool { return h.rows[i].time() >= from })
	for i, end := first, after(h.rows, to); i < end; {
		if i%blockRows == 0 && i+blockRows <= end && h.blocks[i/blockRows].latestArrival <= arrival {
			s.add(h.blocks[i/blockRows])
			i += blockRows
			continue
		}
		if r := h.rows[i]; r.arrival() <= arrival {
			s.add(summaryOf(r))
		} else {
			missed = r
		}
		i++
	}
	return s, missed, found
}
