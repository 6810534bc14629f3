package feature

import "github.com/tidemill/tidemill"

// State holds the statistics that a plan's transforms have learned. Only one goroutine at a time may write it (Merge,
// ReadState). While there is no writer, any number may read it (Sparse, Numeric).
type State struct {
	plan      *Plan
	labels    labelStats // label statistics; only used if the plan tracks them
	moments   []moments
	quantiles []quantileState
	vocabs    []vocabState
	// partial is set if the state was read from the public form while edges or vocabularies were still being learned.
	// It then lacks their samples, and cannot be merged into.
	partial bool
	batch   []float64 // scratch space for Merge: the class counts of one batch
}

// NewState returns the initial state, with empty moments and nothing frozen.
func (p *Plan) NewState() *State {
	return &State{
		plan:      p,
		labels:    labelStats{counts: make([]float64, p.classCount())},
		batch:     make([]float64, p.classCount()),
		moments:   make([]moments, len(p.standardized)),
		quantiles: make([]quantileState, len(p.quantiles)),
		vocabs:    make([]vocabState, len(p.vocabs)),
	}
}

// reset returns s to the initial state, keeping its buffers.
func (s *State) reset() {
	clear(s.labels.counts)
	s.labels.moments = moments{}
	clear(s.moments)
	for i := range s.quantiles {
		q := &s.quantiles[i]
		q.frozen, q.samples, q.weights, q.edges = false, q.samples[:0], q.weights[:0], q.edges[:0]
	}
	for i := range s.vocabs {
		v := &s.vocabs[i]
		v.frozen, v.rows = false, 0
		clear(v.counts)
	}
	s.partial = false
}

// Frozen returns a hash of the frozen edges and vocabularies, or 0 if there are none. Processes that froze the same
// ones get the same hash. See AppendPublicSince.
func (s *State) Frozen() uint64 {
	var h uint64
	for i := range s.quantiles {
		if q := &s.quantiles[i]; q.frozen {
			h += tidemill.Mix(q.hash + uint64(i+1)*golden)
		}
	}
	for i := range s.vocabs {
		if v := &s.vocabs[i]; v.frozen {
			h += tidemill.Mix(v.other + uint64(len(s.quantiles)+i+1)*golden)
		}
	}
	return h
}
