package windowed

import (
	"strings"

	"github.com/tidemill/tidemill"
)

// A page is stored as a row of a parameter table, with two extra words:
//
//	tiles of each measure | until | owner
//
// The row's id is the page id, mixed with the partition that writes it. Each partition thus has its own pages, and only
// its owner writes them.
//
// # Window state in parameter tables
//
// A push carries the whole updated page (optim.Latest). The writer pulls again only after all servers have the push, so it sees exactly its
// own rows at any staleness.
//
// A batch that only some servers applied causes a rewind at any staleness. A recomputation would read pages that already include the batch.
//
// Rejected:
//   - A cache of recent pages in the worker. Even with 100 aggregates, it would save at most 6 % of the job's CPU time. It would also have
//     to repeat the server's expiry exactly, or values would depend on which worker computed them.
//   - Pushing increments. They take the same bytes, and the update rule would have to know the page layout.

// hour is the number of milliseconds in an hour.
const hour = 3600_000

// tail is the number of float32 words at the end of a page that hold its expiry time and its owner.
const tail = 2

// Table is a parameter table that holds pages.
type Table struct {
	Name string
	Dim  int // number of floats per page
	// Lasts is the maximum lifetime of a page in hours, counted from its first write.
	Lasts int64
}

// HoldsWindows reports whether the table of pages with the given name holds windows or histories. The other tables hold
// ids, first records and series. Repeats and corrections read their pages long after the rows' own times.
func HoldsWindows(table string) bool {
	return table != idTable && table != seriesTable && !strings.HasPrefix(table, updatesTable)
}

// NoRoom is the last word of a parameter server's reply for a page that it neither has nor has space for. If there is
// space, that word is 0, as in any unwritten row.
const NoRoom = -1

// isPageInitialized reports whether a page was ever written.
func isPageInitialized(page []float32) bool { return page[len(page)-1] > 0 }

// OwnerPartition returns the partition whose rows a page aggregates.
func OwnerPartition(page []float32) int { return int(page[len(page)-1]) - 1 }

// Until returns a page's expiry time, in hours since 1970.
func Until(page []float32) int64 { return int64(page[len(page)-tail]) }

// initPage initializes a page by writing its expiry time and owner.
func initPage(page []float32, until int64, partition int) {
	hours := floorDiv(until+hour-1, hour)
	page[len(page)-tail] = float32(max(-maxCount, min(maxCount, hours))) // clamp to the range in which a float32 is exact
	page[len(page)-1] = float32(partition + 1)
}

// pageIDSaltForPartition returns the value that is mixed into the ids of a partition's pages.
func pageIDSaltForPartition(partition int) uint64 {
	return tidemill.Mix(uint64(partition) + 0x9e3779b97f4a7c15)
}

// Restore loads a row from one of the plan's parameter tables into m. m must belong to the partition that owns the row.
func (m *Pages) Restore(table int, id uint64, row []float32) {
	if isPageInitialized(row) {
		if page := m.tables[table].findOrCreate(id^pageIDSaltForPartition(OwnerPartition(row)), Until(row)*hour, &m.clock); page != nil {
			copy(page, row)
		}
		if table == m.series {
			m.labelled.addFromSeriesPage(row)
		}
	}
}

// Export calls yield with each page of m, encoded as the parameter row that the given partition's owner would write.
// The row is valid until yield returns.
func (m *Pages) Export(partition int, yield func(table int, id uint64, row []float32)) {
	mix := pageIDSaltForPartition(partition)
	for i := range m.tables {
		t := &m.tables[i]
		row := make([]float32, t.words)
		for id, at := range t.index {
			copy(row, t.page(at))
			initPage(row, t.until[at], partition)
			yield(i, id^mix, row)
		}
	}
}
