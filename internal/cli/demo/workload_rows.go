package demo

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
)

// Stream holds rows to replay, and the job that trains on them.
type Stream struct {
	Schema *arrow.Schema
	Job    *spec.Document
	Rows   int
	// Each calls f with all rows in order, at most n at a time. f keeps none of them.
	Each func(n int, f func(arrow.RecordBatch) error) error
	// Labels returns the label of each row: 0 or 1, a number, or the index of a class. It is NaN for a row without a
	// label.
	Labels func(rows arrow.RecordBatch) ([]float64, error)
}

// openStream returns the workload's rows and job, and a function that releases them.
func (w Workload) openStream() (*Stream, func(), error) {
	rows, doc, err := w.loadRowsAndSpec()
	if err != nil {
		return nil, nil, err
	}
	m, err := model.Compile(doc.Spec, rows.Schema())
	if err != nil {
		rows.Close()
		return nil, nil, err
	}
	return &Stream{
		Schema: rows.Schema(), Job: doc, Rows: w.Rows,
		Each: func(n int, f func(arrow.RecordBatch) error) error { return forEachChunk(rows, n, f) },
		Labels: func(rec arrow.RecordBatch) ([]float64, error) {
			var in engine.Inputs
			if err := m.Plan.Labels(&in, rec); err != nil {
				return nil, err
			}
			labels := make([]float64, len(in.Labels))
			for i, y := range in.Labels {
				labels[i] = float64(y)
			}
			return labels, nil
		},
	}, func() { rows.Close() }, nil
}

// requestColumns returns the columns of the stream that a model reads, and that a request therefore contains.
func requestColumns(m *model.Model, schema *arrow.Schema) []string {
	var names []string
	seen := map[string]bool{}
	add := func(name string) {
		if schema.HasField(name) && !seen[name] {
			names, seen[name] = append(names, name), true
		}
	}
	for _, c := range m.Plan.Columns() {
		add(c.Name)
	}
	if m.Memory != nil {
		for _, f := range append(m.Memory.Needs(), m.Memory.TimeFields()...) {
			add(f.Name)
		}
	}
	return names
}
