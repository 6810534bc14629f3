package workbook

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"html"
	"io"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/tdewolff/parse/v2"
	lexer "github.com/tdewolff/parse/v2/xml"
	"github.com/xuri/excelize/v2"
)

// This file reads the cells of a sheet in one pass over its XML. The row iterator of excelize gives neither a cell's type nor its style,
// and the calls that do give them build the whole sheet in memory.

// A cell is a cell with a value or a formula. Its column and row count from 0.
type cell struct {
	column, row int
	kind        string // the attribute t, such as b for a boolean; "" or n for a number
	style       int
	value       string // the text, for a shared string too
	hasFormula  bool
}

// isText reports whether the value is a text, even if it has only digits.
func (c *cell) isText() bool { return c.kind == "s" || c.kind == "str" || c.kind == "inlineStr" }

// sheetXML returns the XML of the named sheet.
func sheetXML(f *excelize.File, name string) ([]byte, error) {
	part := func(name string) []byte {
		stored, _ := f.Pkg.Load(name)
		data, _ := stored.([]byte)
		return data
	}
	var links struct {
		All []struct {
			ID     string `xml:"Id,attr"`
			Target string `xml:",attr"`
		} `xml:"Relationship"`
	}
	if err := xml.Unmarshal(part("xl/_rels/workbook.xml.rels"), &links); err != nil {
		return nil, err
	}
	for _, sheet := range f.WorkBook.Sheets.Sheet {
		for _, link := range links.All {
			if sheet.Name != name || link.ID != sheet.ID {
				continue
			}
			target := strings.ReplaceAll(link.Target, `\`, "/")
			if !path.IsAbs(target) {
				target = "/xl/" + target
			}
			if data := part(path.Clean(target)[1:]); data != nil {
				return data, nil
			}
		}
	}
	return nil, errors.New("the workbook lacks its cells")
}

// sharedStrings returns the texts to which the cells of all sheets refer.
func sharedStrings(f *excelize.File, anySheet string) ([]string, error) {
	rows, err := f.Rows(anySheet)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	if _, err := rows.Columns(); err != nil { // it loads f.SharedStrings
		return nil, err
	}
	texts := make([]string, len(f.SharedStrings.SI))
	for i := range texts {
		texts[i] = f.SharedStrings.SI[i].String()
	}
	return texts, nil
}

// A sheetScanner holds the state of scanSheet.
type sheetScanner struct {
	shared []string
	merged []string // ranges such as A1:C1

	cell       cell
	text       []byte // the value of cell so far
	inValue    bool   // whether text belongs to the value
	isPhonetic bool   // whether the scanner is in the pronunciation of a text
	rowStyle   int

	columns      [2]int // first and last column of the current element col, from 1
	columnStyle  int
	columnStyles [excelize.MaxColumns]int
}

// scanSheet calls visit with each cell of a sheet, and returns the merged ranges.
func scanSheet(data []byte, shared []string, visit func(*cell)) (merged []string, err error) {
	s := &sheetScanner{shared: shared, cell: cell{row: -1}}
	tokens := lexer.NewLexer(parse.NewInputBytes(data))
	var element []byte // name of the last start tag
	depth := 0
	for err == nil {
		switch token, _ := tokens.Next(); token {
		case lexer.StartTagToken:
			element, depth = localName(tokens.Text()), depth+1
			s.start(element)
		case lexer.AttributeToken:
			err = s.setAttribute(element, tokens.Text(), bytes.Trim(tokens.AttrVal(), `"'`))
		case lexer.TextToken:
			if s.inValue {
				s.text = append(s.text, html.UnescapeString(string(bytes.ReplaceAll(tokens.Text(), []byte("\r\n"), []byte("\n"))))...)
			}
		case lexer.CDATAToken:
			if s.inValue {
				s.text = append(s.text, tokens.Text()...)
			}
		case lexer.StartTagCloseVoidToken:
			depth, err = depth-1, s.end(element, visit)
		case lexer.EndTagToken:
			depth, err = depth-1, s.end(localName(tokens.Text()), visit)
		case lexer.ErrorToken:
			err = tokens.Err()
		default:
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	if depth != 0 {
		return nil, errors.New("its XML is cut short")
	}
	return s.merged, nil
}

func localName(name []byte) []byte { return name[bytes.IndexByte(name, ':')+1:] }

func (s *sheetScanner) start(element []byte) {
	switch string(element) {
	case "col":
		s.columns, s.columnStyle = [2]int{}, 0
	case "row":
		s.cell, s.rowStyle = cell{column: -1, row: s.cell.row + 1}, 0
	case "c":
		s.cell, s.text = cell{column: s.cell.column + 1, row: s.cell.row}, s.text[:0]
	case "f":
		s.cell.hasFormula = true
	case "is":
		s.text = s.text[:0] // the text takes the place of a value
	case "rPh":
		s.isPhonetic = true
	case "v", "t":
		s.inValue = !s.isPhonetic
	}
}

func (s *sheetScanner) setAttribute(element, name, value []byte) (err error) {
	var number *int
	switch string(element) + " " + string(name) {
	case "c r":
		s.cell.column, err = excelize.ColumnNameToNumber(string(bytes.TrimRight(value, "0123456789")))
		s.cell.column--
	case "c t":
		s.cell.kind = string(value)
	case "c s":
		number = &s.cell.style
	case "row r":
		s.cell.row, err = strconv.Atoi(string(value))
		s.cell.row--
	case "row s":
		number = &s.rowStyle
	case "col min":
		number = &s.columns[0]
	case "col max":
		number = &s.columns[1]
	case "col style":
		number = &s.columnStyle
	case "mergeCell ref":
		s.merged = append(s.merged, string(value))
	}
	if number != nil && len(value) > 0 {
		*number, err = strconv.Atoi(string(value))
	}
	return err
}

func (s *sheetScanner) end(element []byte, visit func(*cell)) error {
	switch string(element) {
	case "col":
		for k := max(1, s.columns[0]); k <= min(s.columns[1], excelize.MaxColumns); k++ {
			s.columnStyles[k-1] = s.columnStyle
		}
	case "rPh":
		s.isPhonetic = false
	case "v", "t":
		s.inValue = false
	case "c":
		return s.endCell(visit)
	}
	return nil
}

// escapedCharacter matches the form in which a workbook stores a character that XML cannot hold.
var escapedCharacter = regexp.MustCompile(`_x[[:xdigit:]]{4}_`)

func (s *sheetScanner) endCell(visit func(*cell)) error {
	c := &s.cell
	if c.row < 0 || c.row >= excelize.TotalRows || c.column < 0 || c.column >= excelize.MaxColumns {
		return errors.New("a cell lies outside the sheet")
	}
	switch {
	case c.kind == "s" && len(s.text) > 0:
		i, err := strconv.Atoi(string(bytes.TrimSpace(s.text)))
		if err != nil || i < 0 || i >= len(s.shared) {
			return fmt.Errorf("cell %s refers to a text that the workbook lacks", cellAddress(c.column, c.row))
		}
		c.value = s.shared[i]
	case bytes.Contains(s.text, []byte("_x")):
		c.value = escapedCharacter.ReplaceAllStringFunc(string(s.text), func(escaped string) string {
			text, _ := strconv.Unquote(`"\u` + escaped[2:6] + `"`) // half of a surrogate pair is dropped
			return text
		})
	default:
		c.value = string(s.text)
	}
	if c.value != "" || c.hasFormula {
		c.style = cmp.Or(c.style, s.rowStyle, s.columnStyles[c.column])
		visit(c)
	}
	return nil
}
