package folder

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/arrow/scalar"

	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Rows reads one part of a table. It implements file.Rows.
type Rows struct {
	// File reads the part's own columns. It is for the functions of package file that describe how a file is read.
	File file.Rows
	// Options are those with which File was opened.
	Options file.Options

	table     *Table
	part      *Part
	constants []constantColumn
}

// OpenRows starts to read a part from in, and adds its columns to the schema. It does not close in.
func (t *Table) OpenRows(p *Part, in io.Reader, opts file.Options) (_ *Rows, err error) {
	opts.Format = cmp.Or(opts.Format, p.Format)
	opts.Growing = opts.Growing && p.Copy == ""
	opts.Empty = opts.Empty || len(t.Parts) > 1
	if at, ok := in.(io.ReaderAt); ok && opts.Encoding != "" && t.SharesEncoding && file.IsUTF8BeyondASCII(p.Name, io.NewSectionReader(at, 0, math.MaxInt64)) {
		opts.Encoding = ""
	}
	t.addKnownTypes(&opts)
	r := &Rows{Options: opts, table: t, part: p}
	r.Options.Columns = p.withoutPartitionColumns(opts.Columns)
	if r.File, err = file.OpenRows(p.Name, in, r.Options); err != nil {
		return nil, err
	}
	if file.HasOnlyHeader(r.File) {
		return r, nil
	}
	if r.constants, err = t.constantColumns(p, r.File.Schema(), &opts); err != nil {
		_ = r.Close()
		return nil, err
	}
	t.add(r.OwnSchema(), func(int) bool { return false })
	return r, nil
}

// OwnSchema returns the columns of the part alone: those of its file, and its partition columns.
func (r *Rows) OwnSchema() *arrow.Schema { return r.withConstants(r.File.Schema()) }

func (r *Rows) withConstants(schema *arrow.Schema) *arrow.Schema {
	if len(r.constants) == 0 {
		return schema
	}
	fields := schema.Fields()
	for _, c := range r.constants {
		fields = append(fields, arrow.Field{Name: c.column, Type: c.value.DataType(), Nullable: true})
	}
	return arrow.NewSchema(fields, nil)
}

// Partition returns a text that differs between parts whose folders give them other values. It is "" if they give none.
func (r *Rows) Partition() string {
	var text strings.Builder
	for _, v := range r.part.partition {
		fmt.Fprintf(&text, "%q=%q", v.column, v.text)
	}
	return text.String()
}

// Schema implements file.Rows. It may grow with each chunk until the table is settled.
func (r *Rows) Schema() *arrow.Schema {
	if r.table.Fits && r.table.schema != nil {
		return r.table.schema
	}
	return r.File.Schema()
}

// Next implements file.Rows.
func (r *Rows) Next(most int) (file.Chunk, error) {
	c, err := r.File.Next(most)
	if err != nil {
		return c, err
	}
	defer c.Rows.Release()
	fitted := c
	fitted.Rows, err = r.fit(c.Rows)
	return fitted, err
}

// fit adds rows of the file to the table's schema, and returns them as Next does. The caller releases both.
func (r *Rows) fit(rec arrow.RecordBatch) (arrow.RecordBatch, error) {
	t, n := r.table, int(rec.NumRows())
	columns := append([]arrow.Array(nil), rec.Columns()...)
	for _, c := range r.constants {
		column, err := scalar.MakeArrayFromScalar(c.value, n, memory.DefaultAllocator)
		if err != nil {
			return nil, fmt.Errorf("%s, column %q: %w", r.part.Name, c.column, err)
		}
		defer column.Release()
		columns = append(columns, column)
	}
	own := r.withConstants(rec.Schema())
	t.add(own, func(i int) bool { return !t.Fits || columns[i].NullN() < n })

	// A column without a value fits any type, so it is left to the conversion, which fills in nulls.
	var fields []arrow.Field
	var filled []arrow.Array
	for i, column := range columns {
		f := own.Field(i)
		if !t.Fits || column.NullN() < n {
			fields, filled = append(fields, f), append(filled, column)
		}
		if len(t.Parts) > 1 && !t.isSettled {
			if err := t.checkKeepsDigits(r.part, f.Name, column); err != nil {
				return nil, err
			}
		}
	}
	own = arrow.NewSchema(fields, nil)
	if err := t.checkFits(r.part, own); err != nil {
		return nil, err
	}
	if !t.Fits {
		return rows.Retained(rec), nil
	}
	whole := array.NewRecordBatch(own, filled, rec.NumRows())
	defer whole.Release()
	fitted, err := rows.NewSchemaConverter(t.schema, nil).Fit(whole)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.part.Name, err)
	}
	return fitted, nil
}

// Close implements file.Rows.
func (r *Rows) Close() error { return r.File.Close() }
