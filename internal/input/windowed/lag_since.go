package windowed

import "math"

// This file computes the aggregates "lag" (a key's previous value) and "since" (the time since its previous row) in
// event-time order. With Former.LagByPosition, they use log order within a tile instead.
//
// A tile holds its latest rows by event time, newest first, each as a value and a time. The tile's count is the number
// of rows that it has seen, capped at latestRows+1.

const (
	latestRows = 3
	latestRow  = 5 // words per row: three for the value, two for the time
	// timeMask selects the stored bits of a time. They are enough to order the rows of one tile.
	timeMask = 1<<(2*wordBits) - 1
)

func latestRowsOfTile(page []float32, tile int) []float32 {
	return page[pageTiles+latestRows*latestRow*tile:][:latestRows*latestRow]
}

// indexOfLatestRowUpTo returns the index of the newest of the n stored rows that is not later than ms, or n if there is none.
// Among rows with equal times, the last to arrive is the newest.
func indexOfLatestRowUpTo(held []float32, n int, ms int64) (at int) {
	for ; at < n; at++ {
		if w := held[at*latestRow:]; int64(w[3])|int64(w[4])<<wordBits <= ms&timeMask {
			break
		}
	}
	return at
}

// addToLatestRowsOfTile adds a row to a tile.
func addToLatestRowsOfTile(page []float32, tile int, bits uint64, null bool, ms int64) {
	held, n := latestRowsOfTile(page, tile), int(page[tile])
	if at := indexOfLatestRowUpTo(held, min(n, latestRows), ms); at < latestRows {
		w := held[at*latestRow:]
		copy(w[latestRow:], w)
		writeStoredValue(w, bits, null)
		w[3], w[4] = float32(ms&(nullWord-1)), float32(ms&timeMask>>wordBits)
	}
	page[tile] = float32(min(n+1, latestRows+1))
}

// latestRowUpTo implements readWindow for an ordered measure: it returns the newest row that is not later than ms. The
// result is empty if the row's own tile holds only later rows and has dropped earlier ones.
func (m *pageSection) latestRowUpTo(w *window, pages [][]float32, first, tile, ms int64) storedValueResult {
	for p := len(pages) - 1; p >= 0; p-- {
		if pages[p] == nil {
			continue
		}
		page, number := pages[p][m.at:], first+int64(p)
		from, to := w.coveredTiles(tile, number)
		for t := to - 1; t >= from; t-- {
			held, n, upTo := latestRowsOfTile(page, t), int(page[t]), int64(math.MaxInt64)
			if number*pageTiles+int64(t) == tile {
				upTo = ms
			}
			if at := indexOfLatestRowUpTo(held, min(n, latestRows), upTo); at < min(n, latestRows) {
				bits, null := readStoredValue(held[at*latestRow:])
				return storedValueResult{bits: bits, null: null, has: true}
			}
			if n > latestRows {
				return storedValueResult{}
			}
		}
	}
	return storedValueResult{}
}
