package input

import (
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

// OutputTable writes rows with added columns to a temporary file, which Close renames.
type OutputTable struct {
	format     file.Format
	newParquet NewParquetWriterFunc
	f          *atomicfile.File
	w          file.Writer // nil until Begin
	schema     *arrow.Schema
}

// CreateOutputTable creates an output table. The extension of name selects the format.
func CreateOutputTable(name string, newParquet NewParquetWriterFunc) (*OutputTable, error) {
	format, err := OutputFormat(name)
	if err != nil {
		return nil, err
	}
	f, err := atomicfile.Create(name, 0o666)
	if err != nil {
		return nil, WrapFileError(name, err)
	}
	return &OutputTable{format: format, newParquet: newParquet, f: f}, nil
}

// Schema returns the table's columns, or nil before Begin.
func (t *OutputTable) Schema() *arrow.Schema { return t.schema }

// Format returns the table's format.
func (t *OutputTable) Format() file.Format { return t.format }

// Begin sets the table's columns to WithAddedColumns(rows, added).
func (t *OutputTable) Begin(rows *arrow.Schema, added []arrow.Field) (err error) {
	t.schema = WithAddedColumns(rows, added)
	t.w, err = file.NewWriter(t.f, t.format, t.schema, t.newParquet)
	return err
}

// WithAddedColumns returns the columns of the rows, and then the added ones. An added column gets underscores after its
// name if the rows have such a column already, for example from an earlier run.
func WithAddedColumns(rows *arrow.Schema, added []arrow.Field) *arrow.Schema {
	fields := rows.Fields()
	for _, f := range added {
		for rows.HasField(f.Name) {
			f.Name += "_"
		}
		fields = append(fields, f)
	}
	return arrow.NewSchema(fields, nil)
}

// Write writes rows with their added columns.
func (t *OutputTable) Write(rows arrow.RecordBatch, added []arrow.Array) error {
	rec := array.NewRecordBatch(t.schema, slices.Concat(rows.Columns(), added), rows.NumRows())
	defer rec.Release()
	return t.w.Write(rec)
}

// Close renames the table to its final name, or removes it if err is not nil or writing fails.
func (t *OutputTable) Close(err error) error {
	if t.w != nil {
		err = errors.Join(err, t.w.Close())
	}
	if err != nil {
		t.f.Discard()
		return err
	}
	return t.f.Commit()
}
