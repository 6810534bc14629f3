package feature

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// RawNumbers holds the values of numeric features before they are standardized to mean 0 and variance 1. The zero value has no rows.
//
// These values do not depend on the learned means and variances, so a worker can compute them ahead of training, for many batches at once.
// The worker then need not build Arrow arrays for each batch, nor read a batch's rows a second time to compute their means and variances.
type RawNumbers struct {
	rowCount int
	columns  []rawColumn // one for each standardized feature, in the order of Plan.standardized
}

// rawColumn holds the values of one numeric feature before standardization. It omits the nulls for which no value is imputed.
type rawColumn struct {
	values     []float64
	rowIndexes []int32 // row of each value, in ascending order; empty if no row is omitted
}

// listRows fills c.rowIndexes, even if no row is omitted.
func (c *rawColumn) listRows() {
	if len(c.rowIndexes) < len(c.values) {
		fillWithIndexes(grow(&c.rowIndexes, len(c.values)))
	}
}

// load reads the numeric feature d from rows into c, and applies all of its transforms except standardization. computeAndLocateColumns must
// already have prepared w for these rows.
func (c *rawColumn) load(w *Workspace, rows arrow.RecordBatch, d *numberTransform) error {
	arr, err := w.columnArray(rows, d.col)
	if err != nil {
		return err
	}
	values := grow(&c.values, arr.Len())
	c.rowIndexes = c.rowIndexes[:0]
	if err := d.loadAndTransform(values, w, arr); err != nil {
		return columnError(w.plan.columns[d.col].Name, err)
	}
	bitmap, off := validityBitmap(arr)
	if bitmap == nil || d.imputes {
		return nil
	}
	// Remove the nulls in place; n counts the values kept. To avoid a mispredicted branch, every value is copied, but n advances only after
	// one that is not null.
	n, at := 0, grow(&c.rowIndexes, len(values))
	for i, v := range values {
		values[n], at[n] = v, int32(i)
		n += validityBit(bitmap, uint(off+i))
	}
	c.values, c.rowIndexes = values[:n], at[:n]
	return nil
}

// validityBit returns bit i of a validity bitmap: 0 for a null, otherwise 1.
func validityBit(bitmap []byte, i uint) int { return int(bitmap[i/8]>>(i%8)) & 1 }

// Reset removes all rows from r, and keeps its buffers.
func (r *RawNumbers) Reset() {
	r.rowCount = 0
	for k := range r.columns {
		c := &r.columns[k]
		c.values, c.rowIndexes = c.values[:0], c.rowIndexes[:0]
	}
}

// Append appends the rows [lo, hi) of src to r. Both must belong to the same plan.
func (r *RawNumbers) Append(src *RawNumbers, lo, hi int) {
	for k := range grow(&r.columns, len(src.columns)) {
		to, from := &r.columns[k], &src.columns[k]
		first, end, hasAllRows := lo, hi, len(from.values) == src.rowCount
		if !hasAllRows {
			first, _ = slices.BinarySearch(from.rowIndexes, int32(lo))
			end, _ = slices.BinarySearch(from.rowIndexes, int32(hi))
		}
		if end-first < hi-lo || len(to.values) < r.rowCount {
			to.listRows()
			start, shift := len(to.rowIndexes), int32(r.rowCount-lo)
			to.rowIndexes = slices.Grow(to.rowIndexes, end-first)[:start+end-first]
			for i := first; i < end; i++ {
				row := int32(i)
				if !hasAllRows {
					row = from.rowIndexes[i]
				}
				to.rowIndexes[start+i-first] = row + shift
			}
		}
		to.values = append(to.values, from.values[first:end]...)
	}
	r.rowCount += hi - lo
}

// OnlyStandardizes reports whether the means and variances of dense features are the only statistics that the plan learns. For example, it
// is false for a plan that learns a vocabulary.
func (p *Plan) OnlyStandardizes() bool { return p.Transforms() && p.SparseFrozen(nil) }

// NumericBeforeStandardizing fills in.Dense with the dense features of rows, without needing the learned means and variances. It leaves the
// features that are to be standardized at 0, and stores their values in raw for Standardize. Plan.OnlyStandardizes must be true.
func (p *Plan) NumericBeforeStandardizing(w *Workspace, in *engine.Inputs, raw *RawNumbers, rows arrow.RecordBatch) error {
	rows, err := w.computeAndLocateColumns(p, rows)
	if err != nil {
		return err
	}
	in.N, in.Width = int(rows.NumRows()), len(p.dense)
	clear(grow(&in.Dense, in.N*in.Width))
	raw.rowCount = in.N
	grow(&raw.columns, len(p.standardized))
	for j := range p.dense {
		if d := &p.dense[j]; d.moments >= 0 {
			err = raw.columns[d.moments].load(w, rows, d)
		} else {
			err = p.fillDenseColumn(w, in, rows, nil, j)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Standardize scales the values in raw by the means and variances in st, and writes them to in.Dense. Both in and raw must come from
// NumericBeforeStandardizing, and hold the same rows.
func (p *Plan) Standardize(w *Workspace, in *engine.Inputs, raw *RawNumbers, st *State) error {
	if err := w.noteFrozenTransforms(p, st); err != nil {
		return err
	}
	for j := range p.dense {
		if k := p.dense[j].moments; k >= 0 {
			raw.columns[k].writeStandardized(in.Dense, j, in.Width, st.scaler(k))
		}
	}
	return nil
}

// writeStandardized writes the values of c to column j of the row-major matrix dst, which has width columns.
func (c *rawColumn) writeStandardized(dst []float32, j, width int, s scaler) {
	s.limit = min(s.limit, math.MaxFloat32)
	if len(c.rowIndexes) == 0 {
		for _, v := range c.values {
			dst[j] = float32(s.standardize(v))
			j += width
		}
		return
	}
	rows := c.rowIndexes[:len(c.values)]
	for i, v := range c.values {
		dst[int(rows[i])*width+j] = float32(s.standardize(v))
	}
}

// AppendDeltaOfRaw encodes a batch's update to the learned feature statistics, such as means and variances, and appends it to dst. It takes
// the unstandardized values from raw. Standardize must have been called for the batch with the same workspace.
func (p *Plan) AppendDeltaOfRaw(dst []byte, w *Workspace, raw *RawNumbers, in *engine.Inputs) ([]byte, error) {
	start := len(dst)
	dst = p.beginDelta(dst, w, in)
	for k := range raw.columns {
		var err error
		if dst, err = p.appendBatchMoments(dst, w, &raw.columns[k], k); err != nil {
			return dst[:start], err
		}
	}
	return dst, nil
}
