package rows

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"pgregory.net/rapid"
)

var numberAndText = arrow.NewSchema([]arrow.Field{
	{Name: "n", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "s", Type: arrow.BinaryTypes.String, Nullable: true},
}, nil)

// numberedRows returns one row for each number. The texts have lengths on both sides of shortText, and some rows are null.
func numberedRows(numbers []int64) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, numberAndText)
	defer b.Release()
	for _, n := range numbers {
		if n%7 == 3 {
			b.Field(0).AppendNull()
			b.Field(1).AppendNull()
			continue
		}
		b.Field(0).(*array.Int64Builder).Append(n)
		b.Field(1).(*array.StringBuilder).Append(strings.Repeat(string(rune('a'+n%26)), int(n*n%41)))
	}
	return b.NewRecordBatch()
}

func numbersFrom(first, n int64) (numbers []int64) {
	for i := range n {
		numbers = append(numbers, first+i)
	}
	return numbers
}

// A lane takes the next rows of one partition after another, and skips those of the other lanes between its rounds.
func TestGatherOfInterleavedRuns(t *testing.T) {
	const size = 200
	rapid.Check(t, func(t *rapid.T) {
		from := make([]arrow.RecordBatch, rapid.IntRange(2, 4).Draw(t, "batches"))
		for i := range from {
			from[i] = numberedRows(numbersFrom(int64(1000*i), size+3)).NewSlice(3, size+3)
		}
		next := make([]int32, len(from))
		var refs []RowRef
		var numbers []int64
		for range rapid.IntRange(1, 2).Draw(t, "rounds") {
			for i := range next {
				next[i] += rapid.Int32Range(0, size/2).Draw(t, "skipped")
			}
			for _, i := range rapid.SliceOfN(rapid.IntRange(0, len(from)-1), 100, 200).Draw(t, "order") {
				if next[i] < size {
					refs = append(refs, RowRef{int32(i), next[i]})
					numbers = append(numbers, int64(1000*i+3)+int64(next[i]))
					next[i]++
				}
			}
		}
		got, err := GatherFromBatches(from, refs, Reused)
		if want := numberedRows(numbers); err != nil || !array.RecordEqual(got, want) {
			t.Fatalf("got %v, want %v: %v", got, want, err)
		}
		got.Release()

		var covered []RowRef
		for _, r := range runsOf(refs, len(from)) {
			for row := r.first; row < r.next; row++ {
				covered = append(covered, RowRef{r.batch, row})
			}
		}
		byBatch := func(a, b RowRef) int { return cmp.Compare(a.Batch, b.Batch) }
		slices.SortStableFunc(covered, byBatch)
		slices.SortStableFunc(refs, byBatch)
		if len(refs) >= 2*minMeanRun*len(from) && !slices.Equal(covered, refs) {
			t.Fatalf("the runs hold %v, want %v", covered, refs)
		}
	})
}
