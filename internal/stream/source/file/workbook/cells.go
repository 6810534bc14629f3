package workbook

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/xuri/excelize/v2"
)

// This file converts the cells of a sheet to text.

// numberFormatKind is the kind of value that a number format shows.
type numberFormatKind int

const (
	plain    numberFormatKind = iota
	date                      // a date, with or without a time of day
	clock                     // hours, minutes or seconds without a date
	duration                  // elapsed time that can exceed a day, such as [h]:mm
	percent
)

// cellReader reads the cells of one sheet.
type cellReader struct {
	f         *excelize.File
	since1904 bool
	formats   map[int]numberFormatKind // cached formats, by style id

	rows     [][]string // the cells so far, as text
	formulas []cell     // the formulas with an empty or no stored result
	err      error      // the first failure of a conversion
	notices  []string
	noticed  map[string]bool       // notices already recorded, keyed by their text without the cell name
	shown    map[columnFormat]bool // the formats of the numbers in each column
}

// columnFormat is a kind of format in a column, which counts from 0.
type columnFormat struct {
	column int
	kind   numberFormatKind
}

// addNoticeOnce records a remark about a cell or range. Each remark is recorded only for the first cell that has it.
func (c *cellReader) addNoticeOnce(cell, remark string) {
	if !c.noticed[remark] {
		c.noticed[remark], c.notices = true, append(c.notices, fmt.Sprintf(remark, cell))
	}
}

// cellAddress returns a name such as C7. Column and row count from 0.
func cellAddress(column, row int) string {
	name, _ := excelize.CoordinatesToCellName(column+1, row+1) // cannot fail, because the coordinates come from a sheet
	return name
}

// countNonEmpty counts the cells of a row that are not empty.
func countNonEmpty(row []string) (n int) {
	for _, text := range row {
		if text != "" {
			n++
		}
	}
	return n
}

// add converts a cell to text, and puts it into c.rows.
func (c *cellReader) add(at *cell) {
	for len(c.rows) <= at.row {
		c.rows = append(c.rows, nil)
	}
	row := c.rows[at.row]
	if row == nil && at.row > 0 {
		row = make([]string, 0, len(c.rows[at.row-1]))
	}
	for len(row) <= at.column {
		row = append(row, "")
	}
	if at.value == "" {
		c.formulas = append(c.formulas, *at)
	}
	row[at.column], c.rows[at.row] = c.plainValue(at), row
}

// missingFormulaResultError is a cell whose formula has no stored result.
type missingFormulaResultError struct{ cell string }

func (e *missingFormulaResultError) Error() string {
	return "cell " + e.cell + " has a formula without a stored result"
}

// checkFormulas refuses a formula without a stored result in a data cell, and adds a notice for one elsewhere. top is the index of the
// first row that may be the header.
func (c *cellReader) checkFormulas(top int) error {
	for _, at := range c.formulas {
		name := cellAddress(at.column, at.row)
		// The title, the header and a final row of totals do not count as data.
		isData := at.row > top && (at.row < len(c.rows)-1 || at.row == top+1)
		if isData && at.kind != "str" { // the stored result may be an empty string
			return &missingFormulaResultError{name}
		}
		c.addNoticeOnce(name, "formulas with an empty or no stored result, as in cell %s, are missing values")
	}
	return nil
}

// plainValue returns a cell's value in a plain, machine-readable form.
func (c *cellReader) plainValue(at *cell) string {
	if at.isText() { // it keeps its text, such as 007
		return strings.TrimSpace(at.value)
	}
	number, err := strconv.ParseFloat(at.value, 64)
	if err != nil {
		return strings.TrimSpace(at.value)
	}
	if at.kind == "b" {
		return strconv.FormatBool(number != 0)
	}
	shown := c.formatKind(at.style)
	if shown != plain {
		c.shown[columnFormat{at.column, shown}] = true
	}
	const year = 366 // days in a year; a larger number with a time-of-day format is treated as a date
	switch {
	case shown == percent:
		c.addNoticeOnce(cellAddress(at.column, at.row), "percentages, as in cell %s, are read as fractions: 20%% is 0.2")
	case shown == duration, shown == clock && number < year:
		c.addNoticeOnce(cellAddress(at.column, at.row), "durations and times of day, as in cell %s, are read in days: 36:00 is 1.5")
	case shown != plain && number >= 1:
		moment, err := excelize.ExcelDateToTime(number, c.since1904)
		if err != nil {
			break // the number is outside the range of dates, so keep it as a number
		}
		if number == math.Trunc(number) {
			return moment.Format(time.DateOnly)
		}
		return moment.Round(time.Millisecond).Format("2006-01-02T15:04:05.999Z07:00")
	}
	return strconv.FormatFloat(number, 'f', -1, 64)
}

