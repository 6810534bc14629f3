package autospec

import (
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// trialCheckpoint is a copy of a learner after some batches of its log.
type trialCheckpoint struct {
	batches       int    // number of batches learned
	done          int    // value of trialLearner.done
	state, recent []byte // the learned state and its recent rows, encoded
	tables        []paramTable
	dense, states [][]float32
	labels        []float32
}

func cloneFloatSlices(all [][]float32) [][]float32 {
	out := make([][]float32, len(all))
	for i := range all {
		out[i] = slices.Clone(all[i])
	}
	return out
}

// save copies a learner that has learned the given number of batches.
func (c *trialCheckpoint) save(l *trialLearner, batches int) (err error) {
	*c = trialCheckpoint{batches: batches, done: l.done, dense: cloneFloatSlices(l.dense), states: cloneFloatSlices(l.states), labels: slices.Clone(l.labels)}
	for _, t := range l.tables {
		c.tables = append(c.tables, t.clone())
	}
	if keeper, ok := l.learned.(engine.StateWithTrainingData); ok {
		if c.recent, err = keeper.AppendRecent(nil); err != nil {
			return err
		}
	}
	c.state, err = l.learned.AppendBinary(nil)
	return err
}

// restore gives the copy to a new learner. It can be called once.
func (c *trialCheckpoint) restore(l *trialLearner) (err error) {
	l.done, l.labels = c.done, c.labels
	l.tables, l.dense, l.states = c.tables, c.dense, c.states
	l.params.Dense = l.dense
	if l.learned, err = l.m.Engine.(engine.StatefulModel).LoadLearned(c.state); err != nil {
		return err
	}
	if keeper, ok := l.learned.(engine.StateWithTrainingData); ok {
		return keeper.LoadRecent(c.recent)
	}
	return nil
}
