package file

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A table has the same columns and rows with and without its totals, at any length and from any source.
func TestTotalsAreSkipped(t *testing.T) {
	for _, n := range []int{5, 2*blockLines - 1, 2 * blockLines} {
		var table strings.Builder
		table.WriteString("id,shop,price,sold\n")
		for i := range n {
			fmt.Fprintf(&table, "%d,%s,1.5,2\n", i, []string{"Total", "Esso"}[i%2])
		}
		want, err := readLog(t, "t.csv", table.String(), Options{})
		if err != nil || len(want.rows) != n {
			t.Fatalf("%d of %d rows, %v", len(want.rows), n, err)
		}
		for _, totals := range []string{"Total,,,%d", ",,,\n,TOTAL (all shops):,1.5,%d\r\n,,,\n\n", "\"Итого\",-,,%d\n"} {
			text := table.String() + fmt.Sprintf(totals, 2*n)
			var warnings []string
			opts := Options{Warn: func(w string) { warnings = append(warnings, w) }}
			file, err := readLog(t, "t.csv", text, opts)
			piped, errPiped := readLogFrom("t.csv.gz", strings.NewReader(gzipped(text)), opts)
			for _, got := range []logResult{file, piped} {
				if !slices.Equal(got.rows, want.rows) || got.bad != nil || !got.schema.Equal(want.schema) {
					t.Errorf("%d rows and %q: %d rows, bad lines %v, %v, %v", n, totals, len(got.rows), got.bad, err, errPiped)
				}
			}
			if len(warnings) != 2 || !strings.HasSuffix(warnings[0], "has the totals, and is skipped") {
				t.Errorf("%d rows and %q: warnings %q", n, totals, warnings)
			}
		}
	}
}

func TestRowsNamedTotal(t *testing.T) {
	for text, want := range map[string]int{
		"brand,sold\nShell,3\nEsso,4\nTotal,7\nBP,1\n":                               4,
		"brand,fraud\nShell,1\nEsso,0\nTotal,1\n":                                    3,
		"brand,city,sold\nShell,Bonn,3\nEsso,Ulm,4\nTotal,Köln,7\n":                  3,
		"brand,sold\nShell,3\nEsso,4\nTotalEnergies,7\n":                             3,
		"brand,sold\n" + strings.Repeat("Total,3\n", 2*blockLines+1):                 2*blockLines + 1,
		"brand,unit,sold\n" + strings.Repeat("Esso,l,3\n", 20) + "Total,l,60\n":      20,
		"brand,sold\nShell,3\nEsso,4\nTotal,7\nbrand,sold\nBP,1\nAral,1\nTotal,2\n":  4,
		"brand,sold\nShell,3\nEsso,4\nSum,7\n\nBP,1\nAral,1\nSum,2\n\nGrand total,9": 4,
	} {
		if got, err := readLog(t, "t.csv", text, Options{}); err != nil || len(got.rows) != want || got.bad != nil {
			t.Errorf("%.80q: %d rows, bad lines %v, %v; want %d", text, len(got.rows), got.bad, err, want)
		}
	}
}
