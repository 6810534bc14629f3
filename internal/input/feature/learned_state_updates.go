package feature

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// AppendDelta appends to dst the contribution of rows to the learned state: the moments of standardized columns, and
// sample values for the bucket edges and vocabularies that are still being learned. It omits the samples for those that
// were already frozen when workspace w was last used with Sparse or Numeric, because freezing is permanent. If the plan
// learns nothing, it appends nothing. The rows must have passed Check.
func (p *Plan) AppendDelta(dst []byte, w *Workspace, rows arrow.RecordBatch) ([]byte, error) {
	if p.starts {
		if err := p.Labels(&w.labelled, rows); err != nil {
			return dst, err
		}
	}
	return p.AppendDeltaOf(dst, w, rows, &w.labelled)
}

// AppendDeltaOf appends a batch's contribution to the learned state, as AppendDelta does, but reuses the labels and
// weights that Plan.Labels has written to the given Inputs. rows may be nil if no transform learns (see
// Plan.Transforms).
func (p *Plan) AppendDeltaOf(dst []byte, w *Workspace, rows arrow.RecordBatch, in *engine.Inputs) ([]byte, error) {
	if !p.Learns() {
		return dst, nil
	}
	start := len(dst)
	dst = p.beginDelta(dst, w, in)
	if !p.Transforms() {
		return dst, nil
	}
	rows, err := w.computeAndLocateColumns(p, rows)
	if err != nil {
		return dst[:start], err
	}
	n := int(rows.NumRows())
	for i := range p.standardized {
		if err := w.raw.load(w, rows, &p.standardized[i]); err != nil {
			return dst[:start], err
		}
		if dst, err = p.appendBatchMoments(dst, w, &w.raw, i); err != nil {
			return dst[:start], err
		}
	}
	for i := range p.quantiles {
		var err error
		if dst, err = p.appendQuantileSamples(dst, w, rows, i, n); err != nil {
			return dst[:start], err
		}
	}
	for i := range p.vocabs {
		var err error
		if dst, err = p.appendVocabIDs(dst, w, rows, i, n); err != nil {
			return dst[:start], err
		}
	}
	return dst, nil
}

// beginDelta appends the header and the label statistics of a batch's delta, and sets w.weights for the rest.
func (p *Plan) beginDelta(dst []byte, w *Workspace, in *engine.Inputs) []byte {
	w.weights = nil
	if p.weighs {
		w.weights = in.Weights
	}
	dst = p.appendStateHeader(dst, formDelta)
	if p.starts {
		dst = p.appendBatchLabelStats(dst, w, in)
	}
	return dst
}

// appendBatchMoments appends the moments of c, which holds a batch's values of standardized number k.
func (p *Plan) appendBatchMoments(dst []byte, w *Workspace, c *rawColumn, k int) ([]byte, error) {
	x := c.values
	if p.starts && len(w.moments) > 0 {
		x = w.moments[k].clipOutliers(&w.x, x)
	}
	w.kept = w.kept[:0]
	if len(w.weights) > 0 {
		c.listRows()
		for _, row := range c.rowIndexes {
			w.kept = append(w.kept, w.weights[row])
		}
	}
	m := momentsOf(x, w.kept)
	if !m.isPlausible() {
		return dst, tidemill.Invalid("column %q holds a value that is not finite or too large", "drop the rows that Check reports first", p.columns[p.standardized[k].col].Name)
	}
	return p.encodeMoments(dst, &m), nil
}

// Merge adds a batch's delta to s. The caller merges deltas in partition order, because the same deltas in the same
// order give the same bits. If the data is not a delta of s's plan, Merge returns tidemill.ErrCorrupt and leaves s
// unchanged. An empty delta adds nothing.
func (s *State) Merge(delta []byte) error {
	if len(delta) == 0 {
		return nil
	}
	if s.partial {
		return tidemill.Invalid("a transform state without samples cannot learn", "merge into the state of the home shard")
	}
	if err := s.readStateDelta(delta, false); err != nil {
		return err
	}
	return s.readStateDelta(delta, true)
}

// readStateDelta checks a delta and, if apply is set, merges it.
func (s *State) readStateDelta(delta []byte, apply bool) error {
	r := stateDecoder{b: delta}
	s.plan.readStateHeader(&r, formDelta)
	if s.plan.starts {
		l := r.labelStats(s.batch)
		if apply {
			s.labels.merge(&l)
		}
	}
	for i := range s.moments {
		m := r.moments(s.plan.starts)
		if s.moments[i].n > maxRows-m.n {
			return corruptStateError("more rows than can be counted")
		}
		if apply {
			s.moments[i].merge(m)
			if s.plan.starts {
				s.moments[i].capRowCount(momentRows)
			}
		}
	}
	for i := range s.quantiles {
		q, p := &s.quantiles[i], &s.plan.quantiles[i]
		n := r.readItemCount(8, p.rows)
		for range n {
			v, w := r.float(), 0.0
			if s.plan.weighs {
				w = r.positiveFloat()
			}
			if apply && !q.frozen {
				if s.plan.weighs {
					q.weights = append(q.weights, w)
				}
				if q.samples = append(q.samples, v); len(q.samples) == p.rows {
					s.freezeQuantiles(i)
				}
			}
		}
	}
	for i := range s.vocabs {
		v, p := &s.vocabs[i], &s.plan.vocabs[i]
		n := r.readItemCount(9, p.rows)
		for range n {
			w := 1.0
			if s.plan.weighs {
				w = r.positiveFloat()
			}
			k := r.readItemCount(8, s.plan.maxVocabValuesPerRow(i))
			if r.err == nil && k == 0 {
				return corruptStateError("a row without values")
			}
			learn := apply && !v.frozen
			if learn && v.counts == nil {
				v.counts = make(map[uint64]float64)
			}
			for range k {
				id := r.u64()
				if learn {
					v.counts[id] += w
				}
			}
			if learn {
				if v.rows++; v.rows == p.rows {
					s.freezeVocab(i)
				}
			}
		}
	}
	return r.checkFullyRead()
}

// maxVocabValuesPerRow returns the maximum number of values in one row for vocabulary i.
func (p *Plan) maxVocabValuesPerRow(i int) int {
	if f := &p.fields[p.vocabs[i].field]; f.role == roleMulti {
		return f.max
	}
	return 1
}
