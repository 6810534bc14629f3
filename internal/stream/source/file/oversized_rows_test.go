package file

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Rows that are too large to append are refused. The other rows are passed on in order, in contiguous chunks.
func TestWithin(t *testing.T) {
	const limit = 64 << 10
	long := strings.Repeat("x", limit)
	for _, texts := range [][]string{{"a"}, {"a", "b", "c"}, {long}, {"a", long, "b"}, {long, long, "a"}, {"a", "b", long}, slices.Repeat([]string{long[:limit/3]}, 40)} {
		rs, err := OpenRows("t.csv", strings.NewReader("text\n"+strings.Join(texts, "\n")+"\n"), Options{Header: true, Sums: true})
		if err != nil {
			t.Fatal(err)
		}
		next := int64(0)
		for next < int64(len(texts)) {
			c, err := rs.Next(100)
			if err != nil {
				t.Fatal(err)
			}
			err = SplitAroundOversizedRows("t.csv", c, limit, func(c Chunk) error {
				if c.First != next || int64(len(c.Sums)) != c.Rows.NumRows() {
					t.Errorf("a piece begins at %d, want %d", c.First, next)
				}
				for i := range c.Rows.NumRows() {
					if texts[c.First+i] == long {
						t.Errorf("row %d is let through", c.First+i)
					}
				}
				if c.Rows.NumRows() == 1 {
					if b, err := rows.AppendIPCMessage(nil, c.Rows, nil); err == nil && len(b) > limit {
						t.Errorf("a piece takes %d bytes", len(b))
					}
				}
				next += c.Rows.NumRows()
				return nil
			}, func(b BadRow) error {
				if b.Index != next || texts[next] != long || !strings.Contains(string(b.Raw), long) {
					t.Errorf("row %d is refused, want %d", b.Index, next)
				}
				next++
				return nil
			})
			c.Rows.Release()
			if err != nil {
				t.Fatal(err)
			}
		}
		rs.Close()
	}
}

// A file with thousands of columns is refused before any per-column work, and duplicate names are numbered quickly.
func TestManyColumns(t *testing.T) {
	line := strings.Repeat("c,", 50_000) + "c\n"
	if _, err := OpenRows("t.csv", strings.NewReader(line+line), Options{Header: true}); err == nil || !strings.Contains(err.Error(), "more than 4096") {
		t.Error(err)
	}
	names, _ := makeNamesUnique(slices.Repeat([]string{"c"}, rows.MaxColumns), func(int) bool { return false })
	if names[len(names)-1] != "c_4095" {
		t.Error("the last column is called", names[len(names)-1])
	}
}