// formatKind returns the kind of a style's number format.
func (c *cellReader) formatKind(style int) numberFormatKind {
	shown, ok := c.formats[style]
	if !ok {
		if s, err := c.f.GetStyle(style); err == nil {
			shown = classifyNumberFormat(s.NumFmt, s.CustomNumFmt)
		} else if style != 0 { // a workbook without styles also lacks the default style 0, which is not an error
			c.err = cmp.Or(c.err, err)
		}
		c.formats[style] = shown
	}
	return shown
}

var (
	// literal matches the parts of a number format that are shown as they are.
	literal = regexp.MustCompile(`"[^"]*"|\\.|_.|\*.`)
	// elapsed matches hours, minutes or seconds that do not wrap around.
	elapsed = regexp.MustCompile(`\[(h+|m+|s+)\]`)
	// bracketed matches colours, currencies and conditions.
	bracketed = regexp.MustCompile(`\[[^\]]*\]`)
)

// classifyNumberFormat classifies a number format, given as Excel's built-in format id or as a custom format string.
func classifyNumberFormat(number int, custom *string) numberFormatKind {
	if custom != nil && *custom != "" {
		code := strings.ToLower(literal.ReplaceAllString(*custom, ""))
		first, _, _ := strings.Cut(bracketed.ReplaceAllString(code, ""), ";")
		switch {
		case elapsed.MatchString(code):
			return duration
		case first == "general":
			return plain
		case strings.ContainsAny(first, "hs") && !strings.ContainsAny(first, "yd"):
			return clock
		case strings.ContainsAny(first, "ymd"):
			return date
		case strings.Contains(first, "%"):
			return percent
		}
		return plain
	}
	switch {
	case number == 9 || number == 10:
		return percent
	case number == 46:
		return duration
	case number >= 18 && number <= 21 || number == 45 || number == 47:
		return clock
	case number >= 14 && number <= 22 || number >= 27 && number <= 36 || number >= 50 && number <= 58:
		return date
	}
	return plain
}

// fillMergedRanges copies the value of a merged range to each of its cells, but only in rows that have other values too. In the
// title and header rows (up to index top) it does not copy sideways, because such a range is a title or a heading over
// several columns. The argument width limits the number of cells to which a row grows.
func (c *cellReader) fillMergedRanges(ranges []string, top, width int) error {
	rows := c.rows
	for _, m := range ranges {
		from, to, _ := strings.Cut(m, ":")
		left, first, err := excelize.CellNameToCoordinates(from)
		if err != nil {
			return err
		}
		right, last, err := excelize.CellNameToCoordinates(cmp.Or(to, from))
		if err != nil {
			return err
		}
		if left, first = left-1, first-1; first >= len(rows) || left >= len(rows[first]) || right <= left {
			continue
		}
		right = min(right, width)
		if first <= top {
			right = left + 1
		}
		value := rows[first][left]
		for i := first; value != "" && i < min(last, len(rows)); i++ {
			row := slices.Concat(rows[i], make([]string, max(0, right-len(rows[i]))))
			if countNonEmpty(row) == countNonEmpty(row[left:right]) {
				continue // the row has no other values: it is a note below the table, or the lower half of a tall row
			}
			for k := left; k < right; k++ {
				if row[k] != value {
					row[k] = value
					c.addNoticeOnce(m, "merged cells, such as %s, have their value in each of their rows and columns")
				}
			}
			rows[i] = row
		}
	}
	return nil
}
