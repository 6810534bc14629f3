package feature

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// LabelReader reads the labels and weights of rows without a compiled model, for example from a file.
type LabelReader struct {
	plan   *Plan
	column string
}

// NewLabelReader returns a LabelReader for rows with the given schema. The schema must have the label column, or the columns from
// which the label is computed.
func NewLabelReader(s *tidemill.Spec, schema *arrow.Schema) (*LabelReader, error) {
	p := &Plan{weight: -1, time: -1, topic: schema, computed: expr.CompileSkippingInvalid(s, schema)}
	schema = p.computed.Schema(schema)
	at := findColumn(schema, s.Label.Column, 0)
	if at < 0 {
		return nil, tidemill.Invalid("the rows have no column %q, which the model predicts", "evaluate on rows that have it", s.Label.Column)
	}
	p.label = compileLabel(&s.Label, schema.Field(at).Type, "label")
	p.label.col = p.findOrAddColumn(schema, s.Label.Column)
	if s.Weight != "" && findColumn(schema, s.Weight, 0) >= 0 {
		p.weight = p.findOrAddColumn(schema, s.Weight)
	}
	return &LabelReader{p, s.Label.Column}, nil
}

// Read returns the label and weight of each row. A missing or unknown label is NaN. weights is nil if there is no
// weight column.
func (t *LabelReader) Read(rows arrow.RecordBatch) (labels, weights []float64, err error) {
	p := t.plan
	w := p.borrowWorkspace()
	defer p.pool.Put(w)
	if rows, err = w.maker.View(rows); err != nil {
		return nil, nil, err
	}
	arr, err := p.columnArray(rows, p.label.col)
	if err != nil {
		return nil, nil, err
	}
	labels = make([]float64, rows.NumRows())
	read := make([]float32, len(labels))
	if err := p.label.read(read, w, arr); err != nil {
		return nil, nil, columnError(t.column, err)
	}
	if p.label.kind == tidemill.Regression { // keep the full precision, although a model learns labels as float32
		copy(labels, w.x)
	} else {
		toFloats(labels, read)
	}
	for i, v := range read {
		if v != v {
			labels[i] = math.NaN()
		}
	}
	if p.weight < 0 {
		return labels, nil, nil
	}
	if arr, err = p.columnArray(rows, p.weight); err != nil {
		return nil, nil, err
	}
	weights = make([]float64, len(labels))
	if err := loadNumbers(weights, arr, &w.millis); err != nil {
		return nil, nil, columnError(p.columns[p.weight].Name, err)
	}
	fillNulls(weights, arr, 1)
	for i, v := range weights {
		if !(v >= 0 && v <= math.MaxFloat32) {
			return nil, nil, tidemill.Invalid("row %d has weight %v in column %q", "weights are 0 or more", i, v, p.columns[p.weight].Name)
		}
	}
	return labels, weights, nil
}
