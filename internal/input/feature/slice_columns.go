package feature

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file reads the columns by which the gate groups rows.

const (
	// maxSliceColumns limits gate.slices, because each decision stores the state of every slice.
	maxSliceColumns = 8
	// maxValueBytes is the length at which the value of a group is cut.
	maxValueBytes = 128
)

// isScalar reports whether a column has one value per row.
func (c columnTypeClass) isScalar() bool {
	return c != classList && c != classVector && c != classOther
}

// checkSlices checks gate.slices.
func (c *specChecker) checkSlices() {
	g := &c.s.Gate
	switch {
	case len(g.Slices) == 0:
		return
	case !task.Label.In(c.s):
		c.addProblem("gate.slices", "leave it out", "gate.slices is only for jobs with a label")
		return
	case g.Mode == tidemill.GateOff || (g.Prove != "" && g.Prove != tidemill.ProveLine):
		c.addProblem("gate.slices", "leave out gate.mode and gate.prove, or gate.slices", "only the default gate has slices")
	case len(g.Slices) > maxSliceColumns:
		c.addProblem("gate.slices", fmt.Sprintf("keep at most %d", maxSliceColumns), "gate.slices lists %d columns", len(g.Slices))
		return
	}
	for i, name := range g.Slices {
		path := fmt.Sprintf("gate.slices[%d]", i)
		c.checkReadsNoLabel(path, name)
		if slices.Contains(g.Slices[:i], name) {
			c.addProblem(path, "remove one", "column %q is listed twice", name)
		} else if class, _ := c.columnTypeClass(path, name); !class.isScalar() {
			c.addProblem(path, "name a column with one value per row, or compute one under columns", "column %q is %s and cannot be sliced", name, class)
		}
	}
}

// ColumnTexts returns the values of a column of batch, or of a computed column, as valid UTF-8. A missing value is "". The texts may
// share the memory of batch.
func (p *Plan) ColumnTexts(batch arrow.RecordBatch, name string) ([]string, error) {
	texts := make([]string, batch.NumRows())
	var column arrow.Array
	_, isComputed := p.computed.Reads(name)
	if isComputed {
		var err error
		if column, err = p.Compute(batch, name); err != nil {
			return nil, err
		}
		defer column.Release()
	} else if at := findColumn(batch.Schema(), name, 0); at >= 0 {
		column = batch.Column(at)
	} else {
		return texts, nil
	}
	for i := range texts {
		text := rows.ValueText(column, i)
		if isComputed {
			text = strings.Clone(text)
		}
		texts[i] = strings.ToValidUTF8(text[:min(len(text), maxValueBytes)], "\uFFFD")
	}
	return texts, nil
}
