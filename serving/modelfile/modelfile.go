// Package modelfile predicts with a file that `tidemill export` wrote. It needs no node, opens no connection and uses no cgo.
//
// Load reads the file, and Model.Predict takes rows with the columns of the topic that the model was trained on. The code of a serving
// replica computes the predictions, so they equal those that the version served. docs/guide/export.md#from-go is an introduction.
package modelfile

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/serving"
)

// Row holds values by column name: numbers, strings, booleans, time.Time, or slices for list columns. nil and NaN are missing values.
// Columns that the model does not use are ignored.
type Row = map[string]any

// Model is a loaded version. It is safe for concurrent use.
type Model struct {
	server *serving.Server
	unload func()
	about  *serving.Description
	spec   *tidemill.Spec
	schema *arrow.Schema
	counts *predict.Model // the version from which Replay counts rows; nil unless the model has incidents
	turns  chan struct{}  // semaphore for running calls, so that callers wait instead of being refused by the server
}

const maxConcurrent = 64

// Load reads an exported model. A damaged file is tidemill.ErrCorrupt; a missing file or one of another kind is tidemill.ErrInvalid.
func Load(ctx context.Context, path string) (*Model, error) {
	f, err := exported.Open(ctx, path)
	if err != nil {
		return nil, err
	}
	return newModel(ctx, f)
}

// Decode loads an exported model from the contents of its file, such as an embedded one. It returns the same errors as
// Load, and does not retain the slice.
func Decode(ctx context.Context, data []byte) (*Model, error) {
	f, err := exported.Decode(ctx, data)
	if err != nil {
		return nil, err
	}
	return newModel(ctx, f)
}

func newModel(ctx context.Context, f *exported.File) (_ *Model, err error) {
	defer f.Close()
	m := &Model{spec: &f.Spec, schema: f.Schema, turns: make(chan struct{}, maxConcurrent)}
	if m.server, m.unload, err = serving.NewStandalone(ctx, serving.Config{Store: f.Store, MaxConcurrent: maxConcurrent}, f.Version.Model, f.Version.Number); err != nil {
		return nil, err
	}
	if m.about, err = m.server.Describe(ctx, f.Version.Model, ""); err != nil {
		m.Close()
		return nil, err
	}
	if task.HasIncidents(m.spec) {
		if m.counts, err = predict.ReadAndLoad(ctx, nil, f.Store, f.Version.Model, f.Version.Number); err != nil {
			m.Close()
			return nil, err
		}
	}
	return m, nil
}

// Close frees the model. Later predictions fail.
func (m *Model) Close() { m.unload() }

// Name returns the name under which the model was exported.
func (m *Model) Name() string { return m.about.Model }

// Version returns the number of the exported version.
func (m *Model) Version() int64 { return m.about.Version }

// Classes returns a classifier's labels in the order of its outputs, or nil for a regression. A binary model has two classes and one
// output, the probability of the second.
func (m *Model) Classes() []string { return slices.Clone(m.about.Classes) }

// Columns returns the names of the columns that the model reads, including its windowed aggregates.
func (m *Model) Columns() []string {
	var names []string
	for _, f := range m.about.Takes() {
		names = append(names, f.Name)
	}
	return names
}

// Predict returns the outputs for each row: one probability, one number, or a probability for each class. A value of the wrong type, or
// a required column that no row has, is tidemill.ErrInvalid. The rows of a model with windows must contain the aggregates; see Replay.
func (m *Model) Predict(ctx context.Context, rows ...Row) ([][]float64, error) {
	columns, err := m.rowsToColumns(rows)
	if err != nil {
		return nil, err
	}
	return m.predict(ctx, columns, len(rows), nil)
}

// Quantiles returns the quantiles of the label at the given levels for each row, for a regression by architecture auto.
// They are NaN if the model was trained on too few rows. The rows are as for Replay.
func (m *Model) Quantiles(ctx context.Context, levels []float64, rows ...Row) ([][]float64, error) {
	names, err := predict.QuantileOutputNames(levels)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, tidemill.Invalid("no quantile is given", "give levels such as 0.1 and 0.9")
	}
	return m.replayThroughWindows(ctx, rows, names)
}

// rowsToColumns converts rows to one slice of values per column, keyed by the model's spelling of the column's name.
func (m *Model) rowsToColumns(rows []Row) (map[string][]any, error) {
	columns := map[string][]any{}
	for i, row := range rows {
		for given, value := range row {
			name := m.about.Column(given)
			if columns[name] == nil {
				columns[name] = make([]any, len(rows))
			}
			if value == nil || isNaN(value) {
				continue
			}
			if columns[name][i] != nil {
				return nil, tidemill.Invalid("row %d has column %q twice", "give it in one spelling", i, name)
			}
			if narrow, ok := value.(float32); ok { // widen first, because a float32's shortest decimal form parses as a different float64
				value = float64(narrow)
			}
			columns[name][i] = value
		}
	}
	return columns, m.checkForecastInputs(rows, columns)
}

