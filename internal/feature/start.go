package feature

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
)

// labelMemory is how many rows the labels' moments remember. Rare classes need more of them than numbers do.
const labelMemory = 100_000

// labels are what the labels so far say: where scores start, and the unit in which a number is learned.
type labels struct {
	moments           // of a number, of 0 and 1, or of the class's index
	counts  []float64 // what the rows of each class weigh; multiclass alone
}

func (l *labels) merge(b *labels) {
	l.moments.merge(b.moments)
	for k, n := range b.counts {
		l.counts[k] += n
	}
	if l.n > labelMemory {
		f := labelMemory / l.n
		for k := range l.counts {
			l.counts[k] *= f
		}
		l.forget(labelMemory)
	}
}

// starts reports whether a model of s starts from what its labels say, on numbers in units of their deviation. Graphs bring
// their own beginning, and auto learns both itself.
func starts(s *tidemill.Spec) bool {
	return s.Rules >= tidemill.RulesStart && s.Architecture.Kind != tidemill.Graph && s.Architecture.Kind != tidemill.Auto
}

// Starts reports whether models of the plan start from what the labels say (engine.Starting).
func (p *Plan) Starts() bool { return p.starts }

// classes is how many counts the labels have.
func (p *Plan) classes() int {
	if p.starts && p.label.kind == tidemill.Multiclass {
		return p.shape.Outputs
	}
	return 0
}

// appendLabels appends what a batch's labels add.
func (p *Plan) appendLabels(dst []byte, w *Workspace, in *engine.Inputs) []byte {
	x := grow(&w.x, len(in.Labels))
	for i, y := range in.Labels {
		x[i] = float64(y)
	}
	l := labels{moments: momentsOf(x, in.Weights, nil, 0), counts: grow(&w.counts, p.classes())}
	clear(l.counts)
	if len(l.counts) > 0 {
		for i, y := range in.Labels {
			weight := 1.0
			if len(in.Weights) > 0 {
				weight = float64(in.Weights[i])
			}
			l.counts[int(y)] += weight
		}
	}
	return p.putLabels(dst, &l)
}

func (p *Plan) putLabels(dst []byte, l *labels) []byte {
	dst = p.putMoments(dst, &l.moments)
	for _, n := range l.counts {
		dst = putFloat(dst, n)
	}
	return dst
}

// labels reads what putLabels wrote, the counts into its argument.
func (r *reader) labels(counts []float64) labels {
	l := labels{r.moments(true), counts}
	for k := range counts {
		if counts[k] = r.float(); counts[k] < 0 && r.err == nil {
			r.err = corrupt("a class that weighs %v", counts[k])
		}
	}
	return l
}

// Start fills in.Start from what the labels of st say. Numeric does so too.
func (p *Plan) Start(in *engine.Inputs, st *State) {
	if !p.starts || st == nil {
		in.Start = engine.Start{}
		return
	}
	l := &st.labels
	in.Start = engine.Start{Rows: l.n, Weight: l.weight, Mean: l.mean, M2: l.m2, Classes: l.counts}
}
