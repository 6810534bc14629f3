package cli_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

func write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func open(t *testing.T, label string, files ...string) *tableload.Table {
	t.Helper()
	table, err := tableload.Open(t.Context(), tableload.Config{Files: files, Label: label, Seed: 7})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(table.Close)
	return table
}

// ints returns the values of an integer column.
func ints(t *testing.T, table *tableload.Table, column string) []int64 {
	t.Helper()
	var out []int64
	err := table.Set().Scan(t.Context(), func(rec arrow.RecordBatch) error {
		out = append(out, rec.Column(rec.Schema().FieldIndices(column)[0]).(*array.Int64).Int64Values()...)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// A table that is sorted by its label is shuffled, and keeps each row once. A table with times, or in random order, is
// not shuffled.
func TestSorted(t *testing.T) {
	var sorted, timed, mixed strings.Builder
	sorted.WriteString("id,y\n")
	timed.WriteString("id,at,y\n")
	mixed.WriteString("id,y\n")
	for i := range 400 {
		fmt.Fprintf(&sorted, "%d,%d\n", i, i/200)
		fmt.Fprintf(&timed, "%d,2026-01-01 %02d:%02d:00,%d\n", i, i/60, i%60, i/200)
		fmt.Fprintf(&mixed, "%d,%d\n", i, i%2)
	}
	for name, text := range map[string]string{"sorted": sorted.String(), "timed": timed.String(), "mixed": mixed.String()} {
		table := open(t, "y", write(t, name+".csv", text))
		if table.Shuffled != (name == "sorted") {
			t.Errorf("%s: shuffled: %v", name, table.Shuffled)
		}
		ids := ints(t, table, "id")
		if slices.IsSorted(ids) == table.Shuffled {
			t.Errorf("%s: the rows' order does not say so", name)
		}
		slices.Sort(ids)
		if ids = slices.Compact(ids); len(ids) != 400 || ids[0] != 0 || ids[399] != 399 {
			t.Errorf("%s: %d different rows of 400", name, len(ids))
		}
		if name == "sorted" && !slices.Equal(table.Counting, []string{"id"}) {
			t.Errorf("columns that count rows: %v", table.Counting)
		}
	}
}

// A topic gets each row once, even if the table was loaded before or has grown since. A table with different rows is
// recognized as different.
func TestPutOnce(t *testing.T) {
	stream := mem.New(mem.Config{})
	defer stream.Close()
	ctx := context.Background()
	first := "x,y\n1,0\n2,1\n3,0\n"
	put := func(text string, before int64) {
		t.Helper()
		table := open(t, "y", write(t, "rows.csv", text))
		have, same, err := table.Compare(ctx, stream, "rows")
		if err != nil || !same || have != before {
			t.Fatalf("the topic has %d rows of it (same: %v, %v), want %d", have, same, err, before)
		}
		if err := table.Put(ctx, stream, "rows", have, nil); err != nil {
			t.Fatal(err)
		}
		topic, err := stream.Open(ctx, "rows")
		if err != nil {
			t.Fatal(err)
		}
		defer topic.Close()
		if info, err := topic.Info(ctx); err != nil || info.Next.Rows() != table.Rows() {
			t.Fatalf("the topic has %v rows, want %d (%v)", info.Next, table.Rows(), err)
		}
	}
	put(first, 0)
	put(first, 3)
	put(first+"4,1\n5,1\n", 3)
	// Package produce recognizes the loaded rows and adds only new ones, even for a table that was shuffled.
	var sorted strings.Builder
	sorted.WriteString("id,y\n")
	for i := range 400 {
		fmt.Fprintf(&sorted, "%d,%d\n", i, i/200)
	}
	for topic, text := range map[string]string{"rows": first + "4,1\n5,1\n6,0\n", "sorted": sorted.String()} {
		path := write(t, topic+".csv", text)
		there := int64(5)
		if topic == "sorted" {
			there = 400
			if err := open(t, "y", path).Put(ctx, stream, topic, 0, nil); err != nil {
				t.Fatal(err)
			}
		}
		res, err := produce.Run(ctx, stream, produce.Config{Topic: topic, Files: []string{path}})
		if want := int64(strings.Count(text, "\n")) - 1 - there; err != nil || res.Skipped != there || res.Rows != want {
			t.Errorf("%s: produce found %d rows and added %d (%v), want %d and %d", topic, res.Skipped, res.Rows, err, there, want)
		}
	}
	other := open(t, "y", write(t, "rows.csv", "x,y\n1,0\n2,0\n"))
	if _, same, err := other.Compare(ctx, stream, "rows"); same || err != nil {
		t.Errorf("other rows are taken for the topic's (%v)", err)
	}
}

// A table whose order reveals its label is sorted by its time column or shuffled. A time series keeps its order.
func TestOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(8, 9))
	type row struct {
		at, born string
		income   int
		year     int
		y        int
	}
	var all []row
	for i := range 2000 {
		income := 20_000 + r.IntN(100_000)
		all = append(all, row{fmt.Sprintf("2026-%02d-%02d 10:00:00", 1+i/200, 1+i/8%25), fmt.Sprintf("%d-%02d-01", 1930+r.IntN(70), 1+r.IntN(12)), income, 1990 + i/100, btoi(income+r.IntN(30_000) > 85_000)})
	}
	for _, tt := range []struct {
		name     string
		header   string
		cells    func(v row) string
		by       func(a, b row) int
		shuffled bool
		sorted   string // time column by which the rows must end up sorted; "" for none
	}{
		{"in no order", "income,y", func(v row) string { return fmt.Sprint(v.income, ",", v.y) }, nil, false, ""},
		{"by income", "income,y", func(v row) string { return fmt.Sprint(v.income, ",", v.y) }, func(a, b row) int { return a.income - b.income }, true, ""},
		{"down by income", "income,y", func(v row) string { return fmt.Sprint(v.income, ",", v.y) }, func(a, b row) int { return b.income - a.income }, true, ""},
		{"the number itself", "y,income", func(v row) string { return fmt.Sprint(v.y, ",", v.income) }, func(a, b row) int { return a.income - b.income }, true, ""},
		{"by label, born some day", "born,income,y", func(v row) string { return fmt.Sprint(v.born, ",", v.income, ",", v.y) }, func(a, b row) int { return a.y - b.y }, true, ""},
		{"by label, at some time", "at,income,y", func(v row) string { return fmt.Sprint(v.at, ",", v.income, ",", v.y) }, func(a, b row) int { return a.y - b.y }, false, "at"},
		{
			"by month, then by label", "at,income,y", func(v row) string { return fmt.Sprint(v.at, ",", v.income, ",", v.y) },
			func(a, b row) int { return cmp.Or(strings.Compare(a.at[:7], b.at[:7]), a.y-b.y) }, false, "at",
		},
		{"the newest first", "at,income,y", func(v row) string { return fmt.Sprint(v.at, ",", v.income, ",", v.y) }, func(a, b row) int { return strings.Compare(b.at, a.at) }, false, "at"},
		{"by birth", "born,income,y", func(v row) string { return fmt.Sprint(v.born, ",", v.income, ",", btoi(v.born > "1960")) }, func(a, b row) int { return strings.Compare(a.born, b.born) }, true, ""},
		{"by year", "year,income,y", func(v row) string { return fmt.Sprint(v.year, ",", v.income, ",", btoi(v.year+r.IntN(9) > 2000)) }, func(a, b row) int { return a.year - b.year }, false, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			rows := slices.Clone(all)
			if tt.by != nil {
				slices.SortStableFunc(rows, tt.by)
			}
			text := tt.header + "\n"
			for _, v := range rows {
				text += tt.cells(v) + "\n"
			}
			label := "y"
			if tt.name == "the number itself" {
				label = "income"
			}
			table := open(t, label, write(t, "t.csv", text))
			if table.Shuffled != tt.shuffled || table.SortedBy != tt.sorted {
				t.Errorf("shuffled %v, %+v", table.Shuffled, table.Notes)
			}
			if got := ints(t, table, "income"); len(got) != len(all) {
				t.Errorf("%d rows of %d", len(got), len(all))
			}
		})
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// With a delay, a table is sorted by its times or its names of periods, and a correction stays after the row that it corrects.
func TestSortingKeepsCorrectionsLast(t *testing.T) {
	for _, layout := range []string{"2006-01-02", "2006-01", "200601"} {
		text := "month,n,sold\n"
		for n := range 120 { // the months come twice
			text += fmt.Sprintf("%s,%d,%d\n", time.Date(2020, time.Month(1+n%60), 1, 0, 0, 0, 0, time.UTC).Format(layout), n, n*37%101)
		}
		table, err := tableload.Open(t.Context(), tableload.Config{Files: []string{write(t, "t.csv", text)}, Job: &tidemill.Spec{Label: tidemill.LabelSpec{Column: "sold", Delay: tidemill.Delay{Time: 28 * 24 * time.Hour}}}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(table.Close)
		for i, n := range ints(t, table, "n") {
			if n != int64(i/2+60*(i%2)) {
				t.Fatalf("%s: row %d of the file is at %d", layout, n, i)
			}
		}
	}
}
