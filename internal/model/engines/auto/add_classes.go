package auto

import "github.com/tidemill/tidemill/internal/compute/engine"

// This file adds classes to a trained model. Each class has its own learner, so the existing classes are unchanged.

// absentRows is the number of negative rows that a new class is assumed to have seen. Its probability thus starts low
// instead of at one half, but adapts quickly to new rows.
const absentRows = 32

// withClassCount returns the plan of the same job with another number of classes.
func (p *paramLayout) withClassCount(n int) *paramLayout {
	other := *p
	other.classes = n
	return &other
}

// Places implements engine.ClassAdder.
func (m *Model) Places(table, was int) []int {
	old, now := m.plan.withClassCount(was).tableRowLen(table), m.plan.tableRowLen(table)
	var places []int
	for i := range old {
		places = append(places, i)
	}
	if !m.plan.hasLabelDelay() {
		return places
	}
	copies := engine.EpochSumUpdateRule{Lagged: m.plan.lagged}.Copies()
	for older := 1; older < copies; older++ { // the older sums are followed by the stamp
		for i := range old {
			places = append(places, older*now+i)
		}
	}
	return append(places, copies*now)
}

// AddClasses implements engine.ClassAdder.
func (m *Model) AddClasses(state, recent []byte, was int) (engine.StateWithTrainingData, error) {
	p := m.plan
	l, err := decodeLearnedState(p.withClassCount(was), state)
	if err == nil && len(recent) > 0 {
		err = l.LoadRecent(recent)
	}
	if err != nil {
		return nil, err
	}
	l.wakeEverything()
	fresh := newLearnedState(p)
	l.plan, l.heads, l.classes = p, append(l.heads, fresh.heads[was:]...), append(l.classes, fresh.classes[was:]...)
	for k := was; k < p.classes; k++ {
		l.classes[k].weight = absentRows
		l.updateClassWeights(k)
		l.classes[k].slow.w[0] = l.heads[k].odds
	}
	each := l.perRowUntil
	l.requestPerRowUpdates(20 * int64(p.inputs)) // update the solvers row by row, as at the start of a job
	l.perRowUntil = max(l.perRowUntil, each)
	if l.grown.forests != nil {
		l.grown.set(p, append(l.grown.forests, make([]forest, p.classes-was)...))
	}
	s := &l.schedule
	s.correlations, s.recentRowBuffer = append(s.correlations, fresh.schedule.correlations[was:]...), s.recentRowBuffer.copyWithMoreClasses(p)
	if s.seen-s.begun > int64(s.activationDelayRows()) { // With more classes the buffer keeps fewer rows, so the pending build of trees must start over.
		s.begun = 0
	}
	return l, nil
}

// copyWithMoreClasses returns the newest rows in the layout of a plan with more classes. The label averages of the new classes are
// 0, like those of an unseen value.
func (r *recentRowBuffer) copyWithMoreClasses(p *paramLayout) recentRowBuffer {
	out, groups := newRecentRowBuffer(p), len(p.treeGroups)
	out.seen = r.seen
	out.reserve(r.seen)
	was, now := r.plan.classes*groups, p.classes*groups
	for i := max(0, r.seen-int64(out.capacity)); i < r.seen; i++ {
		from, to := int(i%int64(r.capacity)), int(i%int64(out.capacity))
		copy(out.numbers[to*p.numbers:], r.numbers[from*p.numbers:(from+1)*p.numbers])
		copy(out.codes[to*groups:], r.codes[from*groups:(from+1)*groups])
		copy(out.averages[to*now:], r.averages[from*was:(from+1)*was])
		out.labels[to], out.weights[to] = r.labels[from], r.weights[from]
	}
	return *out
}

var _ engine.ClassAdder = (*Model)(nil)
