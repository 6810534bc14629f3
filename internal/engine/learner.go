package engine

import "github.com/tidemill/tidemill/ps/optim"

// Learner is a Model that learns more than parameters: what is solved from sums over rows, and what decides
// which ids a row has. That state has one owner, the job's home shard, which merges what every batch adds to it in
// partition order, and is part of snapshots and versions.
type Learner interface {
	Model
	// NewLearned returns the state before any row.
	NewLearned() Learned
	// LoadLearned reads what Learned.AppendBinary wrote, or returns an error that wraps tidemill.ErrCorrupt.
	LoadLearned(data []byte) (Learned, error)
	// TableRule and TensorRule say how the owner of parameters applies what a Step computed for them.
	TableRule(table int) optim.Rule
	TensorRule(tensor int) optim.Rule
	// ConvertRow fills in dst, a row of one of the model's tables, from src. That is the same row of a model which differs only in
	// having a label delay where this one has none, or none where this one has.
	ConvertRow(table int, dst, src []float32)
}

// Learned is state that a home shard keeps beside parameters. It has one writer at a time.
type Learned interface {
	// Merge adds what one batch has learned. The same deltas in the same order give the same bits. A delta that does
	// not fit is refused with tidemill.ErrCorrupt, and changes nothing.
	Merge(delta []byte) error
	// AppendBinary appends all of it, AppendPublic what computing needs.
	AppendBinary(dst []byte) ([]byte, error)
	AppendPublic(dst []byte) ([]byte, error)
}

// Freezer is a Learned of which some parts stand still once they are learned, such as vocabularies.
type Freezer interface {
	Learned
	// Frozen names those parts: 0 where there are none yet, and the same number wherever they are the same.
	Frozen() uint64
	// AppendPublicSince is AppendPublic for a reader that has what known names, and leaves that out.
	AppendPublicSince(dst []byte, known uint64) ([]byte, error)
}

// RecentKeeper is a Learned that keeps what only its own next steps need, such as recent rows: that is part of snapshots, and not of versions.
type RecentKeeper interface {
	Learned
	// AppendRecent appends it; nothing where there is none.
	AppendRecent(dst []byte) ([]byte, error)
	// LoadRecent reads what AppendRecent wrote of the same state, or returns an error that wraps tidemill.ErrCorrupt.
	LoadRecent(data []byte) error
}

// Deriver is the Stepper of a Learner.
type Deriver interface {
	Stepper
	// Use takes over a state, of which data is the public form or all, for the calls that follow. It keeps nothing of data.
	Use(data []byte) error
	// Frozen is that of the Freezer whose state is in use: what it names may be left out of data for the next Use.
	Frozen() uint64
	// Derive returns the inputs with the ids that they have under the state in use: what Lookups and the other methods
	// are then called with. Their slices are in's or the Stepper's, and valid until its next Derive.
	Derive(in *Inputs) *Inputs
	// Final says whether the batch of the Steps that follow is the last of its partition, in a job that ends (TrainSpec.End).
	Final(last bool)
}
