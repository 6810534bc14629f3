package line

import (
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A slow stream arrives a few rows at a time, and each batch takes kilobytes however few rows it has. So the recent rows that are kept in
// memory are merged into batches of up to mergedRows. A new batch is merged with the last one of its partition only if at most mergeReach
// rows of other partitions have arrived between them.
const (
	mergedRows = 32
	mergeReach = 128
)

// mergeSmallBatch appends a copy of s to the last batch of its partition if both are small, and reports whether it did.
func (r *recentRows) mergeSmallBatch(s *labelledBatch) bool {
	for i, passed := len(r.batches)-1, 0; i >= 0 && passed <= mergeReach; i-- {
		b := &r.batches[i]
		if b.Partition != s.Partition {
			passed += len(b.labels)
			continue
		}
		if !b.canAppend(s) {
			return false
		}
		merged, err := rows.Concat([]arrow.RecordBatch{b.Rows, s.Rows}, nil)
		if err != nil { // merging only saves memory, so on failure the batches are kept separate
			return false
		}
		r.bytes += rows.Size(merged) - rows.Size(b.Rows)
		b.appendBatch(s, merged)
		return true
	}
	return false
}

// canAppend reports whether next can be merged into s. It must have later offsets, the same schema and the same number of
// weights and predictions per row, and the result must have at most mergedRows rows.
func (s *labelledBatch) canAppend(next *labelledBatch) bool {
	alike := func(a, b []float32) bool { return len(a)*len(next.labels) == len(b)*len(s.labels) }
	return len(s.labels)+len(next.labels) <= mergedRows && s.Range.Next <= next.Range.First && rows.Same(s.Rows.Schema(), next.Rows.Schema()) &&
		alike(s.weights, next.weights) && alike(s.typical, next.typical) && maps.EqualFunc(s.answers, next.answers, alike)
}

// appendBatch adds next to s. merged holds the rows of both, and s takes ownership of it.
func (s *labelledBatch) appendBatch(next *labelledBatch, merged arrow.RecordBatch) {
	offsets := make([]int64, 0, merged.NumRows())
	for _, b := range []*labelledBatch{s, next} {
		for i := range b.labels {
			offsets = append(offsets, b.Offset(i))
		}
	}
	s.Rows.Release()
	s.Rows, s.Offsets, s.Range.Next = merged, offsets, next.Range.Next
	s.labels = slices.Concat(s.labels, next.labels)
	s.weights = slices.Concat(s.weights, next.weights)
	s.baseline = slices.Concat(s.baseline, next.baseline)
	s.typical = slices.Concat(s.typical, next.typical)
	s.events += next.events
	s.known = versionLosses{} // a graph's last bits depend on the batch
	for c, answers := range next.answers {
		s.answers[c] = slices.Concat(s.answers[c], answers)
	}
}
