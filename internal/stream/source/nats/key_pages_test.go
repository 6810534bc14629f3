package nats

import (
	"cmp"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
)

// After purges of any sizes, which may overlap, the ring holds the newest keys without a gap.
func TestRingOfKeyPages(t *testing.T) {
	var all []requestKey
	var newest keyPage
	ring := map[int]keyPage{}
	for _, n := range []int{1, keysPerPage - 1, 1, 0, 3 * keysPerPage, 70_000, 70_000, 5, 3 * requestWindow, 9} {
		from := max(0, len(all)-3)
		for range n {
			i := int64(len(all))
			all = append(all, requestKey{tidemill.Mix(uint64(i)), lastKeyedAppend{number: i << 20, rows: tidemill.Range{First: 5 * i, Next: 5*i + 2}, seq: uint64(i/3 + 1)}})
		}
		for _, newest = range pagesToAdd(newest, all[from:]) {
			ring[newest.Slot] = newest
		}
		var saved []requestKey
		for _, page := range ring {
			saved = append(saved, page.decode()...)
		}
		slices.SortFunc(saved, func(a, b requestKey) int { return cmp.Compare(a.number, b.number) })
		if want := min(len(all), requestWindow); len(ring) > keyPages || len(saved) < want || !slices.Equal(saved[len(saved)-want:], all[len(all)-want:]) {
			t.Fatalf("%d pages hold %d of %d keys", len(ring), len(saved), len(all))
		}
	}
}
