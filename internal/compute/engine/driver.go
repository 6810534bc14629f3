package engine

import (
	"errors"

	"github.com/tidemill/tidemill"
)

// ErrDevice marks a Stepper error caused by a failure of its device. Another device, or the CPU, can still compute the
// batch.
var ErrDevice = errors.New("the device failed")

// ErrRoom marks an ErrDevice caused by insufficient device memory. It recurs for every batch of the same size.
var ErrRoom = errors.New("the model and its batch need more memory than the device has")

// DeviceEnvironment is the environment variable that overrides the choice of device for a process and its children. The
// value cpu disables GPUs. The value cuda makes engines that have their own library use a GPU.
const DeviceEnvironment = "TIDEMILL_DEVICE"

// Driver describes an engine and its availability in this program.
type Driver struct {
	Name    string // engine name as written in a spec; also the prefix of its numeric profiles
	Version string // version of the underlying library, if there is one
	// Err explains why the engine is unavailable here and how to install it. It is nil if the engine is available.
	Err error
	// Profiles lists the numeric profiles that the engine offers on this machine, fastest first.
	Profiles []string
	// Devices describes the devices that the engine uses, other than the CPU.
	Devices []string
	// Probe, if not nil, runs a small computation on each device. It returns a *tidemill.InputError for each fault that it finds.
	Probe func() []error
	// Compile builds a model from a spec and a feature shape. It rejects unsupported settings with tidemill.ErrInvalid.
	// Compile may be nil if Err is set.
	Compile func(s *tidemill.Spec, shape Shape, o Options) (Model, error)
}

// Options control how a model is compiled.
type Options struct {
	// Profile is the numeric profile to compute with; "" selects the driver's fastest profile.
	Profile string
	// Threads is the number of threads that one Stepper may use, for engines that manage their own threads. 0 means 1.
	Threads int
	// Cores is the budget from which a Stepper of the native engine borrows idle cores. If it is nil, the Stepper uses
	// only the calling goroutine.
	Cores *Cores
	// Graph holds the contents of the graph file, if the spec's architecture is a graph.
	Graph []byte
	// Gradients is true if the model is used for training, which may run on GPUs if the spec allows it. Models that
	// only predict, evaluate or hold parameters run on the CPU.
	Gradients bool
	// Isolator, if set, compiles the models of engines that may crash their process. Such models can only predict and
	// evaluate.
	Isolator Isolator
}

// Isolator compiles models that compute in a separate process. Such a model implements io.Closer, and the dense
// parameters passed to it must not change. Its Stepper's Step always fails.
type Isolator interface {
	Compile(s *tidemill.Spec, shape Shape, o Options) (Model, error)
}

// Exported holds the additional methods of a Model that was loaded from a graph file.
type Exported interface {
	// Begin returns the initial values of the tensors, indexed by tensor.
	Begin() [][]float32
	// Momentum returns the momentum of a tensor and reports whether the tensor is a moving statistic. A batch updates
	// such a tensor from v to momentum·v + its entry in Result.DenseGrads.
	Momentum(tensor int) (float32, bool)
	// Keyed reports whether a Step needs Inputs.Keys.
	Keyed() bool
	// Group returns the factors for a tensor's learning rate, and for its weight decay and L2 penalty.
	Group(tensor int) (rate, decay float64)
}

// GraphLossStepper is the Stepper of a graph with LossOwn. A constant holds the values of all outputs that the loss reads, beginning
// with the prediction.
type GraphLossStepper interface {
	// ConstantLosses returns each row's loss if its outputs are a constant. The result is valid until the Stepper's next call.
	ConstantLosses(constant []float32, in *Inputs, look []Lookup, p *Params) []float32
	// FitConstant returns the constant with the least weighted loss on the rows. The search begins at start, or if that is empty at the
	// mean of the model's outputs.
	FitConstant(start []float32, in *Inputs, look []Lookup, p *Params) []float32
}

// Costed is implemented by the Model of a graph file, also in a child process.
type Costed interface {
	// RowCost estimates the number of multiplications in the prediction of one row.
	RowCost() int64
}

// GraphStepper is the Stepper of a graph with several outputs.
type GraphStepper interface {
	// GraphOutput returns output k of Spec.Architecture.Outputs for the rows of the last Predict or Evaluate, as [N × width].
	// k is at least 1, because output 0 is the prediction. The result is valid until the Stepper's next call.
	GraphOutput(k int) []float32
}
