package engine

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/ps/optim"
)

// StatefulModel is a Model that has learned state besides its parameters, such as weights solved from sums over rows, and
// statistics that determine a row's ids. One parameter shard of the job, the home shard, owns that state and merges
// each batch's update into it in partition order. The state is stored in snapshots and versions.
type StatefulModel interface {
	Model
	// NewLearned returns the initial state.
	NewLearned() Learned
	// LoadLearned decodes the output of Learned.AppendBinary, or returns an error that wraps tidemill.ErrCorrupt.
	LoadLearned(data []byte) (Learned, error)
	// TableRule and TensorRule return the rules with which a parameter server applies the updates that Step computes.
	TableRule(table int) optim.Rule
	TensorRule(tensor int) optim.Rule
	// ConvertRow converts src to dst, a row of one of the model's tables. src is the same row in a model that differs
	// from this model only in whether it has a label delay, or lagged averages.
	ConvertRow(table int, dst, src []float32)
}

// SamplingModel is a StatefulModel whose learned state holds values of recent rows that only training needs.
type SamplingModel interface {
	// WithoutSamples returns the part of an encoded state that StatefulStepper.Use reads.
	WithoutSamples(state []byte) ([]byte, error)
}

// Learned is the state that a StatefulModel keeps in addition to its parameters. It lives in one parameter shard, the home
// shard, and has one writer at a time.
type Learned interface {
	// Merge applies one batch's update. The same deltas in the same order give the same bits. Merge rejects a malformed
	// delta with tidemill.ErrCorrupt and leaves the state unchanged.
	Merge(delta []byte) error
	// AppendBinary appends the whole state to dst. AppendPublic appends only the part that steppers need.
	AppendBinary(dst []byte) ([]byte, error)
	AppendPublic(dst []byte) ([]byte, error)
}

// PartlyFrozenState is a Learned with parts that stop changing once they are learned, such as vocabularies.
type PartlyFrozenState interface {
	Learned
	// Frozen returns a fingerprint of the frozen parts, or 0 if there are none yet. Equal parts have equal
	// fingerprints.
	Frozen() uint64
	// AppendPublicSince appends the part of the state that steppers need. It omits the frozen parts if the reader
	// already has them, that is, if the argument known equals their fingerprint.
	AppendPublicSince(dst []byte, known uint64) ([]byte, error)
}

// StateWithTrainingData is a Learned that also keeps data needed only for further training, such as recent rows. Snapshots
// include that data; versions do not.
type StateWithTrainingData interface {
	Learned
	// AppendRecent appends the training-only data to dst. It appends nothing if there is none.
	AppendRecent(dst []byte) ([]byte, error)
	// LoadRecent decodes the output of AppendRecent for the same state, or returns an error that wraps
	// tidemill.ErrCorrupt.
	LoadRecent(data []byte) error
}

// StatefulStepper is the Stepper of a StatefulModel. It also loads the learned state, and derives the ids of its inputs from it.
type StatefulStepper interface {
	Stepper
	// Use loads the learned state for subsequent calls. data is the encoding of the whole state or of its public part.
	// Use does not retain data.
	Use(data []byte) error
	// Frozen returns the fingerprint of the frozen parts in use (see PartlyFrozenState). The data for the next Use may omit those
	// parts.
	Frozen() uint64
	// Derive returns the inputs with the ids that the current state assigns to them. Callers pass the result to Lookups
	// and to the other methods. Its slices belong to in or to the Stepper, and are valid until the next Derive.
	Derive(in *Inputs) *Inputs
	// Final sets whether subsequent Steps process the last batch of a partition, in a job that has an end
	// (TrainSpec.End).
	Final(last bool)
}

// CanPredictQuantiles reports whether a job's model can give quantiles of the label. Its Stepper is then a QuantileStepper.
func CanPredictQuantiles(s *tidemill.Spec) bool {
	return task.Quantiles.In(s) && s.Architecture.Kind == tidemill.Auto && !s.Former.NoQuantiles
}

// QuantileStepper is a Stepper that knows the distribution of its errors.
type QuantileStepper interface {
	// Quantiles writes the quantiles of the label around each prediction to dst [len(predictions) × len(levels)]. A level
	// lies between 0 and 1. The quantiles are NaN while the model has seen too few rows. The predictions must come
	// from the Stepper's last call.
	Quantiles(dst []float64, predictions []float32, levels []float64)
}

// BaselineStepper is the Stepper of a task that may supply its own baseline in place of the constant one (task.HasOwnBaseline).
type BaselineStepper interface {
	// NewBaseline returns the baseline, or nil if the job's is the constant one. It uses the learned state that this Stepper
	// has loaded, so the two must not be used concurrently.
	NewBaseline() Baseline
}

// Baseline is the Stepper of a task's own baseline. It takes the inputs of the model before Derive, and no parameters.
type Baseline interface {
	Stepper
	// AppendTypicalLosses appends, for each row of the last Evaluate, the loss that the baseline usually has on such a row. The gate
	// divides by it, so that rows of all sizes count equally. It is 0 for a row that cannot be evidence.
	AppendTypicalLosses(dst []float32) []float32
}
