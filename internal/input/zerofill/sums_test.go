package zerofill

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// summed returns the definition of daily sums, after a change.
func summed(change func(*Definition)) Definition {
	d := daily
	d.Sum, d.Kept = true, []string{"at", "item", "sold"}
	change(&d)
	return d
}

var dailySums = summed(func(*Definition) {})

func TestSums(t *testing.T) {
	for name, c := range map[string]struct {
		def     Definition
		in, out string
	}{
		"lines of a day": {dailySums, "2024-01-01T09:00:00Z,a,1,5 2024-01-01T10:00:00Z,b,4,5 2024-01-01T19:00:00Z,a,2,6 2024-01-02T20:00:00Z,b,1,5",
			"2024-01-01,a,3, 2024-01-01,b,4, 2024-01-02,a,0, 2024-01-02,b,1,"},
		"returns and missing labels": {dailySums, "2024-01-01,a,2,5 2024-01-01,a,,5 2024-01-01,a,-2,5 2024-01-02,a,,5 2024-01-03,a,1,5 2024-01-09,a,,5",
			"2024-01-01,a,0, 2024-01-02,a,, 2024-01-03,a,1, 2024-01-09,a,,"},
		"a column that the job names": {summed(func(d *Definition) { d.Kept = append(d.Kept, "price") }), "2024-01-01,a,1,5 2024-01-01,a,1,6", "2024-01-01,a,2,6"},
		"local days": {summed(func(d *Definition) { d.Time.Zone = "Asia/Tokyo" }), "2024-01-01T14:00:00Z,a,1,5 2024-01-01T16:00:00Z,a,2,5 2024-01-02T14:00:00Z,a,3,5",
			"2024-01-01,a,1, 2024-01-02,a,5,"},
		"weeks from Monday": {summed(func(d *Definition) { d.Step.Time, d.Anchor = 7*24*time.Hour, "2024-01-01" }), "2024-01-07,a,1,5 2024-01-08,a,2,5 2024-01-14,a,3,5",
			"2024-01-01,a,1, 2024-01-08,a,5,"},
		"months": {summed(func(d *Definition) { d.Step = tidemill.Span{Months: 1} }), "2024-01-02,a,1,5 2024-01-31,a,2,5 2024-03-30,a,3,5",
			"2024-01-01,a,3, 2024-02-01,a,0, 2024-03-01,a,3,"},
		"a last day that ends at noon": {dailySums, "2024-01-01T20:00:00Z,a,1,5 2024-01-02T19:00:00Z,a,2,5 2024-01-03T12:00:00Z,a,3,5", "2024-01-01,a,1, 2024-01-02,a,2,"},
		"a last day that is not over":  {dailySums, "2024-05-31,a,1,5 2024-06-01,a,2,5", "2024-05-31,a,1,"},
		"late lines": {dailySums, "2024-01-01,a,1,5 2024-01-02,a,1,5 2024-01-02,a,1,5 2024-01-01,a,2,5 2024-01-01,a,4,5 2023-01-01,a,9,5",
			"2024-01-01,a,1, 2024-01-01,a,7, 2024-01-02,a,2,"},
	} {
		t.Run(name, func(t *testing.T) {
			f, out := start(t, c.def)
			for line := range strings.FieldsSeq(c.in) {
				must(t, f.Add(table(t, text, line), today))
			}
			must(t, f.End(today))
			out.expect(t, c.out)
		})
	}
}

// A pause completes yesterday's lines, but not those of an earlier day, which may be history that arrives in pieces.
func TestPauseOfLines(t *testing.T) {
	f, out := start(t, dailySums)
	for _, c := range [][2]string{{"2024-05-29,a,1,5", ""}, {"2024-05-29,a,2,5", ""}, {"2024-05-30,a,4,5", "2024-05-29,a,3,"}, {"2024-05-31,a,1,5", "2024-05-30,a,4, 2024-05-31,a,1,"}} {
		must(t, f.Add(table(t, text, c[0]), today))
		must(t, f.Pause(today))
		out.expect(t, c[1])
	}
}

func TestSumsOfNarrowLabels(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "at", Type: text}, {Name: "item", Type: text}, {Name: "sold", Type: arrow.PrimitiveTypes.Int8}}, nil)
	line := `{"at": "2024-01-01", "item": "a", "sold": 100}`
	lines, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader("["+line+","+line+"]"))
	must(t, err)
	f, out := start(t, dailySums)
	must(t, f.Add(lines, today))
	must(t, f.End(today))
	out.expect(t, "2024-01-01,a,200")
}

// lastLabels returns the last label other than 0 of each day and item.
func lastLabels(lines []string) map[string]int {
	labels := map[string]int{}
	for _, line := range lines {
		values := strings.Split(line, ",")
		labels[values[0]+values[1]], _ = strconv.Atoi(values[2])
	}
	maps.DeleteFunc(labels, func(_ string, label int) bool { return label == 0 })
	return labels
}

// The last row of each step holds the sum of all its lines, some of which come late. That also holds if a second Filler takes over, either
// at the end of a round, or from an earlier Progress and a part of the output, as after a restore.
func TestSumsEqualAGroupBy(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for range 300 {
		var input []string
		want := map[string]int{}
		for i := range 120 {
			day, item, sold := 1+i/10, r.IntN(5), 1+r.IntN(3)
			if r.IntN(12) == 0 && i < 115 {
				day = 1 + r.IntN(day)
			}
			input = append(input, fmt.Sprintf("2024-01-%02d,i%d,%d,1", day, item, sold))
			want[fmt.Sprintf("2024-01-%02di%d", day, item)] += sold
		}
		lines := func(from, to int) arrow.RecordBatch { return table(t, text, strings.Join(input[from:to], " ")) }
		run := func(f *Filler, from, to int) {
			for from < to {
				next := min(to, from+1+r.IntN(9))
				must(t, f.Add(lines(from, next), today))
				must(t, f.WriteLateLines())
				must(t, f.Pause(today))
				from = next
			}
		}
		recorded := r.IntN(len(input))
		read := recorded + r.IntN(2)*r.IntN(len(input)-recorded)
		earlier, out := start(t, dailySums)
		run(earlier, 0, recorded)
		progress, offset := earlier.Progress, len(*out)
		run(earlier, recorded, read)
		kept := (*out)[:max(offset, len(*out)-r.IntN(4))]

		later, more := start(t, dailySums)
		later.Progress = progress
		must(t, later.RestoreSeries(table(t, text, strings.Join(kept[:offset], " "))))
		must(t, later.BeginOverlap(table(t, text, strings.Join(kept[offset:], " "))))
		must(t, later.RestoreHeld(lines(0, recorded), today))
		must(t, later.Add(lines(recorded, read), today))
		must(t, later.EndOverlap())
		run(later, read, len(input))
		must(t, later.End(today))
		if got := lastLabels(append(kept, *more...)); !maps.Equal(got, want) {
			t.Fatalf("after %d and %d lines, the sums are\n%v, want\n%v", recorded, read, got, want)
		}
	}
}
