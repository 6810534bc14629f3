package merged

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

func TestCacheReadsALanesRoundsAsOneBatch(t *testing.T) {
	const partitions, perPartition = 4, 1024
	cache := new(Cache)
	defer cache.Clear()
	span := order.Span{Rows: partitions * perPartition, From: make(tidemill.Cut, partitions)}
	times := make([][]int64, partitions)
	for rank := range span.Rows {
		p := int(rank % partitions)
		times[p] = append(times[p], rank)
		span.Picks = span.Picks.Append(p, 1)
	}
	for p := range partitions {
		cache.add(tidemill.Batch{Partition: p, Range: tidemill.Range{Next: perPartition}, Rows: record(times[p]...)})
	}
	share := order.Share{Skip: 256, Rows: 256, Every: 1024}
	var want []int64
	for i := range share.RowCountInSpan(span) {
		want = append(want, share.Rank(i))
	}
	read := func(c *Cache) (batches [][]int64) {
		for b := range c.Read(span, share, rows.Columns{}) {
			batches = append(batches, slices.Clone(timesOf(b)))
		}
		return batches
	}
	if got := read(cache); len(got) != 1 || !slices.Equal(got[0], want) {
		t.Errorf("got %v, want one batch of %v", got, want)
	}
	cache.Drop(tidemill.Cut{perPartition})
	if cache.offsets != (partitions-1)*perPartition {
		t.Errorf("%d offsets are counted after one partition was dropped", cache.offsets)
	}
	if got := slices.Concat(read(cache), read(nil)); len(got) > 0 {
		t.Errorf("got %v from caches that lack rows", got)
	}
}
