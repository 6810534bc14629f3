// Package workbook converts a sheet of an Excel workbook to CSV. The sheet then gets the same handling as text tables:
// titles above the header, units and missing values. Programs set file.Options.Workbook to the function CSV, so that
// the core does not link the Excel library.
package workbook

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/xuri/excelize/v2"

	"github.com/tidemill/tidemill"
)

// Sheet is a sheet converted to CSV. It implements file.Sheet.
type Sheet struct {
	io.Reader
	name    string
	notices []string
	lines   []int // for each row of the sheet, the number of the CSV line in which it begins
	shown   map[columnFormat]bool
}

// Name returns the name of the sheet.
func (s *Sheet) Name() string { return s.name }

// Formats reports whether some cells of a field are shown as percentages, and whether some are shown as dates. Fields count from 1.
func (s *Sheet) Formats(field int) (percentages, dates bool) {
	return s.shown[columnFormat{field - 1, percent}], s.shown[columnFormat{field - 1, date}]
}

// Notices returns remarks on how the sheet was chosen and read.
func (s *Sheet) Notices() []string { return s.notices }

// Cell takes the first line of a CSV record and a field number, and returns the field's row in the sheet and its cell
// name. Lines, fields and rows count from 1.
func (s *Sheet) Cell(line, field int) (row int, name string) {
	row, _ = slices.BinarySearch(s.lines, line+1)
	return row, cellAddress(field-1, row-1)
}

// CSV converts a sheet to UTF-8 CSV and returns it as a *Sheet. It reads the named sheet, or else the first visible one
// that contains a table. Regardless of their display format, numbers are written in full, dates and times in ISO 8601,
// and durations in days. limit is the maximum size of the unpacked workbook, in bytes.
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
	named := sheet != ""
	sheet, rows, err := chooseSheet(f, names)
	if err == nil && rows == nil {
		return nil, damaged("the workbook has no sheet with cells", "")
	}
	var s *Sheet
	if err == nil {
		s, err = writeCSV(f, sheet, rows)
	}
	if formula, ok := errors.AsType[*missingFormulaResultError](err); ok {
		return nil, damaged("sheet %q: %v", "open the workbook in a spreadsheet program and save it, or write values instead of formulas", sheet, formula)
	}
	if err != nil {
		return nil, damaged("sheet %q cannot be read: %v", "export it as csv", sheet, err)
	}
	if !named {
		notice := fmt.Sprintf("sheet %q is read", sheet)
		if len(names) > 1 {
			notice += fmt.Sprintf("; --sheet names another of %q", names)
		}
		s.notices = slices.Insert(s.notices, 0, notice)
	}
	return s, nil
}

// chooseSheet returns the first sheet that contains a table, or else the first that has any cells. rows is nil if all are
// empty. If there are several sheets, hidden ones are skipped.
func chooseSheet(f *excelize.File, names []string) (sheet string, rows [][]string, err error) {
	for _, s := range names {
		if visible, err := f.GetSheetVisible(s); len(names) > 1 && (err != nil || !visible) {
			continue
		}
		cells, err := f.GetRows(s)
		if err != nil || looksLikeTable(cells) {
			return s, cells, err
		}
		if rows == nil && slices.ContainsFunc(cells, func(row []string) bool { return len(row) > 0 }) {
			sheet, rows = s, cells
		}
	}
	return sheet, rows, nil
}

// looksLikeTable reports whether rows form a table rather than a cover sheet, which has a few rows of one cell each.
func looksLikeTable(rows [][]string) bool {
	const leastWide, mostOnCover = 3, 20
	wide := 0
	for _, row := range rows {
		if i := slices.IndexFunc(row, func(cell string) bool { return cell != "" }); i >= 0 && i < len(row)-1 {
			wide++
		}
	}
	return wide >= leastWide || len(rows) > mostOnCover
}

// writeCSV converts the rows of a sheet to CSV.
func writeCSV(f *excelize.File, name string, rows [][]string) (*Sheet, error) {
	props, err := f.GetWorkbookProps()
	if err != nil {
		return nil, err
	}
	width := 0
	for _, row := range rows {
		width = max(width, len(row))
	}
	top := max(0, slices.IndexFunc(rows, func(row []string) bool { return countNonEmpty(row) > 1 }))
	c := cellReader{f: f, sheet: name, since1904: props.Date1904 != nil && *props.Date1904, formats: map[int]numberFormatKind{}, noticed: map[string]bool{}, shown: map[columnFormat]bool{}}
	if err := c.convertToText(rows, top); err != nil {
		return nil, err
	}
	if err := c.fillMergedRanges(rows, top, width); err != nil {
		return nil, err
	}
	s := &Sheet{name: name, notices: c.notices, shown: c.shown}
	var out bytes.Buffer
	w, line := csv.NewWriter(&out), 1
	for _, row := range rows {
		if len(row) > 0 { // an empty row stays a blank line, so that it is not read as a row of missing values
			row = append(row, make([]string, width-len(row))...)
		}
		s.lines = append(s.lines, line)
		line += 1 + strings.Count(strings.Join(row, ""), "\n")
		if err := w.Write(row); err != nil {
			return nil, err
		}
	}
	w.Flush()
	s.Reader = &out
	return s, w.Error()
}
