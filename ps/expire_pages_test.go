package ps

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/ps/optim"
)

func newPages(most int64) *table {
	return newTable(snapshot.TableLayout{TableSpec: tidemill.TableSpec{Name: "pages", Dim: 4, MaxRows: most}, State: 1, Lasts: 10}, optim.Latest{}, 0, 1, 0, 1)
}

// page returns a page of the given partition that expires at the hour until.
func page(until, partition int) []float32 {
	return []float32{7, 8, float32(until), float32(partition + 1)}
}

// A page is removed after two scans find the partition's clock past its expiry or far before it, unless the page was
// written in between.
func TestForget(t *testing.T) {
	tab := newPages(0)
	put := func(id uint64, p []float32) { tab.applyRowGradient(id, tab.find(id), p, 1, 0, 1) }
	put(1, page(100, 0))  // an expired page
	put(2, page(111, 0))  // a page that is still in use
	put(3, page(9000, 0)) // a page that was written with a wrong clock
	put(4, page(100, 1))  // an expired page of another partition
	put(5, page(100, 0))  // an expired page that is written again below
	left := func() (ids []uint64) {
		for id := range uint64(6) {
			if tab.find(id) >= 0 {
				ids = append(ids, id)
			}
		}
		return ids
	}
	const clock = 105 * 3600_000
	tab.expirePages(0, clock, tidemill.Range{First: 0, Next: forgetEvery})
	if got := left(); !slices.Equal(got, []uint64{1, 2, 3, 4, 5}) {
		t.Errorf("after one look %v are left", got)
	}
	put(5, page(100, 0))
	tab.expirePages(0, clock, tidemill.Range{First: forgetEvery, Next: 2 * forgetEvery})
	if got := left(); !slices.Equal(got, []uint64{2, 4, 5}) {
		t.Errorf("after two looks %v are left", got)
	}
	tab.expirePages(0, 0, tidemill.Range{First: 0, Next: 3 * forgetEvery}) // a batch without event times
	tab.expirePages(1, clock, tidemill.Range{First: 0, Next: forgetEvery / 2})
	if got := left(); !slices.Equal(got, []uint64{2, 4, 5}) {
		t.Errorf("%v are left", got)
	}
}

// A full page table marks a missing page as not storable instead of returning another page. It still stores the pages
// that were pulled before it became full.
func TestFullOfPages(t *testing.T) {
	tab := newPages(1)
	row := make([]float32, 4)
	tab.read(row, 1, tab.find(1))
	if !slices.Equal(row, make([]float32, 4)) {
		t.Errorf("a page that is not there: %v", row)
	}
	tab.applyRowGradient(1, -1, page(100, 0), 1, 0, 1)
	tab.read(row, 2, tab.find(2))
	if !slices.Equal(row, []float32{0, 0, 0, windowed.NoRoom}) {
		t.Errorf("where there is no room: %v", row)
	}
	tab.applyRowGradient(2, -1, page(101, 0), 1, 0, 1) // this page was pulled before the table became full
	for id, want := range map[uint64][]float32{1: page(100, 0), 2: page(101, 0)} {
		tab.read(row, id, tab.find(id))
		if !slices.Equal(row, want) {
			t.Errorf("page %d: %v, want %v", id, row, want)
		}
	}
}
