// Package workbook converts the table of an Excel workbook to CSV. It then gets the same handling as text tables: titles above
// the header, units and missing values. Sheets with the same columns are one table. Programs set file.Options.Workbook to the
// function CSV, so that the core does not link the Excel library.
package workbook

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"

	"github.com/tidemill/tidemill"
)

// CSV converts a workbook to UTF-8 CSV and returns it as a *Sheet. It reads the named sheet, or else all visible ones that
// contain a table; these must have the same columns. Regardless of their display format, numbers are written in full, dates and
// times in ISO 8601, and durations in days. limit is the maximum size of the unpacked workbook, in bytes.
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
	if len(names) == 0 {
		return nil, damaged("the workbook has no sheet with cells", "")
	}
	shared, err := sharedStrings(f, names[0])
	if err != nil {
		return nil, damaged("the texts of the workbook cannot be read: %v", "export the sheet as csv", err)
	}
	var all []*table
	for _, sheet := range names {
		t, err := readTable(f, sheet, shared)
		if err != nil {
			return nil, damaged("sheet %q cannot be read: %v", "export it as csv", sheet, err)
		}
		if t != nil {
			t.hidden = t.hidden && len(names) > 1
			all = append(all, t)
		}
	}
	read, skipped, different := chooseSheets(all)
	if len(read) == 0 {
		return nil, damaged("the workbook has no sheet with cells", "")
	}
	if len(different) > 0 {
		remedy := fmt.Sprintf("choose one, as in --sheet %q, or hide the sheets to leave out", read[0].name)
		return nil, damaged("the sheets %s hold tables that do not have the same columns", remedy, quotedNames(slices.Concat(read, different)))
	}
	for _, t := range read {
		if formula, ok := errors.AsType[*missingFormulaResultError](t.err); ok {
			return nil, damaged("sheet %q: %v", "open the workbook in a spreadsheet program and save it, or write values instead of formulas", t.name, formula)
		}
		if t.err != nil {
			return nil, damaged("sheet %q cannot be read: %v", "export it as csv", t.name, t.err)
		}
	}
	s := joinSheets(read)
	if sheet == "" {
		s.notices = slices.Insert(s.notices, 0, choiceNotice(read, skipped))
	}
	return s, nil
}

// chooseSheets returns the sheets to read: the first that looks like a table, or else the first of all, and the sheets with the
// same columns. different holds the other tables. Hidden sheets are skipped, and so are cover sheets.
func chooseSheets(all []*table) (read, skipped, different []*table) {
	first := slices.IndexFunc(all, func(t *table) bool { return !t.hidden && looksLikeTable(t.rows) })
	if first < 0 {
		first = slices.IndexFunc(all, func(t *table) bool { return !t.hidden })
	}
	for i, t := range all {
		switch {
		case !t.hidden && (i == first || t.hasColumnsOf(all[first])):
			read = append(read, t)
		case !t.hidden && looksLikeTable(t.rows):
			different = append(different, t)
		default:
			skipped = append(skipped, t)
		}
	}
	return read, skipped, different
}

// choiceNotice tells the user which sheets are read, and which are not.
func choiceNotice(read, skipped []*table) string {
	notice := fmt.Sprintf("sheet %s is read", quotedNames(read))
	if len(read) > 1 {
		notice = fmt.Sprintf("the sheets %s are read as one table", quotedNames(read))
	}
	if len(skipped) > 0 {
		notice += fmt.Sprintf(", but not %s (hidden, or too small for a table); --sheet names the sheet to read", quotedNames(skipped))
	}
	return notice
}

func quotedNames(sheets []*table) string {
	var names []string
	for _, t := range sheets {
		names = append(names, strconv.Quote(t.name))
	}
	return strings.Join(names, ", ")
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
