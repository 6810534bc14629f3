package file

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Writer writes a table. Close finishes the table but does not close the underlying io.Writer.
type Writer interface {
	Write(rows arrow.RecordBatch) error
	Close() error
}

// NewWriter returns a Writer for a table with the given schema and format. newParquet creates the writer for Parquet;
// see package file/parquet.
func NewWriter(w io.Writer, f Format, schema *arrow.Schema, newParquet func(io.Writer, *arrow.Schema) (Writer, error)) (Writer, error) {
	switch {
	case f == CSV:
		c := &csvWriter{w: csv.NewWriter(bufio.NewWriterSize(w, 1<<18))} // the csv.Writer takes over this buffer, and flushes it
		for _, field := range schema.Fields() {
			c.cells = append(c.cells, escapeFormula(field.Name))
		}
		return c, c.w.Write(c.cells)
	case f == Arrow:
		return ipc.NewFileWriter(w, ipc.WithSchema(schema))
	case f == Parquet && newParquet != nil:
		return newParquet(w, schema)
	}
	return nil, tidemill.Invalid("tables cannot be written as %q", "use parquet, arrow or csv", f)
}

// csvWriter writes CSV that reads back as the same values: a null is an empty field, and times are RFC 3339. The
// exception is text that a spreadsheet would evaluate; see escapeFormula.
type csvWriter struct {
	w     *csv.Writer
	cells []string // the cells of some rows, row by row
	text  []byte   // holds those cells that are not from text columns
}

// tileCells is about the number of cells that a csvWriter formats at a time. It goes by columns, which reads memory in order.
const tileCells = 8192

func (c *csvWriter) Write(rec arrow.RecordBatch) error {
	width, all := int(rec.NumCols()), int(rec.NumRows())
	tileRows := 1 + tileCells/max(1, width)
	for first := 0; first < all; first += tileRows {
		n := min(tileRows, all-first)
		c.cells, c.text = slices.Grow(c.cells[:0], n*width)[:n*width], c.text[:0]
		clear(c.cells)
		for k, col := range rec.Columns() {
			format, isFull := c.formatter(col), col.NullN() == 0
			for i := range n {
				if isFull || col.IsValid(first+i) {
					c.cells[i*width+k] = format(first + i)
				}
			}
		}
		for i := range n {
			if err := c.w.Write(c.cells[i*width:][:width]); err != nil {
				return err
			}
		}
	}
	return nil
}

// formatter returns a function that formats a value of col. The text is valid until c.text is reset.
func (c *csvWriter) formatter(col arrow.Array) func(row int) string {
	switch a := col.(type) {
	case *array.String:
		return func(i int) string { return escapeFormula(a.Value(i)) }
	case *array.LargeString:
		return func(i int) string { return escapeFormula(a.Value(i)) }
	case *array.Float64:
		return func(i int) string {
			from := len(c.text)
			c.text = rows.AppendFloat(c.text, a.Value(i), 64)
			return unsafeString(c.text[from:])
		}
	}
	asJSON := func(i int) string {
		from := len(c.text)
		c.text = rows.AppendJSONValue(c.text, col, i)
		return unsafeString(bytes.Trim(c.text[from:], `"`))
	}
	if id := col.DataType().ID(); arrow.IsFloating(id) || arrow.IsInteger(id) { // -Inf stays a number
		return asJSON
	}
	return func(i int) string { return escapeFormula(asJSON(i)) }
}

// signedNumber matches text that starts like a formula and that a spreadsheet reads as a number.
var signedNumber = regexp.MustCompile(`^ *[-+]([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)? *$`)

// escapeFormula puts an apostrophe before text that a spreadsheet could take for a formula. Some spreadsheets skip leading spaces.
func escapeFormula(text string) string {
	if text != "" && text[0] > '@' { // most texts start with a letter
		return text
	}
	if s := strings.TrimLeft(text, " "); s == "" || !strings.Contains("=+-@\t\r\n", s[:1]) || signedNumber.MatchString(text) {
		return text
	}
	return "'" + text
}

func (c *csvWriter) Close() error {
	c.w.Flush()
	return c.w.Error()
}
