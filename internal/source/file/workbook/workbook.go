// Package workbook converts a sheet of an Excel workbook to csv, so that it gets the same handling
// as text tables: titles above the header, units, missing values. Programs pass CSV as
// file.Options.Workbook, so that the core does not link the Excel library.
package workbook

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/xuri/excelize/v2"

	"github.com/tidemill/tidemill"
)

// CSV returns a sheet as csv in UTF-8: the one called sheet, or else the first one with a table that is not hidden. Numbers are written in
// full, dates and times in ISO 8601, whatever the format that people see. limit bounds the unpacked workbook in bytes.
func CSV(name string, r io.Reader, sheet string, limit int64) (io.Reader, error) {
	damaged := func(what, remedy string, args ...any) error {
		return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf(what, args...), Remedy: remedy}
	}
	f, err := excelize.OpenReader(r, excelize.Options{RawCellValue: true, UnzipSizeLimit: limit, UnzipXMLSizeLimit: limit})
	if err != nil {
		if errors.Is(err, excelize.ErrWorkbookPassword) || errors.Is(err, excelize.ErrWorkbookFileFormat) {
			return nil, damaged("the workbook cannot be read: %v", "save it as .xlsx without a password", err)
		}
		return nil, damaged("the workbook is damaged, or larger than %d bytes: %v", "export the sheet as csv", limit, err)
	}
	defer f.Close()
	names := f.GetSheetList()
	if sheet != "" {
		if !slices.Contains(names, sheet) {
			return nil, damaged("the workbook has no sheet %q", "it has "+strings.Join(names, ", "), sheet)
		}
		names = []string{sheet}
	}
	sheet, rows, err := choose(f, names)
	if err == nil && rows == nil {
		return nil, damaged("the workbook has no sheet with cells", "")
	}
	var text []byte
	if err == nil {
		text, err = write(f, sheet, rows)
	}
	if err != nil {
		return nil, damaged("sheet %q cannot be read: %v", "export it as csv", sheet, err)
	}
	return bytes.NewReader(text), nil
}

// choose returns the first of the sheets that holds a table, or else the first with cells; no rows if none has any. Of several sheets,
// hidden ones are passed over.
func choose(f *excelize.File, names []string) (sheet string, rows [][]string, err error) {
	for _, s := range names {
		if visible, err := f.GetSheetVisible(s); len(names) > 1 && (err != nil || !visible) {
			continue
		}
		cells, err := f.GetRows(s)
		if err != nil || isTable(cells) {
			return s, cells, err
		}
		if rows == nil && slices.ContainsFunc(cells, func(row []string) bool { return len(row) > 0 }) {
			sheet, rows = s, cells
		}
	}
	return sheet, rows, nil
}

// isTable tells a table from a cover sheet, which has a few lines of one cell each.
func isTable(rows [][]string) bool {
	const leastWide, mostOnCover = 3, 20
	wide := 0
	for _, row := range rows {
		if i := slices.IndexFunc(row, func(cell string) bool { return cell != "" }); i >= 0 && i < len(row)-1 {
			wide++
		}
	}
	return wide >= leastWide || len(rows) > mostOnCover
}

// write returns the rows of a sheet as csv.
func write(f *excelize.File, sheet string, rows [][]string) ([]byte, error) {
	props, err := f.GetWorkbookProps()
	if err != nil {
		return nil, err
	}
	width := 0
	for _, row := range rows {
		width = max(width, len(row))
	}
	times := formats{f: f, known: map[int]bool{}, since1904: props.Date1904 != nil && *props.Date1904}
	var out bytes.Buffer
	w := csv.NewWriter(&out)
	for i, row := range rows {
		line := make([]string, width)
		for k, text := range row {
			if line[k], err = times.value(sheet, k+1, i+1, text); err != nil {
				return nil, err
			}
		}
		if len(row) == 0 {
			line = nil // a blank line, which is no row of missing values
		}
		if err := w.Write(line); err != nil {
			return nil, err
		}
	}
	w.Flush()
	return out.Bytes(), w.Error()
}

// formats knows which styles of a workbook show numbers as dates or times.
type formats struct {
	f         *excelize.File
	known     map[int]bool
	since1904 bool
}

// value returns a cell as a program writes it.
func (t *formats) value(sheet string, column, row int, text string) (string, error) {
	number, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return strings.TrimSpace(text), nil // not a number
	}
	cell, err := excelize.CoordinatesToCellName(column, row)
	if err != nil {
		return "", err
	}
	kind, err := t.f.GetCellType(sheet, cell)
	if err != nil {
		return "", err
	}
	switch kind {
	case excelize.CellTypeBool:
		return strconv.FormatBool(number != 0), nil
	case excelize.CellTypeSharedString, excelize.CellTypeInlineString:
		return text, nil // 007
	}
	style, err := t.f.GetCellStyle(sheet, cell)
	if err != nil {
		return "", err
	}
	isTime, ok := t.known[style]
	if !ok {
		if s, err := t.f.GetStyle(style); err == nil {
			isTime = shows(s.NumFmt, s.CustomNumFmt)
		} else if style != 0 { // a workbook without styles lacks the default one too
			return "", err
		}
		t.known[style] = isTime
	}
	if !isTime || number < 1 {
		return strconv.FormatFloat(number, 'f', -1, 64), nil // a time of day alone is a part of a day
	}
	at, err := excelize.ExcelDateToTime(number, t.since1904)
	if err != nil {
		return strconv.FormatFloat(number, 'f', -1, 64), nil //nolint:nilerr // beyond the calendar
	}
	if number == math.Trunc(number) {
		return at.Format(time.DateOnly), nil
	}
	return at.Round(time.Millisecond).Format("2006-01-02T15:04:05.999Z07:00"), nil
}

// quoted are parts of a number format that are shown as they are, and colours, currencies and conditions in brackets.
var quoted = regexp.MustCompile(`"[^"]*"|\\.|_.|\*.|\[[^\]]*\]`)

// shows reports whether a number format shows a date or a time, by its number in Excel or as it is written.
func shows(number int, custom *string) bool {
	if custom != nil && *custom != "" {
		first, _, _ := strings.Cut(quoted.ReplaceAllString(*custom, ""), ";")
		return strings.ContainsAny(strings.ToLower(first), "ymdhs") && !strings.EqualFold(first, "general")
	}
	return number >= 14 && number <= 22 || number >= 27 && number <= 36 || number >= 45 && number <= 47 || number >= 50 && number <= 58
}
