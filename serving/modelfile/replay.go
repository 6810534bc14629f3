package modelfile

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/replay"
	source "github.com/tidemill/tidemill/internal/source/rows"
)

// Replay predicts rows that are consecutive events. Unlike Predict, it computes the windowed aggregates that the rows
// lack, each from the rows before it. The windows start empty in each call: begin one window before the first row of
// interest.
func (m *Model) Replay(ctx context.Context, rows ...Row) ([][]float64, error) {
	if len(rows) == 0 || !m.spec.Remembers() {
		return m.Predict(ctx, rows...)
	}
	columns, err := m.columns(rows)
	if err != nil {
		return nil, err
	}
	batch, err := m.batch(columns, len(rows))
	if err != nil {
		return nil, err
	}
	defer batch.Release()
	table := replay.Table{Name: "the input", Schema: batch.Schema(), Scan: func(_ context.Context, f replay.Visitor) error { return f(batch) }}
	r := replay.Replay{Spec: m.spec}
	err = r.AllRows(ctx, table, func(with arrow.RecordBatch) error {
		for c, f := range with.Schema().Fields() {
			// The loop skips the columns that the caller supplied, which already have a value for every row.
			for i := 0; i < int(with.NumRows()) && len(columns[f.Name]) < len(rows); i++ {
				columns[f.Name] = append(columns[f.Name], json.RawMessage(source.AppendJSONValue(nil, with.Column(c), i)))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return m.predict(ctx, columns, len(rows))
}

// batch returns the given columns that the topic has, with the topic's types. The caller releases it.
func (m *Model) batch(columns map[string][]any, rows int) (arrow.RecordBatch, error) {
	var (
		fields []arrow.Field
		arrays []arrow.Array
	)
	defer func() { source.ReleaseAll(arrays) }()
	for _, f := range m.schema.Fields() {
		if columns[f.Name] == nil {
			continue
		}
		var a arrow.Array
		text, err := json.Marshal(inUnit(columns[f.Name], f.Type))
		if err == nil {
			a, _, err = array.FromJSON(memory.DefaultAllocator, f.Type, bytes.NewReader(text))
		}
		if err != nil {
			return nil, tidemill.Invalid("column %q: %v", "give values of type "+source.TypeName(f.Type), f.Name, err)
		}
		fields, arrays = append(fields, f), append(arrays, a)
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), arrays, int64(rows)), nil
}

// inUnit returns a copy of values with times truncated to the precision of type t. Arrow rejects more precise times.
func inUnit(values []any, t arrow.DataType) []any {
	out := slices.Clone(values)
	for i, v := range out {
		if at, ok := v.(time.Time); ok {
			switch t := t.(type) {
			case *arrow.TimestampType:
				out[i] = at.UTC().Truncate(t.Unit.Multiplier())
			case *arrow.Date32Type, *arrow.Date64Type:
				out[i] = at.UTC().Format(time.DateOnly)
			}
		}
	}
	return out
}
