package autospec

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// A column that is 0 except for a few runs does not count as sorted. A sorted column counts even with ties and a stray
// row.
func TestOrdered(t *testing.T) {
	const n = 3000
	spells := func(length int, starts ...int) func(int) int {
		return func(i int) int {
			for _, s := range starts {
				if s <= i && i < s+length {
					return i - s + 1
				}
			}
			return 0
		}
	}
	for _, c := range []struct {
		name  string
		value func(row int) int
		want  bool
	}{
		{"three short spells", spells(5, 1500, 2100, 2600), false},
		{"one long spell", spells(100, 2500), false},
		{"a flag that is set for a third of the rows", func(i int) int { return i / 1000 % 2 }, false},
		{"sorted", func(i int) int { return i }, true},
		{"sorted downwards, with ties", func(i int) int { return -i / 600 }, true},
		{"sorted, and mostly 0", func(i int) int { return max(0, i-2900) }, true},
		{"two sorted tables", func(i int) int { return i % 1500 / 30 }, true},
		{"sorted but for one row", func(i int) int { return (i + 1) % n / 600 }, true},
	} {
		m := &columnSortStats{kind: number}
		for i := range n {
			m.add(float64(c.value(i)), "")
		}
		if m.isMostlySorted() != c.want {
			t.Errorf("%s: ordered is %v, with %d falls and %d rises", c.name, !c.want, m.falls, m.rises)
		}
	}
}

// Most values of an unsorted column are skipped. A column that is unsorted only at first still counts as sorted.
func TestSortDetectorSkipsUnsortedColumns(t *testing.T) {
	const batches, size = 1000, 1000
	var fields []arrow.Field
	for _, name := range []string{"y", "random", "sorted later"} {
		fields = append(fields, arrow.Field{Name: name, Type: arrow.PrimitiveTypes.Int64})
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	defer b.Release()
	o, r := NewSortDetector("y"), rand.New(rand.NewPCG(1, 2))
	for batch := range int64(batches) {
		for i := range int64(size) {
			later := batch*size + i
			if batch < 3 {
				later = r.Int64N(size)
			}
			for k, x := range []int64{r.Int64N(2), r.Int64(), later} {
				b.Field(k).(*array.Int64Builder).Append(x)
			}
		}
		rec := b.NewRecordBatch()
		o.Add(rec)
		rec.Release()
	}
	if m := o.sortStatsOfColumn("random"); m.isMostlySorted() || m.n > batches*size/20 {
		t.Errorf("%d values of the random column were read; sorted: %v", m.n, m.isMostlySorted())
	}
	if !o.sortStatsOfColumn("sorted later").isMostlySorted() || o.rows != batches*size {
		t.Errorf("the sorted column was missed, or only %d labels were read", o.rows)
	}
}

// Times ascend only if they do so both as texts and as times.
func TestTimesAscend(t *testing.T) {
	day := func(i int) time.Time { return time.Date(2020, 1, 1+i, 0, 0, 0, 0, time.UTC) }
	for name, c := range map[string]struct {
		text func(i int) string
		want bool
	}{
		"in order":     {func(i int) string { return day(i).Format(time.DateOnly) }, true},
		"one late row": {func(i int) string { return day(i % 299).Format(time.DateOnly) }, false},
		"as texts only": {func(i int) string {
			return day(i/2).Format(time.DateOnly) + []string{"T10:00:00-05:00", "T11:00:00Z"}[i%2]
		}, false},
	} {
		m := &columnSortStats{name: "t", kind: text, stride: 1}
		for i := range 300 {
			m.add(textSortKey(c.text(i)), c.text(i))
		}
		if got := (&SortDetector{columns: []*columnSortStats{m}}).TimesAscend("t"); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
