package lookup

import "sort"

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