// checkForecastInputs refuses a row of a forecast that omits an input which other rows have. Package serving refuses an input
// that all rows omit.
func (m *Model) checkForecastInputs(rows []Row, columns map[string][]any) error {
	if !m.about.Forecast {
		return nil
	}
	for i, row := range rows {
		given := map[string]bool{}
		for name := range row {
			given[m.about.Column(name)] = true
		}
		for _, f := range m.about.Inputs {
			if !given[f.Name] && columns[f.Name] != nil {
				return tidemill.Invalid("row %d omits %q", task.OmittedInputAdvice, i, f.Name)
			}
		}
	}
	return nil
}

func isNaN(value any) bool {
	wide, _ := value.(float64)
	narrow, _ := value.(float32)
	return math.IsNaN(wide) || math.IsNaN(float64(narrow))
}

// predict returns the predictions of each row or, if quantiles is not nil, the values of these named outputs.
func (m *Model) predict(ctx context.Context, columns map[string][]any, rows int, quantiles []string) ([][]float64, error) {
	out := make([][]float64, 0, rows)
	err := m.forEachAnswer(ctx, columns, rows, quantiles, func(a *serving.Answer) (err error) {
		if quantiles != nil {
			out, err = appendQuantiles(out, a)
			return err
		}
		values := make([]float64, len(a.Values))
		for i, x := range a.Values {
			values[i] = a.Offset + float64(x)
		}
		out = slices.AppendSeq(out, slices.Chunk(values, a.Outputs))
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// forEachAnswer requests the predictions and the named outputs of the rows, and calls each with the answer to each request.
func (m *Model) forEachAnswer(ctx context.Context, columns map[string][]any, rows int, named []string, each func(*serving.Answer) error) error {
	select {
	case m.turns <- struct{}{}:
		defer func() { <-m.turns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for from := 0; from < rows; from += m.about.MaxRows {
		a, err := m.predictRowRange(ctx, columns, from, min(rows, from+m.about.MaxRows), named)
		if err != nil && from > 0 {
			return fmt.Errorf("counting from row %d: %w", from, err)
		} else if err != nil {
			return err
		}
		if err := each(a); err != nil {
			return err
		}
	}
	return nil
}

// appendQuantiles appends the quantiles of each row of an answer.
func appendQuantiles(out [][]float64, a *serving.Answer) ([][]float64, error) {
	rows := make([][]float64, a.Rows)
	for _, made := range a.Made {
		values, err := decodeNumbers(&made, a.Rows)
		if err != nil {
			return nil, err
		}
		for i := range rows {
			rows[i] = append(rows[i], values[i])
		}
	}
	return append(out, rows...), nil
}

// decodeNumbers returns the elements of an output of floats, with NaN for each missing one.
func decodeNumbers(made *serving.Made, rows int) ([]float64, error) {
	col, err := tensor.Decode(made.Datatype, made.Raw, made.Nulls, made.Elements(rows))
	if err != nil {
		return nil, err
	}
	defer col.Release()
	values := slices.Repeat([]float64{math.NaN()}, col.Len())
	for i := range values {
		if col.IsNull(i) {
			continue
		}
		switch col := col.(type) {
		case *array.Float64:
			values[i] = col.Value(i)
		case *array.Float32:
			values[i] = float64(col.Value(i))
		}
	}
	return values, nil
}

// predictRowRange predicts the rows [from, to), with the given named outputs.
func (m *Model) predictRowRange(ctx context.Context, columns map[string][]any, from, to int, named []string) (*serving.Answer, error) {
	c := serving.Call{Protocol: "go", Model: m.about.Model, Made: named}
	for _, f := range m.about.Takes() {
		values, ok := columns[f.Name]
		if !ok {
			continue
		}
		in := serving.Input{Name: f.Name, Shape: []int64{int64(to - from)}}
		var err error
		if in.JSON, err = json.Marshal(values[from:to]); err != nil {
			return nil, tidemill.Invalid("column %q: %v", "give finite numbers, strings, booleans or times", f.Name, err)
		}
		if len(f.Shape) > 1 {
			var lists [][]json.RawMessage
			if json.Unmarshal(in.JSON, &lists) != nil {
				return nil, tidemill.Invalid("column %q holds lists", "give a slice or nil in each row", f.Name)
			}
			in.Shape = append(in.Shape, 0)
			for _, l := range lists {
				in.Shape[1] = max(in.Shape[1], int64(len(l)))
			}
		}
		c.Inputs = append(c.Inputs, in)
	}
	return m.server.Call(ctx, &c)
}
