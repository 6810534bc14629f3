package auto

import "github.com/tidemill/tidemill/internal/compute/engine"

// In a job with a label delay, the labels of the most recent rows are never available at prediction time. If training
// read them from the tables, every base learner would come to rely on an input that is missing in serving. For example,
// during a burst of fraud, the card's label average reveals the next label.
//
// Such a job therefore has an embargo. Its table rows are engine.EpochSumUpdateRule, and both training and serving read them as they
// were when the current epoch began (label_delay_epochs.go). The job has no fast weights, and the served ensemble makes its
// progressive predictions.
//
// A version answers rows that come at least one delay after its own. If the job has lagged averages, training therefore also leaves
// out the previous epoch, and a version reads all labels. Both then see labels that are at least one delay old.
//
// # Late labels in auto
//
// Lagged averages. A version's labels are at least one delay old when it answers, but training would see labels that are between zero and
// one delay old, and trust an id too much. A classifier whose delay is a duration therefore keeps a third set of sums. Training leaves out
// the previous epoch too, and a version reads all labels of values. On card payments with both ids beside the terminal's earlier labels,
// that lowered a client's log loss from 0.031 to 0.022.
//
// A version reads pairs as training does. Their rows are sparse, so it would otherwise find many more of them, which made some versions
// worse than the baseline. Regressions have no lagged averages: on hotel prices at a delay of 30 days they raised the RMSE by a fifth.
//
// Passing columns. The month does not change in a job's first weeks, and in the next month all its pairs are empty at once. On one stream
// the model then predicted five times the true rate. A job with a label delay therefore makes no pairs with a column that has changed at
// most once in the kept rows (passing_columns.go). Pairs with a week that has changed often stay, because they absorb effects that do not
// last.
//
// Warm starts. A job that gains a delay needs a few thousand rows to stop relying on the leak.
//
// Rejected:
//   - Versions of a regression that read all labels while training reads the older sums. Weights and rows then count one change twice.
//   - The least time of all partitions. One idle partition would hold the epoch open.
//
// Limits. Without lagged averages, labels are held back for half an epoch on average, in addition to their real delay. That hurts on
// seasonal data. A burst that spans the end of an epoch still leaks its first labels, so the delay should be several times as long as a
// burst.

// paramsWithoutNewestLabels returns params with table rows that exclude the labels which training, or else a version, must not see. The
// result is valid until the next call. If the job has no label delay, it is params itself.
func (s *stepper) paramsWithoutNewestLabels(params *engine.Params, training bool) *engine.Params {
	if !s.plan.hasLabelDelay() {
		return params
	}
	stamp := engine.EpochStamp(s.view.epoch)
	s.settled.Dense, s.settled.Rows = params.Dense, resizeSlice(s.settled.Rows, len(params.Rows))
	for t, from := range params.Rows {
		dim := s.plan.tableRowLen(t)
		whole := s.plan.storedRowLen(t)
		rows := resizeSlice(s.settled.Rows[t], len(from)/whole*dim)
		for at := 0; len(from) > 0; from = from[whole:] {
			sums := from[:dim]
			switch {
			case !s.plan.lagged:
				sums = engine.SumsBeforeEpoch(from[:whole], dim, stamp)
			case training || t == pairs: // the rows of pairs are sparse, so a version would find many more of them than training did
				sums = engine.SumsBeforePreviousEpoch(from[:whole], dim, stamp)
			}
			for _, x := range sums { // rows are too short for copy to pay
				rows[at] = x
				at++
			}
		}
		s.settled.Rows[t] = rows
	}
	return &s.settled
}

// stepWithLabelDelay scores a batch and computes the updates for class k in a job with a label delay. It replaces stepRowByRow
// and scoreWords there. The argument dated holds the parameters as pulled, and settled holds them without the labels of
// the current epoch.
func (s *stepper) stepWithLabelDelay(k int, in *engine.Inputs, look []engine.Lookup, dated, settled *engine.Params) {
	p, h := s.plan, &s.view.heads[k]
	if len(p.texts) > 0 {
		// Gradient steps computed from the word weights at the start of the epoch would add up over the epoch and
		// overshoot. So the steps use the current weights, and only the ensemble's score uses those from the epoch's
		// start.
		s.scoreWords(k, in, look, dated.Rows[words], p.storedRowLen(words), true)
		s.scoreWords(k, in, look, settled.Rows[words], p.tableRowLen(words), false)
	}
	s.scoreServedEnsemble(k, in)
	if p.forecasts > 0 {
		s.scoreWithEpochStartWeights(in.N)
	}
	update := s.startClassUpdate(k, in.N)
	dim, grads, index := p.tableRowLen(values), s.res.RowGrads[values], look[values].Index
	for i := range in.N {
		for part, a := range s.scores[i][:p.parts] {
			update.scores[i*p.parts+part] = float32(a)
		}
		if s.delta.unset {
			continue
		}
		w, y := s.weights[i], p.trainingTarget(in.Labels[i], k)-h.off
		for _, u := range index[in.Offsets[i*in.Fields]:in.Offsets[i*in.Fields+p.columns]] {
			row := grads[int(u)*dim+k*countDim:]
			row[0] += float32(w)
			row[1] += float32(w * y)
		}
	}
}

// toEpochSumGradients converts the gradients of plain rows to the layout of engine.EpochSumUpdateRule rows.
func (s *stepper) toEpochSumGradients() {
	stamp := engine.EpochStamp(s.view.epoch)
	for t, grads := range s.res.RowGrads {
		dim := s.plan.tableRowLen(t)
		n, whole := len(grads)/dim, s.plan.storedRowLen(t)
		s.plainGrads = append(s.plainGrads[:0], grads...)
		grads = resizeSlice(grads, n*whole)
		clear(grads)
		for u := range n {
			for k, x := range s.plainGrads[u*dim : (u+1)*dim] {
				grads[u*whole+k] = x
			}
			grads[(u+1)*whole-1] = stamp
		}
		s.res.RowGrads[t] = grads
	}
}

// addOrRemoveLabelDelay converts the state to plan p, which adds a label delay to the current plan or removes it.
func (l *learnedState) addOrRemoveLabelDelay(p *paramLayout) {
	l.wakeEverything()
	l.plan, l.epoch, l.epochs = p, 0, labelDelayEpochProgress{began: l.rows}
	l.schedule = newTreeSchedule(p)
	l.postponeTrees()
	if !p.hasLabelDelay() {
		return
	}
	// The solvers have learned to rely on labels that they no longer get. Raising their variances to those of a young
	// job lets them unlearn that within a few thousand rows.
	by := float64(l.rows) / youngRows
	for k := range l.classes {
		c := &l.classes[k]
		c.slow.inflateVariance(by, 2/float64(p.inputs))
		c.pairs.inflateVariance(by, 0.1)
		c.served.inflateVariance(max(by, 100), mixVariance)
	}
}

// ConvertRow implements engine.StatefulModel. All labels of the old row are visible in the new one. Fast weights are dropped, or begin at 0.
func (m *Model) ConvertRow(table int, dst, src []float32) {
	p := m.plan
	clear(dst)
	if table != values {
		copy(dst, src[:p.tableRowLen(table)])
		return
	}
	from := countDim
	if len(src) == valueDim*p.classes { // the old job had no label delay
		from = valueDim
	}
	for k := range p.classes {
		copy(dst[k*p.valueEntriesPerClass():], src[k*from:k*from+countDim])
	}
}
