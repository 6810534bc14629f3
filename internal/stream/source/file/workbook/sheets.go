package workbook

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"maps"
	"slices"
	"strings"

	"github.com/xuri/excelize/v2"

	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// This file finds the columns of each sheet, and writes the sheets as one CSV text.

// A table is a sheet whose cells have been converted to text.
type table struct {
	name    string
	hidden  bool
	rows    [][]string
	width   int // number of cells in the longest row
	notices []string
	shown   map[columnFormat]bool
	err     error // failure of the conversion, which matters only if the sheet is read

	body    int               // index of the first row below the header and its units
	columns map[columnKey]int // index of each column; nil if the sheet has no header
}

// A columnKey identifies a column across sheets.
type columnKey struct {
	name    string // in lower case
	repeats int    // number of earlier columns with that name
}

// readTable reads a sheet. It returns nil if the sheet has no cells.
func readTable(f *excelize.File, name string, shared []string) (*table, error) {
	data, err := sheetXML(f, name)
	if err != nil {
		return nil, err
	}
	props, err := f.GetWorkbookProps()
	if err != nil {
		return nil, err
	}
	visible, err := f.GetSheetVisible(name)
	if err != nil {
		return nil, err
	}
	c := cellReader{f: f, since1904: props.Date1904 != nil && *props.Date1904, formats: map[int]numberFormatKind{}, noticed: map[string]bool{}, shown: map[columnFormat]bool{}}
	merged, err := scanSheet(data, shared, c.add)
	if err != nil || c.rows == nil {
		return nil, err
	}
	t := &table{name: name, hidden: !visible, rows: c.rows}
	for _, row := range t.rows {
		t.width = max(t.width, len(row))
	}
	top := max(0, slices.IndexFunc(t.rows, func(row []string) bool { return countNonEmpty(row) > 1 }))
	if t.err = cmp.Or(c.err, c.checkFormulas(top)); t.err == nil {
		t.err = c.fillMergedRanges(merged, top, t.width)
	}
	t.notices, t.shown = c.notices, c.shown
	t.findColumns()
	return t, nil
}

// findColumns sets t.body and t.columns. A column without a name counts only if it has values.
func (t *table) findColumns() {
	const sampledRows = 400
	var s Sheet
	s.add(t, t.rows[:min(len(t.rows), sampledRows)], 0, t.allColumns())
	headerLine, bodyLine := file.FindSheetHeader(s.Bytes())
	if headerLine == 0 {
		return
	}
	header, _ := slices.BinarySearch(s.parts[0].lines, headerLine)
	t.body, _ = slices.BinarySearch(s.parts[0].lines, bodyLine)
	t.columns = map[columnKey]int{}
	repeats := map[string]int{}
	for k := range t.width {
		name := strings.ToLower(cellAt(t.rows[header], k))
		if name != "" || slices.ContainsFunc(t.rows[t.body:], func(row []string) bool { return cellAt(row, k) != "" }) {
			t.columns[columnKey{name, repeats[name]}] = k
			repeats[name]++
		}
	}
}

// allColumns returns the indexes of the sheet's columns, in order.
func (t *table) allColumns() []int {
	columns := make([]int, t.width)
	for k := range columns {
		columns[k] = k
	}
	return columns
}

// hasColumnsOf reports whether both sheets have a header with the same names, in any order and position.
func (t *table) hasColumnsOf(other *table) bool {
	return t.columns != nil && maps.EqualFunc(t.columns, other.columns, func(int, int) bool { return true })
}

// cellAt returns the cell of a row in column k, or "" if the row has none.
func cellAt(row []string, k int) string {
	if k < 0 || k >= len(row) {
		return ""
	}
	return row[k]
}

// Sheet holds one or more sheets as CSV. It implements file.Sheet.
type Sheet struct {
	bytes.Buffer
	notices []string
	parts   []part
	written int // number of lines so far
}

// A part locates the rows of one sheet in the CSV.
type part struct {
	name     string
	firstRow int   // index in the sheet of the first row that is written
	lines    []int // for each row that is written, the number of the line in which it begins
	shown    map[columnFormat]bool
	columns  []int // for each field, the index of its column in the sheet, or -1
}

// joinSheets writes the first sheet whole, and then the rows of the others in its columns. A blank line ends each sheet but the last.
func joinSheets(sheets []*table) *Sheet {
	s, first := &Sheet{}, sheets[0]
	s.add(first, first.rows, 0, first.allColumns())
	for _, t := range sheets[1:] {
		columns := slices.Repeat([]int{-1}, first.width)
		for key, k := range first.columns {
			columns[k] = t.columns[key]
		}
		s.add(t, slices.Concat([][]string{nil}, t.rows[t.body:]), t.body-1, columns)
	}
	return s
}

// add writes rows of t, which begin with that of index firstRow. columns is as in part.
func (s *Sheet) add(t *table, rows [][]string, firstRow int, columns []int) {
	p := part{name: t.name, firstRow: firstRow, shown: t.shown, columns: columns}
	w := csv.NewWriter(&s.Buffer)
	var record []string
	for _, row := range rows {
		record = record[:0]
		for i := 0; len(row) > 0 && i < len(p.columns); i++ { // an empty row stays a blank line, and is no row of missing values
			record = append(record, cellAt(row, p.columns[i]))
		}
		p.lines = append(p.lines, s.written+1)
		from := s.Len()
		_ = w.Write(record) // a buffer does not fail
		w.Flush()
		s.written += bytes.Count(s.Bytes()[from:], []byte("\n"))
	}
	s.parts = append(s.parts, p)
	for _, notice := range t.notices {
		if !slices.Contains(s.notices, notice) {
			s.notices = append(s.notices, notice)
		}
	}
}

// Name implements file.Sheet.
func (s *Sheet) Name() string {
	var names []string
	for _, p := range s.parts {
		names = append(names, p.name)
	}
	return strings.Join(names, ", ")
}

// NameAt implements file.Sheet.
func (s *Sheet) NameAt(line int) string { return s.partAt(line).name }

// Notices implements file.Sheet.
func (s *Sheet) Notices() []string { return s.notices }

// Formats implements file.Sheet.
func (s *Sheet) Formats(field int) (percentages, dates bool) {
	for _, p := range s.parts {
		if field <= len(p.columns) {
			column := p.columns[field-1]
			percentages, dates = percentages || p.shown[columnFormat{column, percent}], dates || p.shown[columnFormat{column, date}]
		}
	}
	return percentages, dates
}

// Cell implements file.Sheet.
func (s *Sheet) Cell(line, field int) (row, column int, name string) {
	p := s.partAt(line)
	row, _ = slices.BinarySearch(p.lines, line+1)
	row, column = p.firstRow+row, max(0, p.columns[min(field, len(p.columns))-1])+1
	return row, column, cellAddress(column-1, row-1)
}

// partAt returns the part that holds a line of the CSV.
func (s *Sheet) partAt(line int) *part {
	i := len(s.parts) - 1
	for i > 0 && s.parts[i].lines[0] > line {
		i--
	}
	return &s.parts[i]
}
