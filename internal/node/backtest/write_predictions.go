package backtest

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Output is a table that gets the scored rows with added columns.
type Output interface {
	Begin(rows *arrow.Schema, added []arrow.Field) error
	Write(rows arrow.RecordBatch, added []arrow.Array) error
}

// predictionWriter writes the scored rows with each contender's answers, a chunk at a time.
type predictionWriter struct {
	out     Output
	rows    []int                   // the scored rows of the current chunk
	columns []*array.Float64Builder // their answers, by contender and then by output
}

// newPredictionWriter begins a table with the columns of predict --output: prediction, or prediction_0 and so on for several
// classes. With several contenders, each name ends with that of its contender.
func newPredictionWriter(out Output, schema *arrow.Schema, players []*contenderRun) (*predictionWriter, error) {
	w := &predictionWriter{out: out}
	var fields []arrow.Field
	for _, p := range players {
		classes := len(p.spec.Label.Classes)
		for k := range max(1, classes) {
			name := "prediction"
			if classes > 0 {
				name += fmt.Sprint("_", k)
			}
			if len(players) > 1 {
				name += "_" + p.name
			}
			fields = append(fields, arrow.Field{Name: name, Type: arrow.PrimitiveTypes.Float64})
			w.columns = append(w.columns, array.NewFloat64Builder(memory.DefaultAllocator))
		}
	}
	return w, out.Begin(schema, fields)
}

// add adds a row of the current chunk, with the answers of all contenders.
func (w *predictionWriter) add(row int, answers []rowLosses) {
	w.rows = append(w.rows, row)
	next := w.columns
	for _, a := range answers {
		if a.classes == nil {
			next[0].Append(a.forecast)
		}
		for k, p := range a.classes {
			next[k].Append(float64(p))
		}
		next = next[max(1, len(a.classes)):]
	}
}

// flush writes the rows that were added from a chunk. w may be nil.
func (w *predictionWriter) flush(chunk arrow.RecordBatch) error {
	if w == nil || len(w.rows) == 0 {
		return nil
	}
	scored, err := rows.TakeByIndex(chunk, w.rows, nil)
	if err != nil {
		return err
	}
	defer scored.Release()
	w.rows = w.rows[:0]
	var added []arrow.Array
	for _, c := range w.columns {
		added = append(added, c.NewArray())
	}
	defer rows.ReleaseAll(added)
	return w.out.Write(scored, added)
}
