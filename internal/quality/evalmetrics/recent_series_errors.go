package evalmetrics

import (
	"slices"

	"github.com/tidemill/tidemill"
)

const (
	// A block ends when it stands for one blocksPerStream-th of the stream so far, so the keptBlocks and the open one
	// cover about its newest third.
	keptBlocks, blocksPerStream = 4, 12
	minBlockRows                = 50
	// In a long stream, a block ends when it has both longBlockRows rows and longBlockRowsPerSeries for each series.
	longBlockRows, longBlockRowsPerSeries = 10_000, 14
)

// RecentSeriesErrors computes a tidemill.SeriesErrors on the newest rows of a stream. It drops old rows a block at a
// time, and thereby forgets the series that have ended. The zero value is empty.
type RecentSeriesErrors struct {
	closed []SeriesErrorSums // oldest first
	open   SeriesErrorSums
	// span and openSpan are the numbers of stream rows that all rows and those of the open block stand for.
	span, openSpan float64
}

// Add is like SeriesErrorSums.Add, for a sampled row that stands for stride rows of the stream.
func (w *RecentSeriesErrors) Add(key uint64, name func() string, r SeriesRow, stride float64) {
	w.open.Add(key, name, r)
	w.span += stride
	w.openSpan += stride
	long := w.open.rows >= max(longBlockRows, longBlockRowsPerSeries*int64(len(w.open.all)))
	if !long && (w.open.rows < minBlockRows || w.openSpan*blocksPerStream < w.span) {
		return
	}
	if len(w.closed) == keptBlocks {
		w.closed = slices.Delete(w.closed, 0, 1)
	}
	w.closed = append(w.closed, SeriesErrorSums{all: w.open.all})
	w.open, w.openSpan = SeriesErrorSums{}, 0
}

// CountUnscoredRows extends the stream so far to the given number of rows, of which some were never added.
func (w *RecentSeriesErrors) CountUnscoredRows(rows int64) { w.span = max(w.span, float64(rows)) }

// Result returns the errors, or nil if no row was added. Its cost is proportional to the number of series.
func (w *RecentSeriesErrors) Result() *tidemill.SeriesErrors {
	var total SeriesErrorSums
	for _, block := range append(slices.Clip(w.closed), w.open) {
		for i := range block.all {
			sums := &block.all[i]
			total.add(sums, func() string { return sums.name })
		}
	}
	return total.Result()
}
