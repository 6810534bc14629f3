package ps

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/windowed"
)

// This file is what is different in tables of pages, which columns that remember are made of (internal/windowed).

// blank writes what is answered for a page that is not there: whoever adds to it has to know whether it will be kept. No other page
// stands in for it, which would be the busiest of all.
func (t *table) blank(dst []float32) {
	clear(dst)
	if t.full() {
		dst[len(dst)-1] = windowed.NoRoom
	}
}

// forgetEvery is in how many offsets of a partition each of its pages is looked at once.
const forgetEvery = 1 << 18

// old marks a page, in its state, that was found out of use and not written since.
const old = 1

// forget looks at the pages of a partition that are due once rng of it is applied, and removes those that nobody looks at any more:
// their time is over, or lies so far ahead that a wrong clock has made them. clock is the median time of one batch alone, so a page
// goes when it was found so twice. Which pages go when is a function of the partition's batches.
func (t *table) forget(partition int, clock int64, rng tidemill.Range) {
	if t.layout.Lasts == 0 || clock == 0 {
		return
	}
	const hour = 3600_000
	now := clock / hour
	from, to := looks(forgetEvery, rng.First), looks(forgetEvery, rng.Next)
	for n := max(from, to-slicesOfRows); n < to; n++ {
		t.look(uint32(n%slicesOfRows), func(row int) bool {
			page := t.layout.Weight(t.row(row))
			if until := windowed.Until(page); windowed.Owner(page) != partition || until >= now && until <= now+2*t.layout.Lasts {
				return false
			}
			if t.layout.StateOf(t.row(row))[0] == old {
				return true
			}
			r := t.writable(row)
			t.layout.StateOf(r)[0] = old
			t.store(row, r)
			return false
		})
	}
}
