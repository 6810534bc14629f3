package predict

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// WrittenTableSummary describes the table that Write wrote.
type WrittenTableSummary struct {
	Output string `json:"output"`
	Rows   int64  `json:"rows"`
}

// Write writes the rows with their predictions to the table at path, whose extension selects the format. The table appears only once
// it is complete.
func Write(ctx context.Context, o Options, path string, newParquet input.NewParquetWriterFunc) (WrittenTableSummary, error) {
	ctx, q, err := openSessionAndInput(ctx, &o)
	if err != nil {
		return WrittenTableSummary{}, err
	}
	defer q.close()
	out, err := input.CreateOutputTable(path, newParquet)
	if err != nil {
		return WrittenTableSummary{}, err
	}
	written := WrittenTableSummary{Output: path}
	err = out.Close(q.forEachPredictedChunk(ctx, func(c file.Chunk, ans oipclient.PredictionResponse) error {
		if out.Schema() == nil {
			if err := out.Begin(c.Rows.Schema(), predictionSchemaFields(ans, q.named)); err != nil {
				return err
			}
		}
		written.Rows += c.Rows.NumRows()
		return writeRowsWithPredictions(out, c.Rows, ans)
	}))
	return written, err
}

// writeRowsWithPredictions writes rows with the columns of predictionSchemaFields.
func writeRowsWithPredictions(out *input.OutputTable, batch arrow.RecordBatch, ans oipclient.PredictionResponse) error {
	added := predictionColumns(ans, int(batch.NumRows()))
	defer rows.ReleaseAll(added)
	if int(batch.NumCols())+len(added) != out.Schema().NumFields() {
		return fmt.Errorf("version %d has %d outputs, which differs from the previous version; run the command again: %w", ans.Version, ans.Outputs, tidemill.ErrConflict)
	}
	return out.Write(batch, added)
}

// predictionColumns returns the columns of predictionSchemaFields for n rows. The caller releases them.
func predictionColumns(ans oipclient.PredictionResponse, n int) (added []arrow.Array) {
	for k := range ans.Outputs {
		added = append(added, predictionColumn(ans, k))
	}
	b := array.NewInt64Builder(memory.DefaultAllocator)
	defer b.Release()
	b.AppendValues(slices.Repeat([]int64{ans.Version}, n), nil)
	return append(append(added, ans.Named...), b.NewArray())
}

// predictionColumn returns output k of each row. The caller releases it.
func predictionColumn(ans oipclient.PredictionResponse, k int) arrow.Array {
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

// predictionSchemaFields returns the columns that follow the input columns: prediction, the named outputs, and version. A multiclass
// model has prediction_0, prediction_1 and so on instead of prediction.
func predictionSchemaFields(ans oipclient.PredictionResponse, named []string) (fields []arrow.Field) {
	switch {
	case ans.Wide != nil:
		fields = append(fields, arrow.Field{Name: "prediction", Type: arrow.PrimitiveTypes.Float64})
	case ans.Outputs == 1:
		fields = append(fields, arrow.Field{Name: "prediction", Type: arrow.PrimitiveTypes.Float32})
	default:
		for k := range ans.Outputs {
			fields = append(fields, arrow.Field{Name: fmt.Sprintf("prediction_%d", k), Type: arrow.PrimitiveTypes.Float32})
		}
	}
	for k, col := range ans.Named {
		fields = append(fields, arrow.Field{Name: named[k], Type: col.DataType(), Nullable: true})
	}
	return append(fields, arrow.Field{Name: "version", Type: arrow.PrimitiveTypes.Int64})
}
