package sparse

import "math"

// manyRuns is the number of id lists from which fillBySorting is faster than a heap, whose branches cannot be predicted.
const manyRuns = 16

// stepRows bounds the ids that one list adds to a step of fillBySorting, so that a step stays in the processor's cache.
const stepRows = 128

// fillBySorting merges the lists, which are sorted by their first id. Each step sorts the ids of all lists up to a common bound.
func (r *Rows) fillBySorting(waiting []sortedRunCursor, pause Pause) {
	var (
		active        []*sortedRunCursor
		step, scratch []IDAndPosition // Row is the index in active, times 2*stepRows, plus the offset from that cursor
		taken         []int
	)
	limit := func(c *sortedRunCursor) uint64 { return c.ids[min(c.position+stepRows, len(c.ids)-1)] }
	for rested := 0; len(active)+len(waiting) > 0; {
		bound := uint64(math.MaxUint64)
		for _, c := range active {
			bound = min(bound, limit(c))
		}
		for ; len(waiting) > 0 && waiting[0].currentID <= bound; waiting = waiting[1:] {
			active, bound = append(active, &waiting[0]), min(bound, limit(&waiting[0]))
		}
		step, taken = step[:0], taken[:0]
		for k, c := range active {
			n := 0
			for ids := c.ids[c.position:]; n < len(ids) && ids[n] <= bound; n++ {
				step = append(step, IDAndPosition{ID: ids[n], Row: uint32(k*2*stepRows + n)})
			}
			taken = append(taken, n)
		}
		step, scratch = SortByID(step, scratch)
		for i := 0; i < len(step); {
			last := step[i]
			for i++; i < len(step) && step[i].ID == last.ID; i++ { // the last run wins
				if active[step[i].Row/(2*stepRows)].runIndex > active[last.Row/(2*stepRows)].runIndex {
					last = step[i]
				}
			}
			c := active[last.Row/(2*stepRows)]
			at := c.position + int(last.Row%(2*stepRows))
			if c.rows != nil && c.rows.Format == r.Format && len(c.rows.Values) == len(c.ids) {
				r.IDs, r.Values = append(r.IDs, last.ID), append(r.Values, c.rows.Values[at]) // a row of one word needs no call of copy
				continue
			}
			one := *c
			one.position = at
			r.appendFromCursor(&one, at+1)
		}
		left := active[:0]
		for k, c := range active {
			if c.position += taken[k]; c.position < len(c.ids) {
				left = append(left, c)
			}
		}
		active = left
		if len(r.IDs)-rested >= restRows {
			rested = len(r.IDs)
			pause.Rest()
		}
	}
}
