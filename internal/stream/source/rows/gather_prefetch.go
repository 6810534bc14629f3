package rows

import (
	"unsafe"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file prefetches the values that a gather is about to copy. A lane's rows alternate between the batches of several
// partitions, and were read long ago. The processor does not predict that pattern, and would wait for each cache line in
// turn.

// rowRun is the consecutive rows [first, next) of one batch.
type rowRun struct{ batch, first, next int32 }

// minMeanRun is the mean number of rows per run below which prefetching costs more than it saves.
const minMeanRun = 8

// runsOf returns runs that together hold the rows of refs, or nil if the runs would be too short. The rows of a run need
// not be adjacent in refs.
func runsOf(refs []RowRef, batches int) []rowRun {
	if batches < 2 || len(refs) < minMeanRun*batches {
		return nil
	}
	runs := make([]rowRun, 0, 2*batches)
	latest := make([]int32, batches) // for each batch, 1 + the index of its latest run
	for _, r := range refs {
		if at := latest[r.Batch]; at > 0 && runs[at-1].next == r.Row {
			runs[at-1].next++
			continue
		}
		if minMeanRun*len(runs) >= len(refs) {
			return nil
		}
		runs = append(runs, rowRun{r.Batch, r.Row, r.Row + 1})
		latest[r.Batch] = int32(len(runs))
	}
	return runs
}

// maxPrefetch is the number of bytes that are prefetched of one run. The processor continues a longer one by itself.
const maxPrefetch = 4096

// prefetch starts loading the first values of s into the processor's cache.
func prefetch[T any](s []T) {
	if len(s) > 0 {
		at := [1]unsafe.Pointer{unsafe.Pointer(&s[0])}
		size := min(maxPrefetch, len(s)*int(unsafe.Sizeof(s[0])))
		kernel.Prefetch(at[:], (size+2*kernel.LineBytes-2)/kernel.LineBytes)
	}
}

// prefetchFixedWidth prefetches the runs of g.values, whose values have the given size in bytes.
func (g *gatherer) prefetchFixedWidth(width int) {
	for _, r := range g.runs {
		prefetch(g.values[r.batch][int(r.first)*width : int(r.next)*width])
	}
}

// prefetchVariableWidth prefetches the offsets and the data of the runs of g.sources.
func (g *gatherer) prefetchVariableWidth() {
	for _, r := range g.runs {
		prefetch(g.sources[r.batch].offsets[r.first : r.next+1])
	}
	for _, r := range g.runs {
		s := &g.sources[r.batch]
		prefetch(s.text[s.offsets[r.first]:s.offsets[r.next]])
	}
}
