package relay

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// This file keeps the recent states of the model, so that the judge can score each row with the state that answered it.

// liveUpdatedModel is a model with deltas applied.
type liveUpdatedModel struct {
	scorer *predict.Scorer
	cut    tidemill.Cut // the state was trained on the rows before this cut of the topic
	// from is the cut at which the state begins to answer rows. The state was not trained on those rows, and the judge
	// had not read them when the state was forwarded. It is nil while the state is withheld from the replicas.
	from tidemill.Cut
}

// maxStates bounds the number of states that are kept for a judge that has fallen behind.
const maxStates = 8

// LocalJudge describes the judge of the model in this process. The zero value means that there is none.
type LocalJudge struct {
	Counted tidemill.Cut // the judge has scored the rows before this cut
	// Shadow is the newest version of the job if it does not serve, and otherwise 0. Deltas are then applied to this version and scored as
	// if they served, so that the job's versions can prove themselves.
	Shadow int64
	Wanted bool // the judge needs deltas, even if no replica follows them
}

// SetLocalJudge replaces the description of the judge.
func (r *Relay) SetLocalJudge(j LocalJudge) {
	r.mu.Lock()
	was := r.judging
	if j.Counted != nil {
		j.Counted = append(was.Counted[:0], j.Counted...)
	} else {
		r.read = nil
	}
	r.judging = j
	if j.Shadow != was.Shadow {
		r.changed.Store(true)
	}
	if j.Wanted != was.Wanted || j.Shadow != was.Shadow {
		r.wakeWaiters()
	}
	r.mu.Unlock()
	if was.Wanted && !j.Wanted {
		r.dropLiveModelsIfNoReceiver()
	}
}

// dropLiveModelsIfNoReceiver frees the states if deltas no longer have a receiver.
func (r *Relay) dropLiveModelsIfNoReceiver() {
	r.work.Lock()
	defer r.work.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.hasDeltaReceiver() {
		r.dropAllLiveModels()
		r.closeBaseVersion()
		r.gap = ""
	}
}

// SetJudgeReadOffset records that the judge has read a partition up to an offset. Live updates that arrive later are not
// used to score the rows before that offset.
func (r *Relay) SetJudgeReadOffset(partition int, next int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.read) <= partition {
		r.read = append(r.read, 0)
	}
	r.read[partition] = max(r.read[partition], next)
}

// appendLiveModel appends r.state to the states, and frees the states that will answer no more rows. The caller holds r.work
// and r.mu.
func (r *Relay) appendLiveModel() {
	v, topic := r.state.Version(), r.state.Spec().Stream.Topic
	r.trained = v.Cut.OfTopic(topic, topic, v.Origins)
	if n := len(r.states); n > 0 && (r.states[n-1].from == nil || r.judging.Counted == nil) {
		r.dropLiveModel(n - 1)
	}
	r.states = append(r.states, liveUpdatedModel{scorer: r.state.NewScorer(), cut: r.trained})
	for len(r.states) > 2 && (r.judging.Counted == nil || rows.CutCovers(r.judging.Counted, r.states[1].from)) {
		r.dropLiveModel(0)
	}
	if len(r.states) > maxStates { // drop a state such that the remaining ones stay about evenly spaced
		gap := func(i int) int64 { return r.states[i+1].cut.Rows() - r.states[i-1].cut.Rows() }
		least := 1
		for i := 2; i < len(r.states)-1; i++ {
			if gap(i) < gap(least) {
				least = i
			}
		}
		r.dropLiveModel(least)
	}
}

func (r *Relay) dropLiveModel(i int) {
	r.states[i].scorer.Model().Close()
	r.states = slices.Delete(r.states, i, i+1)
}

// dropAllLiveModels frees all states. The caller holds r.work and r.mu.
func (r *Relay) dropAllLiveModels() {
	for len(r.states) > 0 { // this also frees r.state, which is the last entry
		r.dropLiveModel(0)
	}
	r.state, r.generation, r.trained = nil, 0, nil
}

// TrainedCut returns the cut of the newest state in the topic, or nil if there is none. The caller must not change it.
func (r *Relay) TrainedCut() tidemill.Cut {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.trained
}

// EndOfRowsWithSameModel returns the end of the longest prefix of rng whose rows were all answered by the same state.
func (r *Relay) EndOfRowsWithSameModel(partition int, rng tidemill.Range) int64 {
	r.work.Lock()
	defer r.work.Unlock()
	for _, s := range r.states {
		if from := rows.PartitionOffsetInCut(s.from, partition); from > rng.First {
			return min(from, rng.Next)
		}
	}
	return rng.Next
}

// WithModelAtOffset calls f with the live-updated model that answered the row at an offset, and with the offsets up to which
// that model was trained. The model belongs to the given training run (lineage), and was not trained on this row or on
// later ones of the partition. The scorer is valid only during the call. WithModelAtOffset returns false if no such model
// answered the row.
func (r *Relay) WithModelAtOffset(lineage string, partition int, offset int64, f func(s *predict.Scorer, cut tidemill.Cut)) bool {
	r.work.Lock()
	defer r.work.Unlock()
	for _, s := range slices.Backward(r.states) {
		if s.from != nil && rows.PartitionOffsetInCut(s.from, partition) <= offset && s.scorer.Model().Version().Lineage == lineage {
			f(s.scorer, s.cut)
			return true
		}
	}
	return false
}
