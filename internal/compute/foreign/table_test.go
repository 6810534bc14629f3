package foreign

import (
	"encoding/csv"
	"math"
	"os"
	"slices"
	"strconv"
	"testing"
)

// table holds the cells of a CSV file, column by column.
type table struct {
	names []string
	cells [][]string
}

func readTable(t testing.TB, path string, header bool) *table {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	all, err := csv.NewReader(f).ReadAll()
	if err != nil || len(all) < 2 {
		t.Fatalf("%s: %d lines, %v", path, len(all), err)
	}
	out := &table{names: all[0], cells: make([][]string, len(all[0]))}
	if header {
		all = all[1:]
	}
	for _, row := range all {
		for i, c := range row {
			out.cells[i] = append(out.cells[i], c)
		}
	}
	return out
}

func (t *table) rows() int { return len(t.cells[0]) }

// fill replaces empty cells with value.
func (t *table) fill(value string) {
	for _, cells := range t.cells {
		for r, c := range cells {
			if c == "" {
				cells[r] = value
			}
		}
	}
}

func numeric(cell string) float64 {
	if v, err := strconv.ParseFloat(cell, 64); err == nil {
		return v
	}
	return math.NaN()
}

// values matches the columns of t to a model's inputs, by name or else by position.
func (t *table) values(tb testing.TB, m *Model) []Values {
	tb.Helper()
	out := make([]Values, len(m.Inputs))
	for i, in := range m.Inputs {
		at := i
		if in.Name != "" {
			if at = slices.Index(t.names, in.Name); at < 0 {
				tb.Fatalf("there is no column %q among %v", in.Name, t.names)
			}
		}
		if in.Text {
			out[i].Texts = t.cells[at]
			continue
		}
		for _, cell := range t.cells[at] {
			v := numeric(cell)
			if len(in.Categories) > 0 {
				if v = float64(slices.Index(in.Categories, cell)); v < 0 {
					v = math.NaN()
				}
			}
			out[i].Numbers = append(out[i].Numbers, v)
		}
	}
	return out
}

// part returns the rows in [from, to).
func part(in []Values, from, to int) []Values {
	out := make([]Values, len(in))
	for i, v := range in {
		if v.Texts != nil {
			out[i].Texts = v.Texts[from:to]
		} else {
			out[i].Numbers = v.Numbers[from:to]
		}
	}
	return out
}
