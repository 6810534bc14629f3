package relay

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/judge/internal/rows"
)

// liveState is a model with deltas applied.
type liveState struct {
	scorer *predict.Scorer
	cut    tidemill.Cut // it was trained on the rows before this cut of the topic
	from   tidemill.Cut // it answers the rows from here on: they are after cut, and the judge had not read them when it was made
}

// maxStates is the number of states that are kept for scoring.
const maxStates = 3

// pushState makes state the one that answers new rows. work and mu are held.
func (r *Relay) pushState() {
	v, topic := r.state.Version(), r.state.Spec().Stream.Topic
	cut := v.Cut.OfTopic(topic, topic, v.Origins)
	r.states = append(r.states, liveState{r.state.NewScorer(), cut, cut.Max(r.read)})
	if len(r.states) > maxStates {
		r.states[0].scorer.Model().Close()
		r.states = slices.Delete(r.states, 0, 1)
	}
}

// dropStates frees all states. work is held.
func (r *Relay) dropStates() {
	for _, s := range r.states { // the last one is r.state
		s.scorer.Model().Close()
	}
	r.state, r.generation, r.states = nil, 0, nil
}

// SetReadOffset reports that the judge has read a partition up to an offset.
func (r *Relay) SetReadOffset(partition int, next int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.read) <= partition {
		r.read = append(r.read, 0)
	}
	r.read[partition] = max(r.read[partition], next)
}

// Score calls f with the newest state that answered the row at an offset, unless that state is older than a version with this cut.
func (r *Relay) Score(partition int, offset int64, cut tidemill.Cut, f func(*predict.Scorer) error) error {
	r.work.Lock()
	defer r.work.Unlock()
	for _, s := range slices.Backward(r.states) {
		if rows.At(s.from, partition) <= offset && rows.At(s.cut, partition) >= rows.At(cut, partition) {
			return f(s.scorer)
		}
	}
	return nil
}
