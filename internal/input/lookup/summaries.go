package lookup

import (
	"math"
	"sort"

	"github.com/tidemill/tidemill/internal/input/join"
)

// A block is a run of a key's rows with one summary. The blocks of level 0 have 1<<blockBits rows, and a block of the next level
// has 1<<levelBits blocks. An interval then costs the logarithm of its rows.
const blockBits, levelBits = 4, 2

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
func (s *summary) add(next *summary) {
	if s.rows == 0 {
		*s = *next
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
	for level, bits := 0, blockBits; level < len(h.blocks) || len(h.rows)>>bits > 0; level, bits = level+1, bits+levelBits {
		if level == len(h.blocks) {
			h.blocks = append(h.blocks, nil)
		}
		blocks := h.blocks[level][:min(len(h.blocks[level]), i>>bits)]
		for k := len(blocks); k < len(h.rows)>>bits; k++ {
			var s summary
			if level == 0 {
				for _, r := range h.rows[k<<bits : (k+1)<<bits] {
					s.add(new(summaryOf(r)))
				}
			} else {
				for part := k << levelBits; part < (k+1)<<levelBits; part++ {
					s.add(&h.blocks[level-1][part])
				}
			}
			blocks = append(blocks, s)
		}
		h.blocks[level] = blocks
	}
}

// largestBlock returns the summary of the largest block that begins at position i, ends by position end, and has no row that arrived
// after the given time. It returns nil if there is none.
func (h *history) largestBlock(i, end int, arrival int64) (largest *summary) {
	for level, bits := 0, blockBits; i&(1<<bits-1) == 0 && i+1<<bits <= end; level, bits = level+1, bits+levelBits {
		block := &h.blocks[level][i>>bits]
		if block.latestArrival > arrival {
			break
		}
		largest = block
	}
	return largest
}

// rowsSince returns the history of an aggregate's key, unless the table has dropped rows from the given time on. The caller holds mu.
func (t *Table) rowsSince(key uint64, from int64) (*history, outcome) {
	switch h := t.several[key]; {
	case from < t.horizon:
		return nil, dropped
	case h == nil:
		return nil, unknown
	default:
		return h, found
	}
}

// summarize combines the rows with times in [from, to] and an arrival of at most arrival. missed is a row that was left out for its
// arrival, or "".
func (h *history) summarize(from, to, arrival int64) (s summary, missed row) {
	first := sort.Search(len(h.rows), func(i int) bool { return h.rows[i].time() >= from })
	for i, end := first, after(h.rows, to); i < end; {
		if block := h.largestBlock(i, end, arrival); block != nil {
			s.add(block)
			i += int(block.rows)
			continue
		}
		if r := h.rows[i]; r.arrival() <= arrival {
			s.add(new(summaryOf(r)))
		} else {
			missed = r
		}
		i++
	}
	return s, missed
}
