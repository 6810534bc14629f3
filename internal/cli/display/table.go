package display

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// Width is the maximum number of characters in a line of a table or of wrapped text.
const Width = 120

const (
	gap = 2 // spaces between two columns
	// minText is the narrowest width to which a last column of text is wrapped. With less room, its text goes below each row.
	minText = 30
	// maxKey is the widest first column that is repeated in each part of a split table.
	maxKey = 40
)

// Table prints rows in aligned columns. header holds the column names, separated by spaces. Spaces before the first name indent it,
// and the first cell of each row should then begin with the same spaces. See PrintTable for tables that are too wide.
func Table(w io.Writer, header string, rows [][]string) {
	names := strings.Fields(header)
	names[0] = indentOf(header) + names[0]
	PrintTable(w, names, rows)
}

// PrintTable prints a header and rows in aligned columns of at most Width characters in total, without dropping any cell's text. A nil header is
// not printed.
//
// If the table is too wide and its last column holds sentences, they are wrapped. If that is not enough, the table is split into
// several tables that each repeat the first column.
func PrintTable(w io.Writer, header []string, rows [][]string) {
	rewrite := func(s string) string { return s }
	if r, ok := w.(RewritingWriter); ok { // rewriting changes the width of a cell, so apply it before the layout
		w, rewrite = r.W, r.Rewrite
	}
	if header != nil {
		rows = append([][]string{header}, rows...)
	}
	n := 0
	for _, row := range rows {
		n = max(n, len(row))
	}
	cells, widths, sentences := make([][]string, len(rows)), make([]int, n), false
	for i, row := range rows {
		cells[i] = make([]string, n)
		for k, text := range row {
			cells[i][k] = rewrite(EscapeCell(text))
			widths[k] = max(widths[k], runeCount(cells[i][k]))
			sentences = sentences || k == n-1 && strings.Contains(text, " ")
		}
	}
	if n == 0 {
		return
	}

	// Drop an empty last column if the table is too wide, rather than split the table for a heading alone.
	if header != nil && n > 1 && totalWidth(widths) > Width && !slices.ContainsFunc(cells[1:], func(row []string) bool { return row[n-1] != "" }) {
		n, widths, sentences = n-1, widths[:n-1], false
	}

	var notes []string // cells of the last column, if they are printed below their rows
	if room := Width - totalWidth(widths[:n-1]) - gap; sentences && n > 1 && widths[n-1] > room {
		widths[n-1] = room
		if room < minText {
			for i := range cells {
				notes = append(notes, cells[i][n-1])
			}
			widths = widths[:n-1]
			if header != nil {
				notes[0] = ""
			}
		}
	}
	parts := groupColumnsToFitWidth(widths)
	for p, columns := range parts {
		if p > 0 {
			fmt.Fprintln(w)
		}
		for i, row := range cells {
			printRow(w, row, columns, widths)
			if p == len(parts)-1 && notes != nil && notes[i] != "" {
				indent := indentOf(row[0]) + "    "
				for _, line := range wrapCell(notes[i], max(minText, Width-len(indent))) {
					fmt.Fprintln(w, indent+line)
				}
			}
		}
	}
}

// groupColumnsToFitWidth divides the columns into parts that fit Width, and returns the indices of each part's columns. It reduces the width of a column
// that does not fit even in a part of its own.
func groupColumnsToFitWidth(widths []int) [][]int {
	var key []int
	start := 0
	if widths[0] <= maxKey {
		key, start = []int{0}, widths[0]+gap
	}
	parts, used := [][]int{key}, start
	for k := len(key); k < len(widths); k++ {
		if widths[k] = min(widths[k], Width-start); used+widths[k] > Width {
			parts, used = append(parts, slices.Clone(key)), start
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], k)
		used += widths[k] + gap
	}
	return parts
}

// printRow prints the given columns of a row. A cell that is wider than its column continues on further lines.
func printRow(w io.Writer, row []string, columns, widths []int) {
	wrapped, height := make([][]string, len(columns)), 1
	for i, k := range columns {
		wrapped[i] = wrapCell(row[k], widths[k])
		height = max(height, len(wrapped[i]))
	}
	for y := range height {
		var line strings.Builder
		for i, k := range columns {
			text := ""
			if y < len(wrapped[i]) {
				text = wrapped[i][y]
			}
			fmt.Fprintf(&line, "%-*s", widths[k]+gap, text)
		}
		fmt.Fprintln(w, strings.TrimRight(line.String(), " "))
	}
}

// wrapCell wraps text into lines of at most width characters. Unlike Wrap, it also splits a word that is too long.
func wrapCell(text string, width int) (lines []string) {
	for _, line := range Wrap(text, width) {
		for r := []rune(line); len(r) > 0; r = r[min(len(r), width):] {
			lines = append(lines, string(r[:min(len(r), width)]))
		}
	}
	return lines
}

// totalWidth returns the total width of columns, including the gaps between them.
func totalWidth(widths []int) int {
	total := -gap
	for _, w := range widths {
		total += w + gap
	}
	return total
}

func indentOf(s string) string { return s[:len(s)-len(strings.TrimLeft(s, " "))] }

func runeCount(s string) int { return utf8.RuneCountInString(s) }
