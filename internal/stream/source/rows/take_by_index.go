package rows

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// TakeByIndex returns the rows with the indices in idx, in that order. Each index must lie in [0, rows.NumRows()). If the
// indices are consecutive, the result is a slice of rows instead of a copy. The caller releases the result.
func TakeByIndex(rows arrow.RecordBatch, idx []int, mem memory.Allocator) (arrow.RecordBatch, error) {
	if len(idx) > 0 && idx[len(idx)-1]-idx[0] == len(idx)-1 && areConsecutive(idx) {
		return Slice(rows, int64(idx[0]), int64(idx[0]+len(idx))), nil
	}
	refs := make([]RowRef, len(idx))
	for k, i := range idx {
		refs[k].Row = int32(i)
	}
	return GatherFromBatches([]arrow.RecordBatch{rows}, refs, mem)
}

// ReleaseAll releases the arrays or record batches that are not nil.
func ReleaseAll[T interface{ Release() }](all []T) {
	for _, a := range all {
		if any(a) != nil {
			a.Release()
		}
	}
}

func areConsecutive(idx []int) bool {
	for i := 1; i < len(idx); i++ {
		if idx[i] != idx[i-1]+1 {
			return false
		}
	}
	return true
}

// Slice returns the rows [from, to) of rec. It allocates nothing if these are all rows. The caller releases both.
func Slice(rec arrow.RecordBatch, from, to int64) arrow.RecordBatch {
	if from == 0 && to == rec.NumRows() {
		return Retained(rec)
	}
	return rec.NewSlice(from, to)
}
