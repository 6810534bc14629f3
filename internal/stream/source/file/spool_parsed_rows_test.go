package file

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// pass reads a file to its end. It returns the transcript, and whether the rows came from a Spool.
func pass(t *testing.T, name string, opts Options, limit int) (events []string, replayed bool) {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	opts.Sums, opts.Widen, opts.InferRows = true, true, 10
	opts.Bad = func(b BadRow) error {
		events = append(events, b.Err.Error())
		return nil
	}
	rs, err := OpenRows(name, f, opts)
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	events = transcript(rs, limit, &events)
	share, replayed := SpoolReadFraction(rs)
	if replayed && share != 1 {
		t.Errorf("a share of %v is replayed at the end", share)
	}
	return events, replayed
}

// A second pass has the rows of a pass without a Spool, and takes them from the Spool only if that is safe.
func TestSpool(t *testing.T) {
	var text strings.Builder
	text.WriteString("n,s,b,when\n")
	for i := range 2000 {
		fmt.Fprintf(&text, "%d,%s,%t,2026-01-%02d\n", i, []string{"a", "", "NA"}[i%3], i%2 == 0, 1+i%28)
	}
	rewrite := func(t *testing.T, name string) {
		if err := os.WriteFile(name, []byte(strings.Replace(text.String(), "\n1999,", "\n2999,", 1)), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(name, time.Time{}, time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	whole := map[string]arrow.DataType{"n": arrow.PrimitiveTypes.Int64}
	for name, c := range map[string]struct {
		more          string
		first, second Options
		between       func(t *testing.T, name string)
		limit         int64
		noDirectory   bool
		replayed      bool
	}{
		"the same settings":           {replayed: true},
		"the inferred type is given":  {second: Options{Types: whole}, replayed: true},
		"the type is no longer given": {more: "007,a,true,\n", first: Options{Types: whole}},
		"another type":                {second: Options{Types: map[string]arrow.DataType{"n": arrow.BinaryTypes.String}}},
		"another missing value":       {second: Options{Missing: []string{"NA"}}},
		"a changed file":              {between: rewrite},
		"a bad row":                   {more: "x,a,true,\n1,a,true,\n"},
		"a bad last row":              {more: "x,a,true,\n"},
		"a widened column":            {more: "0.5,a,true,\n"},
		"a file beyond the limit":     {limit: 100},
		"rows beyond the limit":       {limit: int64(text.Len()) + 1},
		"no temporary directory":      {limit: 1 << 30, noDirectory: true},
	} {
		t.Run(name, func(t *testing.T) {
			path, temporary := filepath.Join(t.TempDir(), "rows.csv"), t.TempDir()
			if err := os.WriteFile(path, []byte(text.String()+c.more), 0o644); err != nil {
				t.Fatal(err)
			}
			t.Setenv("TMPDIR", temporary)
			if c.noDirectory {
				t.Setenv("TMPDIR", filepath.Join(temporary, "absent"))
			}
			spool := &ParsedRowSpool{limit: c.limit}
			defer spool.Close()
			c.first.Spool, c.first.Mem, c.second.Mem = spool, checked(t), checked(t)
			pass(t, path, c.first, 300)
			if c.between != nil {
				c.between(t, path)
			}
			want, _ := pass(t, path, c.second, 700)
			c.second.Spool = spool
			if got, replayed := pass(t, path, c.second, 700); replayed != c.replayed || !slices.Equal(got, want) {
				t.Errorf("replayed is %t, want %t; the last rows are %q, want %q", replayed, c.replayed, got[len(got)-3:], want[len(want)-3:])
			}
			if left, _ := os.ReadDir(temporary); len(left) > 0 {
				t.Errorf("the temporary directory holds %v", left)
			}
		})
	}
}
