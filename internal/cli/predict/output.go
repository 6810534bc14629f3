package predict

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/oipclient"
	"github.com/tidemill/tidemill/internal/source/file"
)

// Written describes the table that Write wrote.
type Written struct {
	Output string `json:"output"`
	Rows   int64  `json:"rows"`
}

// Write writes the rows with their predictions to the table at path, whose extension selects the format. The table appears only once
// it is complete.
func Write(ctx context.Context, o Options, path string, newParquet input.NewParquet) (Written, error) {
	ctx, q, err := open(ctx, &o)
	if err != nil {
		return Written{}, err
	}
	defer q.close()
	out, err := newOutput(path, newParquet)
	if err != nil {
		return Written{}, err
	}
	out.named = q.named
	err = out.close(q.eachChunk(ctx, func(columns []string, c file.Chunk) error {
		ans, err := q.request(ctx, columns, c)
		if err != nil {
			return err
		}
		return out.add(c, ans)
	}))
	return Written{Output: path, Rows: out.rows}, err
}

// output writes rows and their predictions to a temporary file, which close renames.
type output struct {
	name       string
	format     file.Format
	newParquet input.NewParquet
	f          *os.File
	w          file.Writer // nil until the first rows are added
	schema     *arrow.Schema
	rows       int64
	named      []string // names of the named outputs
}

// newOutput creates an output table. The extension of name selects the format.
func newOutput(name string, newParquet input.NewParquet) (*output, error) {
	format, err := input.OutputFormat(name)
	if err != nil {
		return nil, err
	}
	f, err := os.Create(name + ".part")
	if err != nil {
		return nil, input.FileError(name, err)
	}
	return &output{name: name, format: format, newParquet: newParquet, f: f}, nil
}

// add writes rows with the added columns prediction and version. A multiclass model has prediction_0, prediction_1 and so
// on instead of prediction. The named outputs precede the version.
func (s *output) add(c file.Chunk, ans oipclient.Answer) error {
	if s.w == nil {
		if err := s.begin(c.Rows.Schema(), ans); err != nil {
			return err
		}
	}
	n := int(c.Rows.NumRows())
	columns := append([]arrow.Array(nil), c.Rows.Columns()...)
	for k := range ans.Outputs {
		columns = append(columns, predictionColumn(ans, k))
	}
	columns = append(columns, ans.Named...)
	b := array.NewInt64Builder(memory.DefaultAllocator)
	for range n {
		b.Append(ans.Version)
	}
	columns = append(columns, b.NewArray())
	b.Release()
	defer func() {
		for _, made := range columns[c.Rows.NumCols():] {
			made.Release()
		}
	}()
	if len(columns) != s.schema.NumFields() {
		return fmt.Errorf("version %d has %d outputs, which differs from the previous version; run the command again: %w", ans.Version, ans.Outputs, tidemill.ErrConflict)
	}
	rec := array.NewRecordBatch(s.schema, columns, int64(n))
	defer rec.Release()
	s.rows += int64(n)
	return s.w.Write(rec)
}

// predictionColumn returns output k of each row. The caller releases it.
func predictionColumn(ans oipclient.Answer, k int) arrow.Array {
	if ans.Wide != nil {
		b := array.NewFloat64Builder(memory.DefaultAllocator)
		defer b.Release()
		b.AppendValues(ans.Wide, nil)
		return b.NewArray()
	}
	b := array.NewFloat32Builder(memory.DefaultAllocator)
	defer b.Release()
	for i := k; i < len(ans.Predictions); i += ans.Outputs {
		b.Append(ans.Predictions[i])
	}
	return b.NewArray()
}

func (s *output) begin(rows *arrow.Schema, first oipclient.Answer) (err error) {
	outputs := first.Outputs
	fields := append([]arrow.Field(nil), rows.Fields()...)
	add := func(name string, t arrow.DataType) {
		for rows.HasField(name) { // the input already has such a column, for example from an earlier run
			name += "_"
		}
		fields = append(fields, arrow.Field{Name: name, Type: t})
	}
	if first.Wide != nil {
		add("prediction", arrow.PrimitiveTypes.Float64)
	} else if outputs == 1 {
		add("prediction", arrow.PrimitiveTypes.Float32)
	}
	for k := range outputs {
		if outputs > 1 {
			add(fmt.Sprintf("prediction_%d", k), arrow.PrimitiveTypes.Float32)
		}
	}
	for k, col := range first.Named {
		add(s.named[k], col.DataType())
		fields[len(fields)-1].Nullable = true
	}
	add("version", arrow.PrimitiveTypes.Int64)
	s.schema = arrow.NewSchema(fields, nil)
	s.w, err = file.NewWriter(s.f, s.format, s.schema, s.newParquet)
	return err
}

// close renames the table to its final name, or removes it if err is not nil or writing fails.
func (s *output) close(err error) error {
	if s.w != nil {
		err = errors.Join(err, s.w.Close())
	}
	if err == nil {
		err = s.f.Sync()
	}
	err = errors.Join(err, s.f.Close())
	if err == nil {
		err = os.Rename(s.f.Name(), s.name)
	}
	if err != nil {
		_ = os.Remove(s.f.Name())
	}
	return err
}
