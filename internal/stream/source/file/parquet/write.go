package parquet

import (
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// groupRows is the maximum number of rows in a row group. The writer holds one row group in memory.
const groupRows = 128 << 10

// NewWriter returns a writer of a Parquet table to w. Closing the writer does not close w.
func NewWriter(w io.Writer, schema *arrow.Schema) (file.Writer, error) {
	settings := []parquet.WriterProperty{
		parquet.WithCompression(compress.Codecs.Snappy), parquet.WithMaxRowGroupLength(groupRows), parquet.WithDictionaryDefault(false),
	}
	for _, f := range schema.Fields() { // a dictionary of numbers costs much time, and most such columns have too many values for one
		settings = append(settings, parquet.WithDictionaryFor(f.Name, arrow.IsBaseBinary(f.Type.ID()) || f.Type.ID() == arrow.DICTIONARY))
	}
	props := parquet.NewWriterProperties(settings...)
	f, err := pqarrow.NewFileWriter(schema, struct{ io.Writer }{w}, props, pqarrow.NewArrowWriterProperties(pqarrow.WithStoreSchema()))
	if err != nil {
		return nil, err
	}
	return writer{f}, nil
}

type writer struct{ f *pqarrow.FileWriter }

func (w writer) Write(rows arrow.RecordBatch) error { return w.f.WriteBuffered(rows) }
func (w writer) Close() error                       { return w.f.Close() }
