package windowed

import (
	"github.com/tidemill/tidemill"
)

// A page is a row of a parameter table, which has two words more:
//
//	tiles of each measure | until | owner
//
// Its id is that of the page, mixed with the partition that writes it: a partition's pages are its own, and only its owner
// writes them.

// hour is in milliseconds.
const hour = 3600_000

// tail is how many words follow those of the measures.
const tail = 2

// Table is a parameter table that holds pages.
type Table struct {
	Name string
	Dim  int // floats of a page
	// Lasts is how many hours a page is of use at most, once it was begun.
	Lasts int64
}

// NoRoom is in the last word of what a parameter server answers for a page that it does not have and has no room for. Where there
// is room it is 0, as in any row that nobody has written.
const NoRoom = -1

// begun reports whether a page was ever written.
func begun(page []float32) bool { return page[len(page)-1] > 0 }

// Owner returns the partition whose rows a page remembers.
func Owner(page []float32) int { return int(page[len(page)-1]) - 1 }

// Until returns the hour, since 1970, after which nobody looks at a page any more.
func Until(page []float32) int64 { return int64(page[len(page)-tail]) }

// begin writes the last words of a page.
func begin(page []float32, until int64, partition int) {
	hours := floor(until+hour-1, hour)
	page[len(page)-tail] = float32(max(-maxCount, min(maxCount, hours))) // exact up to there
	page[len(page)-1] = float32(partition + 1)
}

// salt is what the ids of a partition's pages are mixed with.
func salt(partition int) uint64 { return tidemill.Mix(uint64(partition) + 0x9e3779b97f4a7c15) }

// Restore puts a row of one of the plan's tables into m, which is of the partition that owns it.
func (m *Pages) Restore(table int, id uint64, row []float32) {
	if begun(row) {
		if page := m.tables[table].open(id^salt(Owner(row)), Until(row)*hour, &m.clock); page != nil {
			copy(page, row)
		}
	}
}

// Export calls yield with each page of m as a row of one of the plan's tables, as the owner of a partition writes it. The row is valid until
// yield returns.
func (m *Pages) Export(partition int, yield func(table int, id uint64, row []float32)) {
	mix := salt(partition)
	for i := range m.tables {
		t := &m.tables[i]
		row := make([]float32, t.words)
		for id, at := range t.index {
			copy(row, t.page(at))
			begin(row, t.until[at], partition)
			yield(i, id^mix, row)
		}
	}
}
