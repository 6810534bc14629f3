package workbook

import (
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
	sheet     string
	since1904 bool
	formats   map[int]numberFormatKind // cached formats, by style id
	notices   []string
	noticed   map[string]bool       // notices already recorded, keyed by their text without the cell name
	shown     map[columnFormat]bool // the formats of the numbers in each column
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

// convertToText replaces the raw cell values in rows with their text form. top is the index of the first row that may be the
// header.
func (c *cellReader) convertToText(rows [][]string, top int) error {
	for i, row := range rows {
		for k, text := range row {
			var err error
			if text == "" {
				// The title, the header and a final row of totals do not count as data.
				err = c.checkUncomputedFormula(cellAddress(k, i), i > top && (i < len(rows)-1 || i == top+1))
			} else {
				row[k], err = c.plainValue(k, i, text)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// missingFormulaResultError is a cell whose formula has no stored result.
type missingFormulaResultError struct{ cell string }

func (e *missingFormulaResultError) Error() string {
	return "cell " + e.cell + " has a formula without a stored result"
}

// checkUncomputedFormula checks whether an empty cell has a formula without a stored result. That is an error in a data cell, and a
// notice elsewhere.
func (c *cellReader) checkUncomputedFormula(cell string, data bool) error {
	formula, err := c.f.GetCellFormula(c.sheet, cell)
	if err != nil || formula == "" {
		return err
	}
	kind, err := c.f.GetCellType(c.sheet, cell)
	if err == nil && data && kind != excelize.CellTypeFormula { // with CellTypeFormula, the stored result may be an empty string
		return &missingFormulaResultError{cell}
	}
	c.addNoticeOnce(cell, "formulas with an empty or no stored result, as in cell %s, are missing values")
	return err
}

// plainValue returns a cell's value in a plain, machine-readable form.
func (c *cellReader) plainValue(column, row int, text string) (string, error) {
	number, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return strings.TrimSpace(text), nil // the cell is not a number, so keep its text
	}
	cell := cellAddress(column, row)
	kind, err := c.f.GetCellType(c.sheet, cell)
	if err != nil {
		return "", err
	}
	switch kind {
	case excelize.CellTypeBool:
		return strconv.FormatBool(number != 0), nil
	case excelize.CellTypeSharedString, excelize.CellTypeInlineString, excelize.CellTypeFormula:
		return text, nil // a string cell keeps its text, such as 007
	}
	shown, err := c.formatKindAt(cell)
	if err != nil {
		return "", err
	}
	c.shown[columnFormat{column, shown}] = true
	const year = 366 // days in a year; a larger number with a time-of-day format is treated as a date
	switch {
	case shown == percent:
		c.addNoticeOnce(cell, "percentages, as in cell %s, are read as fractions: 20%% is 0.2")
	case shown == duration, shown == clock && number < year:
		c.addNoticeOnce(cell, "durations and times of day, as in cell %s, are read in days: 36:00 is 1.5")
	case shown != plain && number >= 1:
		at, err := excelize.ExcelDateToTime(number, c.since1904)
		if err != nil {
			break // the number is outside the range of dates, so keep it as a number
		}
		if number == math.Trunc(number) {
			return at.Format(time.DateOnly), nil
		}
		return at.Round(time.Millisecond).Format("2006-01-02T15:04:05.999Z07:00"), nil
	}
	return strconv.FormatFloat(number, 'f', -1, 64), nil
}

// formatKindAt returns the kind of a cell's number format.
func (c *cellReader) formatKindAt(cell string) (numberFormatKind, error) {
	style, err := c.f.GetCellStyle(c.sheet, cell)
	if err != nil {
		return plain, err
	}
	shown, ok := c.formats[style]
	if !ok {
		if s, err := c.f.GetStyle(style); err == nil {
			shown = classifyNumberFormat(s.NumFmt, s.CustomNumFmt)
		} else if style != 0 { // a workbook without styles also lacks the default style 0, which is not an error
			return plain, err
		}
		c.formats[style] = shown
	}
	return shown, nil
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
func (c *cellReader) fillMergedRanges(rows [][]string, top, width int) error {
	ranges, err := c.f.GetMergeCells(c.sheet, true)
	if err != nil {
		return err
	}
	for _, m := range ranges {
		left, first, err := excelize.CellNameToCoordinates(m.GetStartAxis())
		if err != nil {
			return err
		}
		right, last, err := excelize.CellNameToCoordinates(m.GetEndAxis())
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
					c.addNoticeOnce(m.GetStartAxis()+":"+m.GetEndAxis(), "merged cells, such as %s, have their value in each of their rows and columns")
				}
			}
			rows[i] = row
		}
	}
	return nil
}
