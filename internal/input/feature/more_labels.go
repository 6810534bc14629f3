package feature

import (
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// compileMoreLabels adds an encoder for each additional label of a model with several outputs.
func (p *Plan) compileMoreLabels(s *tidemill.Spec, schema *arrow.Schema) {
	for i := range s.MoreLabels {
		label := s.MoreLabels[i].Label()
		col := p.findOrAddColumn(schema, label.Column)
		l := compileLabel(&label, p.columns[col].Type, fmt.Sprintf("more_labels[%d]", i))
		l.col = col
		p.more = append(p.more, l)
	}
}

// MoreLabels returns the additional labels of a model with several outputs, as a row-major matrix with one column for each element of
// Spec.MoreLabels. It reuses the memory of dst. A label is NaN if it is missing or unusable, or if the rows lack its column.
func (p *Plan) MoreLabels(dst []float32, rows arrow.RecordBatch) ([]float32, error) {
	if len(p.more) == 0 {
		return dst[:0], nil
	}
	w := p.borrowWorkspace()
	defer p.pool.Put(w)
	rows, err := w.maker.View(rows)
	if err != nil {
		return dst, err
	}
	n := int(rows.NumRows())
	grow(&dst, n*len(p.more))
	for k := range p.more {
		labels, _, err := p.readMoreLabel(w, rows, k)
		if err != nil {
			return dst, err
		}
		for i, y := range labels {
			dst[i*len(p.more)+k] = y
		}
	}
	return dst, nil
}

// readMoreLabel reads the k-th additional label of a model with several outputs. It returns the label's value in each row, in a buffer of
// w, and the column that it came from. If the rows lack that column, it returns NaNs and a nil column.
func (p *Plan) readMoreLabel(w *Workspace, rows arrow.RecordBatch, k int) ([]float32, arrow.Array, error) {
	l := &p.more[k]
	labels, column := grow(&w.labels, int(rows.NumRows())), &p.columns[l.col]
	at := findColumn(rows.Schema(), column.Name, column.hint)
	if at < 0 {
		for i := range labels {
			labels[i] = float32(math.NaN())
		}
		return labels, nil, nil
	}
	if err := l.read(labels, w, rows.Column(at)); err != nil {
		return nil, nil, columnError(column.Name, err)
	}
	return labels, rows.Column(at), nil
}

// checkMoreLabels validates the additional labels of a model with several outputs. It appends a BadRow to bad for each invalid label. The
// second result tells for each row whether the row has at least one valid additional label. That result is nil if the job has only one
// label.
func (p *Plan) checkMoreLabels(bad []BadRow, w *Workspace, rows arrow.RecordBatch) ([]BadRow, []bool) {
	if len(p.more) == 0 {
		return bad, nil
	}
	labelled := make([]bool, rows.NumRows())
	for k := range p.more {
		labels, arr, err := p.readMoreLabel(w, rows, k)
		if err != nil || arr == nil {
			continue
		}
		l := &p.more[k]
		for i, y := range labels {
			switch {
			case y == y:
				labelled[i] = true
			case !l.isMissing(arr, i):
				bad = append(bad, BadRow{Row: i, Column: p.columns[l.col].Name, Reason: l.whyUnusable(w, arr, i), Cause: tidemill.BadLabel})
			}
		}
	}
	return bad, labelled
}

// checkMoreLabels validates the list more_labels of a job file.
func (c *specChecker) checkMoreLabels() {
	switch {
	case len(c.s.MoreLabels) == 0:
		return
	case c.s.Architecture.Kind != tidemill.Graph:
		c.addProblem("more_labels", "leave it out, or train a Keras or PyTorch model with several outputs", "only a graph can have several labels")
		return
	}
	var names []string
	for i := range c.s.MoreLabels {
		l, path := &c.s.MoreLabels[i], fmt.Sprintf("more_labels[%d]", i)
		switch {
		case l.Name == "":
			c.addProblem(path, "add name: with the name of the model's output", "the label has no name")
		case slices.Contains(names, l.Name):
			c.addProblem(path+".name", "keep one of them", "output %q has two labels", l.Name)
		case l.Type != "": // validate the label only if its type is given; an omitted type is inferred later from the model
			c.checkLabel(path, new(l.Label()))
		}
		names = append(names, l.Name)
	}
}
