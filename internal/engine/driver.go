package engine

import (
	"errors"

	"github.com/tidemill/tidemill"
)

// ErrDevice is the kind of a Stepper's error when what failed is the device that it computes on: another one, or the
// processor, can compute the batch.
var ErrDevice = errors.New("the device failed")

// ErrRoom is the kind of an ErrDevice that comes again with every batch of that size: the device's memory is full.
var ErrRoom = errors.New("the model and its batch need more memory than the device has")

// DeviceEnvironment names the variable that says what a process and those that it starts compute on, where that is not left
// to them: cpu keeps them from GPUs, and cuda has engines with a library of their own use one.
const DeviceEnvironment = "TIDEMILL_DEVICE"

// Driver is an engine as a program has it.
type Driver struct {
	Name    string // as a spec names it; a numeric profile begins with it
	Version string // of the library behind it, if there is one
	// Err is why the engine cannot be used here, with the way to get it; nil where it can.
	Err error
	// Profiles are the numeric profiles it offers here, the fastest first.
	Profiles []string
	// Devices describes what it computes on, where that is not the processor.
	Devices []string
	// Probe, if not nil, runs a small computation on each device. It returns a *tidemill.InputError for each fault that it finds.
	Probe func() []error
	// Compile makes a model of a spec for features of a shape; it may be nil where Err is not. What the engine
	// does not have is refused with tidemill.ErrInvalid.
	Compile func(s *tidemill.Spec, shape Shape, o Options) (Model, error)
}

// Options of a model.
type Options struct {
	// Profile is the numeric profile to compute with; "" is the driver's fastest.
	Profile string
	// Threads is how many threads one Stepper may use, for engines that have their own; 0 is one.
	Threads int
	// Cores are processors that a Stepper of the native engine may compute on while they are idle;
	// nil is none but its caller's.
	Cores *Cores
	// Graph is the file of a spec whose architecture is a graph.
	Graph []byte
	// Gradients: the model is for learning, which GPUs may do where the spec says so; others predict, judge or keep
	// parameters, and do so on the processor.
	Gradients bool
	// Isolator, if there is one, makes the models of engines that may end their process, for predicting and
	// evaluating alone.
	Isolator Isolator
}

// Isolator makes models that compute in another process. Such a model implements io.Closer, and
// the dense parameters that it is given must not change. Its Stepper's Step always fails.
type Isolator interface {
	Compile(s *tidemill.Spec, shape Shape, o Options) (Model, error)
}

// Exported is what a Model whose graph came in a file says beside what every Model does.
type Exported interface {
	// Begin returns the values that tensors have before anything is trained, by tensor.
	Begin() [][]float32
	// Momentum returns that of a tensor that is a moving statistic, and whether it is one: a batch
	// turns its value v into momentum·v + what Result.DenseGrads has for it.
	Momentum(tensor int) (float32, bool)
	// Keyed reports whether a Step needs Inputs.Keys.
	Keyed() bool
}
