package auto

import "github.com/tidemill/tidemill/internal/engine"

// This file adds classes to a trained model. Each class has a learner of its own, so the others stay as they are.

// absentRows is the number of rows without it that a new class begins with. Its probability then starts low instead of at one half, and
// soon follows the rows that come.
const absentRows = 32

// withClasses returns the plan of the same job with another number of classes.
func (p *plan) withClasses(n int) *plan {
	other := *p
	other.classes = n
	return &other
}

// Places implements engine.ClassAdder.
func (m *Model) Places(table, was int) []int {
	old, now := m.plan.withClasses(was).dim(table), m.plan.dim(table)
	var places []int
	for i := range old {
		places = append(places, i)
	}
	if !m.plan.embargo() {
		return places
	}
	for i := range old { // the second part of an engine.Dated row, and then its stamp
		places = append(places, now+i)
	}
	return append(places, 2*now)
}

// AddClasses implements engine.ClassAdder.
func (m *Model) AddClasses(state, recent []byte, was int) (engine.RecentKeeper, error) {
	p := m.plan
	l, err := loadLearned(p.withClasses(was), state)
	if err == nil && len(recent) > 0 {
		err = l.LoadRecent(recent)
	}
	if err != nil {
		return nil, err
	}
	fresh := newLearned(p)
	l.plan, l.heads, l.classes = p, append(l.heads, fresh.heads[was:]...), append(l.classes, fresh.classes[was:]...)
	for k := was; k < p.classes; k++ {
		l.classes[k].weight = absentRows
		l.publish(k)
		l.classes[k].slow.w[0] = l.heads[k].odds
	}
	each := l.each
	l.ask(20 * int64(p.inputs)) // as at the start of a job
	l.each = max(l.each, each)
	if l.grown.forests != nil {
		l.grown.set(p, append(l.grown.forests, make([]forest, p.classes-was)...))
	}
	s := &l.seasons
	s.echoes, s.lastRows = append(s.echoes, fresh.seasons.echoes[was:]...), s.lastRows.copyFor(p)
	if s.seen-s.begun > int64(s.lag()) { // fewer rows are kept now, so the trees that were being grown are due again
		s.begun = 0
	}
	return l, nil
}

// copyFor returns the newest rows in the layout of a plan with more classes. The label averages of these classes are 0, as for a value
// that was never seen.
func (r *lastRows) copyFor(p *plan) lastRows {
	out, told := newLastRows(p), len(p.told)
	out.seen = r.seen
	out.reserve(r.seen)
	was, now := r.plan.classes*told, p.classes*told
	for i := max(0, r.seen-int64(out.room)); i < r.seen; i++ {
		from, to := int(i%int64(r.room)), int(i%int64(out.room))
		copy(out.numbers[to*p.numbers:], r.numbers[from*p.numbers:(from+1)*p.numbers])
		copy(out.codes[to*told:], r.codes[from*told:(from+1)*told])
		copy(out.averages[to*now:], r.averages[from*was:(from+1)*was])
		out.labels[to], out.weights[to] = r.labels[from], r.weights[from]
	}
	return *out
}

var _ engine.ClassAdder = (*Model)(nil)
