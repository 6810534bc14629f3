package pipe

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A pipe writes each row with the stamp that it has in the source. The partitions of the target then merge into the same order as
// those of the source, also where rows have equal times or none.
//
// # A pipe keeps the stamps of its rows
//
// The merge orders rows with equal times by their stamps. A pipe writes each row with its stamp from the source, so a job on its target
// sees the order that features and replicas find in the source.
//
// Rejected:
//   - Stamps from the merged order. Every pipe would have to merge its partitions and store their order.
//
// Limits. Rows with equal stamps too, such as Kafka's records of one millisecond, are ordered by their positions. These shift if the pipe
// leaves rows out.

// stampsOfBatch holds the stamps of the rows of a source batch. The zero value has none.
type stampsOfBatch struct {
	first   int64
	offsets []int64 // as in tidemill.Batch
	stamps  []source.WriteStamp
}

// readStamps returns the stamps of b, the batch that r has returned last from a topic with so many partitions. Producers do not number
// the rows of a single partition, so these are numbered by their offsets.
func readStamps(r source.Reader, b tidemill.Batch, partitions int) stampsOfBatch {
	stamps := source.AppendStamps(make([]source.WriteStamp, 0, b.Rows.NumRows()), r)
	for i := 0; partitions == 1 && i < len(stamps); i++ {
		stamps[i].Index = int32(b.Offset(i) & math.MaxInt32)
		if stamps[i].Of != source.OwnTime {
			stamps[i].Of = source.Copied
		}
	}
	return stampsOfBatch{b.Range.First, b.Offsets, stamps}
}

// at returns the stamps of the rows at some offsets, or nil if the batch has no stamps.
func (s stampsOfBatch) at(offsets []int64) []source.WriteStamp {
	if len(s.stamps) == 0 {
		return nil
	}
	stamps := make([]source.WriteStamp, len(offsets))
	for k, offset := range offsets {
		i := int(offset - s.first)
		if s.offsets != nil {
			i, _ = slices.BinarySearch(s.offsets, offset)
		}
		stamps[k] = s.stamps[i]
	}
	return stamps
}

// stampsAsColumn returns the values of stampColumn for the batch that r has returned last.
func stampsAsColumn(r source.Reader, b tidemill.Batch) arrow.Array {
	n := int(b.Rows.NumRows())
	stamps := source.AppendStamps(make([]source.WriteStamp, 0, n), r)
	if len(stamps) == 0 {
		stamps = slices.Repeat([]source.WriteStamp{{Of: source.AppendTime}}, n)
	}
	builder := array.NewDecimal128Builder(memory.DefaultAllocator, &arrow.Decimal128Type{Precision: decimal128.MaxPrecision})
	defer builder.Release()
	builder.Reserve(n)
	for _, s := range stamps {
		builder.UnsafeAppend(decimal128.New(s.Time, uint64(s.Of)<<32|uint64(uint32(s.Index))))
	}
	return builder.NewArray()
}

// appendStampsOfColumn is the inverse of stampsAsColumn.
func appendStampsOfColumn(dst []source.WriteStamp, column arrow.Array) []source.WriteStamp {
	for _, v := range column.(*array.Decimal128).Values() {
		dst = append(dst, source.WriteStamp{Time: v.HighBits(), Index: int32(v.LowBits()), Of: int32(v.LowBits() >> 32)})
	}
	return dst
}
