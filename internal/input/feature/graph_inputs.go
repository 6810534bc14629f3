package feature

import (
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/wordpiece"
)

// This file handles the inputs that only a graph has: targets, exact integers, and the pieces of a tokenizer.

// RestSuffix follows the name of a number of a Whole feature, in the name of what a float32 loses of that number.
const RestSuffix = ".rest"

// largestWhole is the magnitude up to which a float32 and its rest hold every integer.
const largestWhole = 1 << 48

// restOf returns the transform that gives what a float32 loses of the results of n. It gives NaN for a number that is not whole or too large.
func restOf(n numberTransform) numberTransform {
	n.isRest = true
	n.steps = append(n.steps[:len(n.steps):len(n.steps)], func(x []float64) {
		for i, v := range x {
			x[i] = v - float64(float32(v))
			if v != math.Trunc(v) || math.Abs(v) > largestWhole {
				x[i] = math.NaN()
			}
		}
	})
	return n
}

// appendInexactRows appends the rows with a value of a Whole feature that the graph could not get exactly.
func (p *Plan) appendInexactRows(bad []BadRow, w *Workspace, rows arrow.RecordBatch) []BadRow {
	for j := range p.dense {
		d := &p.dense[j]
		if !d.isRest || w.index[d.col] < 0 {
			continue
		}
		arr := rows.Column(w.index[d.col])
		x := grow(&w.x, arr.Len())
		if d.loadAndTransform(x, w, arr) != nil {
			continue
		}
		for i, rest := range x {
			if rest != rest {
				reason := fmt.Sprintf("the model computes with it as an integer, and %s is not a whole number up to 2^48", formatValue(arr, i))
				bad = append(bad, BadRow{Row: i, Column: p.columns[d.col].Name, Reason: reason, Cause: tidemill.BadValue})
			}
		}
	}
	return bad
}

// appendRowsWithoutTargets appends the rows in which a target is null.
func (p *Plan) appendRowsWithoutTargets(bad []BadRow, w *Workspace, rows arrow.RecordBatch) []BadRow {
	for col := range p.columns {
		if c := &p.columns[col]; c.target && !c.takesNaN && w.index[col] >= 0 {
			arr := rows.Column(w.index[col])
			bitmap, off := validityBitmap(arr)
			for i := 0; bitmap != nil && i < arr.Len(); i++ {
				if !isNotNull(bitmap, off, i) {
					bad = append(bad, BadRow{Row: i, Column: c.Name, Reason: "it has no target", Cause: tidemill.Unlabelled})
				}
			}
		}
	}
	return bad
}

// LossColumns returns the topic's columns that the label and the targets come from.
func (p *Plan) LossColumns() (columns []Column) {
	for i := range p.columns {
		if c := &p.columns[i]; c.target || i == p.label.col {
			columns = append(columns, p.sourceColumns(c)...)
		}
	}
	return columns
}

// NeedsTokenizer reports whether UseTokenizer must be called before the plan can compute ids.
func (p *Plan) NeedsTokenizer() bool {
	for i := range p.fields {
		if p.fields[i].splitsPieces {
			return true
		}
	}
	return false
}

// UseTokenizer gives the features with multi_hot.wordpiece their tokenizer. It must be called before the plan is shared.
func (p *Plan) UseTokenizer(t *wordpiece.Tokenizer) {
	for i := range p.fields {
		p.fields[i].tokenizer = t
	}
}

// appendPieceIDs appends the raw ids of a text's pieces.
func (m *multiHotEncoder) appendPieceIDs(ids []uint64, text []byte) []uint64 {
	for _, piece := range m.tokenizer.Split(string(text), m.max) {
		ids = append(ids, hashText(m.seed, []byte(piece)))
	}
	return ids
}

// appendNullTextIDs appends the raw ids of a text that is null. For a tokenizer it is an empty text.
func (m *multiHotEncoder) appendNullTextIDs(ids []uint64) []uint64 {
	if m.splitsPieces {
		return m.appendPieceIDs(ids, nil)
	}
	return append(ids, m.null)
}

// CheckLossInputs returns the rows that lack the label or a target, or have unusable ones. It is like Check for the rows of a request.
func (p *Plan) CheckLossInputs(rows arrow.RecordBatch) []BadRow {
	return slices.DeleteFunc(p.Check(rows, true), func(r BadRow) bool { return r.Cause == tidemill.Excluded || r.Cause == tidemill.Earlier })
}
