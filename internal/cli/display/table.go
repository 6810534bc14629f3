package display

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// Table writes rows in aligned columns.
func Table(w io.Writer, header string, rows [][]string) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, heading(header))
	for _, r := range rows {
		cells := make([]string, len(r))
		for i, c := range r {
			cells[i] = Cell(c)
		}
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	_ = t.Flush()
}

// heading makes columns of a table's words; spaces before the first one indent it.
func heading(s string) string {
	words := strings.TrimLeft(s, " ")
	return s[:len(s)-len(words)] + strings.ReplaceAll(words, " ", "\t")
}
