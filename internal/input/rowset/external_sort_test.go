package rowset

import (
	"cmp"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// numbered returns rows that contain their own row numbers, as integers or as floats.
func numbered(first, next int, decimals bool) arrow.RecordBatch {
	whole, real := array.NewInt64Builder(memory.DefaultAllocator), array.NewFloat64Builder(memory.DefaultAllocator)
	for i := first; i < next; i++ {
		whole.Append(int64(i))
		real.Append(float64(i))
	}
	column := whole.NewArray()
	if decimals {
		column = real.NewArray()
	}
	return array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "n", Type: column.DataType(), Nullable: true}}, nil), []arrow.Array{column}, int64(next-first))
}

// A spool is a stable sort, whatever the order of the input and also if a column's type widens on the way.
func TestSpoolSorts(t *testing.T) {
	const rows = 20_000
	r := rand.New(rand.NewPCG(1, 2))
	for name, timeOf := range map[string]func(i int) int64{
		"sorted":        func(i int) int64 { return int64(i / 3) },
		"nearly sorted": func(i int) int64 { return int64(i/3 + r.IntN(40)) },
		"reversed":      func(i int) int64 { return int64(-i / 3) },
		"shuffled":      func(int) int64 { return r.Int64N(500) },
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSorter()
			defer s.Close()
			s.limit = 64 << 10
			var times []int64
			var want []int
			for i := range rows {
				times, want = append(times, timeOf(i)), append(want, i)
			}
			for first := 0; first < rows; first += 800 {
				check(t, s.Add(numbered(first, first+800, first > rows/2), times[first:first+800]))
			}
			check(t, s.Flush())
			if sorted := slices.IsSorted(times); sorted != (len(s.runs) == 1) {
				t.Errorf("%d runs", len(s.runs))
			}
			slices.SortStableFunc(want, func(a, b int) int { return cmp.Compare(times[a], times[b]) })
			var got []int
			for reader := s.Reader(); ; {
				rec, at, err := reader.Next()
				if errors.Is(err, io.EOF) {
					break
				}
				check(t, err)
				for i, n := range rec.Column(0).(*array.Float64).Float64Values() {
					got = append(got, int(n))
					if at[i] != times[int(n)] {
						t.Fatalf("row %v has time %d, not %d", n, at[i], times[int(n)])
					}
				}
			}
			if !slices.Equal(got, want) {
				t.Fatal("the rows are not in the order of a stable sort")
			}
			slices.Sort(times)
			for _, rank := range []int64{0, 1, 777, rows / 2, rows - 1} {
				at, err := s.TimeAtRank(rank)
				check(t, err)
				n, err := s.CountOlderThan(at)
				check(t, err)
				if older, _ := slices.BinarySearch(times, times[rank]); at != times[rank] || n != int64(older) {
					t.Errorf("rank %d has time %d after %d older rows, want %d after %d", rank, at, n, times[rank], older)
				}
			}
		})
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
