package auto

import "github.com/tidemill/tidemill/internal/engine"

// A client of a job with a label delay never has the labels of the last rows. If training read them from the tables, every part would learn
// to rely on an input that is missing in service: in a burst of fraud, the card's label average gives the next label away. So such a job
// has an embargo. Its table rows are engine.Dated, and batches and versions alike read them as they were when the current epoch began
// (epochs.go). It has no fast weights, and its progressive predictions are those of the served mix.

// settle returns params with plain table rows, which leave out the labels of the current epoch. The result is valid until the next call.
// Without an embargo it is params.
func (s *stepper) settle(params *engine.Params) *engine.Params {
	if !s.plan.embargo() {
		return params
	}
	stamp := engine.Stamp(s.view.epoch)
	s.settled.Dense, s.settled.Rows = params.Dense, grow(s.settled.Rows, len(params.Rows))
	for t, from := range params.Rows {
		rows, whole := s.settled.Rows[t][:0], engine.DatedDim(s.plan.dim(t))
		for ; len(from) > 0; from = from[whole:] {
			rows = append(rows, engine.Settled(from[:whole], stamp)...)
		}
		s.settled.Rows[t] = rows
	}
	return &s.settled
}

// withEmbargo is inOrder and read for a job with an embargo. dated are the parameters as pulled, and settled the result of settle.
func (s *stepper) withEmbargo(k int, in *engine.Inputs, look []engine.Lookup, dated, settled *engine.Params) {
	p, h := s.plan, &s.view.heads[k]
	if len(p.texts) > 0 {
		// Steps on the settled weights of words would add up over an epoch and overshoot. So the current weights take the steps, and
		// only the score for the mix comes from the settled ones.
		s.read(k, in, look, dated.Rows[words], engine.DatedDim(p.dim(words)), true)
		s.read(k, in, look, settled.Rows[words], p.dim(words), false)
	}
	s.mixServed(k, in)
	said := s.tellHead(k, in.N)
	dim, grads, index := p.dim(values), s.res.RowGrads[values], look[values].Index
	for i := range in.N {
		for part, a := range s.scores[i][:p.parts] {
			said.scores[i*p.parts+part] = float32(a)
		}
		if s.delta.unset {
			continue
		}
		w, y := s.weights[i], p.target(in.Labels[i], k)-h.off
		for _, u := range index[in.Offsets[i*in.Fields]:in.Offsets[i*in.Fields+p.columns]] {
			row := grads[int(u)*dim+k*countDim:]
			row[0] += float32(w)
			row[1] += float32(w * y)
		}
	}
}

// date turns the gradients of plain rows into those of dated rows.
func (s *stepper) date() {
	stamp := engine.Stamp(s.view.epoch)
	for t, grads := range s.res.RowGrads {
		dim := s.plan.dim(t)
		n, whole := len(grads)/dim, engine.DatedDim(dim)
		s.plainGrads = append(s.plainGrads[:0], grads...)
		grads = grow(grads, n*whole)
		clear(grads)
		for u := range n {
			copy(grads[u*whole:], s.plainGrads[u*dim:(u+1)*dim])
			grads[(u+1)*whole-1] = stamp
		}
		s.res.RowGrads[t] = grads
	}
}

// switchEmbargo turns the state into that of plan p, which has an embargo where the state's has none, or none where it has.
func (l *learned) switchEmbargo(p *plan) {
	l.plan, l.epoch, l.epochs = p, 0, epochs{began: l.rows}
	l.seasons = newSeasons(p)
	l.wait()
	if !p.embargo() {
		return
	}
	// The solvers have learned to rely on labels that they no longer get. With the variances of a young job they unlearn that in a few
	// thousand rows.
	by := float64(l.rows) / youngRows
	for k := range l.classes {
		c := &l.classes[k]
		c.slow.doubt(by, 2/float64(p.inputs))
		c.pairs.doubt(by, 0.1)
		c.served.doubt(max(by, 100), mixVariance)
	}
}

// ConvertRow implements engine.Learner. All labels of the old row are visible in the new one. Fast weights are dropped, or begin at 0.
func (m *Model) ConvertRow(table int, dst, src []float32) {
	p := m.plan
	clear(dst)
	if table != values {
		copy(dst, src[:p.dim(table)])
		return
	}
	from := countDim
	if p.embargo() {
		from = valueDim
	}
	for k := range p.classes {
		copy(dst[k*p.valueDim():], src[k*from:k*from+countDim])
	}
}
