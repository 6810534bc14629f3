package modelfile

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	source "github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/scan"
)

// Replay predicts rows that are consecutive events. Unlike Predict, it computes the windowed aggregates that the rows
// lack, each from the rows before it. The windows start empty in each call: begin one window before the first row of
// interest. Rows that are not in time order are replayed by time, and the results keep the order of the arguments.
//
// A model with anomalies counts each row before it scores the next, and so finds bursts. Rows that begin with
// the job's first rows get the job's scores.
func (m *Model) Replay(ctx context.Context, rows ...Row) ([][]float64, error) {
	return m.replayThroughWindows(ctx, rows, nil)
}

// replayThroughWindows implements Replay and Quantiles.
func (m *Model) replayThroughWindows(ctx context.Context, rows []Row, quantiles []string) ([][]float64, error) {
	columns, err := m.rowsToColumns(rows)
	if err != nil {
		return nil, err
	}
	if m.counts != nil && quantiles == nil && len(rows) > 0 {
		batch, err := m.buildTopicBatch(columns, len(rows))
		if err != nil {
			return nil, err
		}
		defer batch.Release()
		return m.replayCounts(ctx, batch)
	}
	if err := m.addReplayedWindows(ctx, columns, len(rows)); err != nil {
		return nil, err
	}
	return m.predict(ctx, columns, len(rows), quantiles)
}

// addReplayedWindows adds the windowed aggregates that the columns lack, each computed from the rows before it.
func (m *Model) addReplayedWindows(ctx context.Context, columns map[string][]any, rows int) error {
	if rows == 0 || !m.spec.Remembers() {
		return nil
	}
	batch, err := m.buildTopicBatch(columns, rows)
	if err != nil {
		return err
	}
	defer batch.Release()
	prepared, err := rowset.Prepare(ctx, m.spec, rowset.OfBatch("the input", batch), rowset.Options{Use: rowset.Requests})
	if err != nil {
		return err
	}
	return prepared.Scan(ctx, func(with arrow.RecordBatch) error {
		for c, f := range with.Schema().Fields() {
			// The loop skips the columns that the caller supplied, which already have a value for every row.
			for i := 0; i < int(with.NumRows()) && len(columns[f.Name]) < rows; i++ {
				columns[f.Name] = append(columns[f.Name], json.RawMessage(source.AppendJSONValue(nil, with.Column(c), i)))
			}
		}
		return nil
	})
}

// replayCounts implements Replay for a model with incidents.
func (m *Model) replayCounts(ctx context.Context, batch arrow.RecordBatch) (out [][]float64, err error) {
	table := rowset.OfBatch("the input", batch)
	order, _, err := table.TimeOrder(ctx, m.spec)
	if err != nil {
		return nil, err
	}
	var scores []scan.Score
	err = rowset.ComputeInOrder(ctx, table, order, scan.NewReplay(m.counts).Add, func(_ arrow.RecordBatch, all []scan.Score) error {
		scores = all
		return nil
	})
	if err != nil {
		return nil, err
	}
	for i, s := range scores {
		if !s.Valid {
			return nil, tidemill.Invalid("row %d has a value that the model cannot read", "pass it to Predict to see the column", i)
		}
		out = append(out, []float64{float64(s.Score)})
	}
	return out, nil
}

// buildTopicBatch returns the given columns that the topic has, with the topic's types. It reads the values as a topic reads
// JSON records. The caller releases the result.
func (m *Model) buildTopicBatch(columns map[string][]any, rows int) (arrow.RecordBatch, error) {
	fields := slices.DeleteFunc(m.schema.Fields(), func(f arrow.Field) bool { return columns[f.Name] == nil })
	for i := range fields {
		fields[i].Nullable = true
	}
	records, err := file.NewRecordParser(file.JSONL, arrow.NewSchema(fields, nil), nil)
	if err != nil {
		return nil, err
	}
	defer records.Release()
	for i, f := range fields {
		records.SetTimestampZone(i, feature.TimeConversionForColumn(m.spec, f))
	}
	for i := range rows {
		row := map[string]any{}
		for _, f := range fields {
			row[f.Name] = truncateTimeToUnit(columns[f.Name][i], f.Type)
		}
		text, err := json.Marshal(row)
		if err == nil {
			err = records.Add(text)
		}
		if err != nil {
			return nil, tidemill.Invalid("row %d: %v", "give values of the topic's types", i, err)
		}
	}
	return records.Take(), nil
}

// truncateTimeToUnit returns a value with the precision of type t, if it is a time.
func truncateTimeToUnit(value any, t arrow.DataType) any {
	if at, ok := value.(time.Time); ok {
		switch t := t.(type) {
		case *arrow.TimestampType:
			return at.Truncate(t.Unit.Multiplier())
		case *arrow.Date32Type, *arrow.Date64Type:
			return at.UTC().Format(time.DateOnly)
		}
	}
	return value
}
