package scorer

import (
	"sync"
	"unsafe"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// Model is an engine.Model that computes in a child. It can predict and evaluate, but cannot compute gradients. The
// dense tensors passed to its Steppers must not change, because they are sent to the child only once.
type Model struct {
	supervisor *supervisor
	info       modelInfo
	fields     int
	further    []tidemill.GraphOutput // the outputs of a graph after its prediction

	mu    sync.Mutex // guards the fields below
	id    uint64     // id of the most recently used set of dense tensors
	dense unsafe.Pointer
	done  bool
}

// Tables implements engine.Model.
func (m *Model) Tables() []tidemill.TableSpec { return m.info.Tables }

// Tensors implements engine.Model.
func (m *Model) Tensors() []tidemill.TensorSpec { return m.info.Tensors }

// UsesField implements engine.Model.
func (m *Model) UsesField(t, f int) bool { return m.info.Uses[t][f] }

// Outputs implements engine.Model.
func (m *Model) Outputs() int { return m.info.Outputs }

// Profile implements engine.Model.
func (m *Model) Profile() string { return m.info.Profile }

// RowCost implements engine.Costed.
func (m *Model) RowCost() int64 { return m.info.RowCost }

// Fork returns a model that computes in the same child, for another set of dense tensors. The caller closes it, before or
// after m. m must be open.
func (m *Model) Fork() engine.Model {
	w := m.supervisor
	w.addReference()
	return &Model{supervisor: w, info: m.info, fields: m.fields, further: m.further, id: w.next.Add(1)}
}

// Close frees the model's dense tensors in the child, and releases the child. Its Steppers must not be used afterwards.
func (m *Model) Close() error {
	m.mu.Lock()
	done, id := m.done, m.id
	m.done = true
	m.mu.Unlock()
	if !done {
		m.supervisor.freeDenseTensors(id)
		m.supervisor.releaseReference()
	}
	return nil
}

// NewStepper implements engine.Model.
func (m *Model) NewStepper() engine.Stepper {
	return &childProxyStepper{m: m, further: make([][]float32, len(m.further))}
}

// denseTensorsID returns the id under which the child process stores the given dense tensors. It assigns a new id whenever the
// slice differs from that of the previous call.
func (m *Model) denseTensorsID(dense [][]float32) uint64 {
	at := unsafe.Pointer(unsafe.SliceData(dense))
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dense != at && m.dense != nil {
		m.id = m.supervisor.next.Add(1)
	}
	m.dense = at
	return m.id
}

// childProxyStepper implements engine.Stepper, engine.GraphStepper and engine.GraphLossStepper.
type childProxyStepper struct {
	m   *Model
	err error
	res engine.Result
	// further holds the values of each of Model.further for the last batch.
	further [][]float32
}

// Err implements engine.Stepper.
func (s *childProxyStepper) Err() error { return s.err }

// Predict implements engine.Stepper.
func (s *childProxyStepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	plain := *in
	plain.Labels, plain.Weights = nil, nil
	s.sizeFurtherOutputs(in.N)
	s.err = s.m.callChild(opPredict, nil, &plain, look, p, func(r *reader) { s.readOutputs(r, dst) })
}

// GraphOutput implements engine.GraphStepper.
func (s *childProxyStepper) GraphOutput(k int) []float32 { return s.further[k-1] }

func (s *childProxyStepper) sizeFurtherOutputs(rows int) {
	for k, o := range s.m.further {
		s.further[k] = engine.Sized(s.further[k], rows*o.Width)
	}
}

// readOutputs reads the predictions, and then a graph's further outputs.
func (s *childProxyStepper) readOutputs(r *reader, predictions []float32) {
	readArrayOfLength(r, predictions, "predictions")
	for _, values := range s.further {
		readArrayOfLength(r, values, "values of an output")
	}
}

// Evaluate implements engine.Stepper.
func (s *childProxyStepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	s.res.Predictions = engine.Sized(s.res.Predictions, in.N*s.m.info.Outputs)
	s.res.Losses = engine.Sized(s.res.Losses, in.N)
	s.sizeFurtherOutputs(in.N)
	s.err = s.m.callChild(opEvaluate, nil, in, look, p, func(r *reader) {
		s.readOutputs(r, s.res.Predictions)
		readArrayOfLength(r, s.res.Losses, "losses")
	})
	return &s.res
}

// ConstantLosses implements engine.GraphLossStepper.
func (s *childProxyStepper) ConstantLosses(constant []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) []float32 {
	s.res.Losses = engine.Sized(s.res.Losses, in.N)
	s.err = s.m.callChild(opConstantLosses, constant, in, look, p, func(r *reader) { readArrayOfLength(r, s.res.Losses, "losses") })
	return s.res.Losses
}

// FitConstant implements engine.GraphLossStepper.
func (s *childProxyStepper) FitConstant(start []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) (constant []float32) {
	s.err = s.m.callChild(opFitConstant, start, in, look, p, func(r *reader) { constant = readArray(r, constant, "values of a constant") })
	return constant
}

// Step implements engine.Stepper. It always fails, because a scoring process computes no gradients.
func (s *childProxyStepper) Step(*engine.Inputs, []engine.Lookup, *engine.Params) *engine.Result {
	s.err = tidemill.Invalid("a scoring process computes no gradients", "compute them in the worker's process")
	return &s.res
}

// furtherOutputs returns the outputs of a graph after its prediction.
func furtherOutputs(s *tidemill.Spec) []tidemill.GraphOutput {
	all := s.Architecture.Outputs
	return all[min(1, len(all)):]
}

// callChild sends a request for a batch, and reads the answer. constant is the argument of opConstantLosses and opFitConstant.
func (m *Model) callChild(op byte, constant []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params, read func(r *reader)) error {
	if len(look) != len(m.info.Tables) || len(p.Rows) != len(look) || in.Fields != m.fields {
		panic("scorer: inputs, lookups or rows do not match the model's fields and tables")
	}
	if in.N == 0 {
		return nil
	}
	id := m.denseTensorsID(p.Dense)
	dense := p.Dense
	if dense == nil {
		dense = [][]float32{}
	}
	return m.supervisor.callChildWithRetry(id, dense, func(l *lane) (bool, error) {
		writeRequest(l.w, op, id, in, look, p.Rows)
		if takesConstant(op) {
			writeArray(l.w, constant)
		}
		if err := l.w.flush(); err != nil {
			return true, err
		}
		if broken, err := l.r.readReplyStatus(); err != nil {
			return broken, err
		}
		read(l.r)
		return l.r.err != nil, l.r.err
	})
}
