package cuda

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/driver"
)

// stepper implements engine.Stepper.
type stepper struct {
	*workspace
	m   *model
	err error

	b      batch
	starts [][]int32 // reusable buffers for table.starts, indexed by table
	// fields lists the fields that a perceptron or DLRM embeds. slots maps each field to its position in that list, or
	// to -1.
	slots, fields []int32
	at            []int64 // offset of each dense tensor within all tensors concatenated, in floats
	sent          bool    // true if the dense parameters are on the device

	dense []float32 // backing array of the gradients of all dense tensors
	res   engine.Result
}

func newStepper(m *model) *stepper {
	p := m.plan
	s := &stepper{m: m, workspace: new(workspace)}
	s.res.RowGrads = make([][]float32, len(p.Tables))
	s.res.DenseGrads = make([][]float32, len(p.Tensors))
	end := 0
	for _, t := range p.Tensors {
		s.at = append(s.at, int64(end))
		end += t.Len()
	}
	s.dense = make([]float32, end)
	for k, t := range p.Tensors {
		s.res.DenseGrads[k] = s.dense[s.at[k] : int(s.at[k])+t.Len() : int(s.at[k])+t.Len()]
	}
	s.workspace.rows = make([]deviceBuffer, len(p.Tables))
	s.slots = make([]int32, p.Shape.Fields)
	for f := range s.slots {
		s.slots[f] = -1
	}
	embedded := []int(nil)
	if p.Deep != nil {
		embedded = p.Deep.Fields
		s.deep = newLayerBuffers(len(p.Deep.Layers))
	}
	if p.Interaction != nil {
		embedded = p.Interaction.Fields
		s.bottom = newLayerBuffers(len(p.Interaction.Bottom))
	}
	for slot, f := range embedded {
		s.slots[f] = int32(slot)
		s.fields = append(s.fields, int32(f))
	}
	if p.Cross != nil {
		n := len(p.Cross.Layers)
		s.crossX, s.crossT, s.crossU = make([]deviceBuffer, n), make([]deviceBuffer, n), make([]deviceBuffer, n)
	}
	runtime.AddCleanup(s, func(d *workspace) { d.free() }, s.workspace)
	return s
}

// deviceError wraps a driver error in engine.ErrDevice, so that the caller can fall back to another device. It returns
// nil and invalid-spec errors unchanged.
func deviceError(err error) error {
	switch {
	case err == nil || errors.Is(err, tidemill.ErrInvalid):
		return err
	case errors.Is(err, driver.ErrMemory):
		return fmt.Errorf("%w: %w: %w; %s", engine.ErrDevice, engine.ErrRoom, err, driverErrorRemedy(err))
	}
	return fmt.Errorf("%w: %w; %s", engine.ErrDevice, err, driverErrorRemedy(err))
}

// usesDropout reports whether the model uses dropout in training.
func (s *stepper) usesDropout() bool { return s.m.plan.Deep != nil && s.m.plan.Deep.Dropout > 0 }

// Err implements engine.Stepper.
func (s *stepper) Err() error { return s.err }

// Predict implements engine.Stepper.
func (s *stepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.m.plan.MustFit("cuda", in, look, p)
	if len(dst) != in.N*s.m.plan.Outputs {
		panic("cuda: Predict needs a destination of N × Outputs values")
	}
	if in.N == 0 || s.lane == nil {
		return
	}
	if s.err = deviceError(s.run(in, look, p, false, false)); s.err == nil {
		copy(dst, bytesAsFloats(s.down.Bytes))
	}
}

// Evaluate implements engine.Stepper.
func (s *stepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	return s.compute(in, look, p, false)
}

// Step implements engine.Stepper.
func (s *stepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	if s.usesDropout() && len(in.Keys) != in.N {
		panic("cuda: Step with dropout needs a key for each example")
	}
	return s.compute(in, look, p, true)
}

func (s *stepper) compute(in *engine.Inputs, look []engine.Lookup, p *engine.Params, learn bool) *engine.Result {
	s.m.plan.MustFit("cuda", in, look, p)
	if len(in.Labels) != in.N {
		panic("cuda: a step needs a label for each example")
	}
	r := &s.res
	r.Predictions, r.Losses = engine.Sized(r.Predictions, in.N*s.m.plan.Outputs), engine.Sized(r.Losses, in.N)
	if learn {
		for t := range r.RowGrads {
			r.RowGrads[t] = engine.Sized(r.RowGrads[t], len(p.Rows[t]))
		}
	}
	if in.N == 0 {
		if learn {
			clear(s.dense)
		}
		return r
	}
	if s.lane == nil {
		return r
	}
	if s.err = deviceError(s.run(in, look, p, true, learn)); s.err != nil {
		return r
	}
	// The download buffer is reused by the next batch or by another stepper. Callers may hold gradients for longer, so
	// copy them to the Go heap.
	from := bytesAsFloats(s.down.Bytes)
	for _, to := range [][]float32{r.Predictions, r.Losses} {
		from = from[copy(to, from):]
	}
	if learn {
		for _, to := range r.RowGrads {
			from = from[copy(to, from):]
		}
		copy(s.dense, from)
	}
	return r
}

// run computes a batch's predictions, its losses if evaluate is true, and its gradients if learn is true. It leaves
// these results, in that order, in the download buffer s.down.
func (s *stepper) run(in *engine.Inputs, look []engine.Lookup, p *engine.Params, evaluate, learn bool) error {
	plan := s.m.plan
	s.b.layOutUploadSections(s, in, look, p, evaluate, learn)
	out := in.N * plan.Outputs
	if evaluate {
		out += in.N
	}
	if learn {
		out += len(s.dense)
		for _, rows := range p.Rows {
			out += len(rows)
		}
	}
	if err := s.reserveBuffers(in.N, look, learn, 4*int64(out)); err != nil {
		return err
	}
	s.b.copyToUploadBuffer(s, s.up.Bytes, in, look, p, learn)
	s.recordTimingEvent(0)
	s.lane.Upload(s.in.at, s.up, 0, s.b.end, s.stream)
	s.uploadChangedTensors(p.Dense)
	s.recordTimingEvent(1)

	l := &launcher{stepper: s, n: in.N}
	l.forward(false)
	delta := plan.HuberDelta
	if in.HuberDelta > 0 {
		delta = in.HuberDelta
	}
	l.judge(s.predictions, s.losses, delta, evaluate)
	if learn {
		if s.usesDropout() {
			// Predictions and losses come from the whole model, but gradients from a second pass with dropout.
			l.forward(true)
			l.judge(s.dropped, s.unused, delta, true)
		}
		l.backward()
	}

	s.recordTimingEvent(2)
	at := int64(0)
	fetch := func(r *deviceBuffer, floats int) {
		s.lane.Download(s.down, at, r.at, 4*int64(floats), s.stream)
		at += 4 * int64(floats)
	}
	fetch(&s.predictions, in.N*plan.Outputs)
	if evaluate {
		fetch(&s.losses, in.N)
	}
	if learn {
		for t := range s.rows {
			fetch(&s.rows[t], len(p.Rows[t]))
		}
		fetch(&s.grads, len(s.dense))
	}
	s.recordTimingEvent(3)
	s.lane.Sync(s.stream)
	return s.lane.Do()
}

func (s *stepper) recordTimingEvent(i int) {
	if len(s.marks) > 0 {
		s.lane.RecordEvent(s.marks[i], s.stream)
	}
}

// PhaseTimes holds the device time of each phase of a batch.
type PhaseTimes struct{ Upload, Compute, Download time.Duration }

// EnableTiming enables timing on a Stepper of this package. The returned function reports the times of the last batch. From
// then on, the Stepper uses only one GPU.
func EnableTiming(st engine.Stepper) (func() (PhaseTimes, error), error) {
	if several, ok := st.(*multiGPUStepper); ok {
		several.steppers, st = several.steppers[:1], several.steppers[0]
	}
	s, ok := st.(*stepper)
	if !ok || s.lane == nil {
		return nil, errors.Join(errors.New("cuda: the stepper does not run on a GPU"), st.Err())
	}
	s.marks = make([]driver.Event, 4)
	for i := range s.marks {
		s.lane.CreateTimingEvent(&s.marks[i])
	}
	if err := s.lane.Do(); err != nil {
		return nil, err
	}
	return func() (PhaseTimes, error) {
		var spans [3]time.Duration
		for i := range spans {
			ms, err := s.lane.Elapsed(s.marks[i], s.marks[i+1])
			if err != nil {
				return PhaseTimes{}, err
			}
			spans[i] = time.Duration(float64(ms) * float64(time.Millisecond))
		}
		return PhaseTimes{spans[0], spans[1], spans[2]}, nil
	}, nil
}

// uploadChangedTensors uploads the dense tensors that have changed.
func (s *stepper) uploadChangedTensors(dense [][]float32) {
	for k, v := range dense {
		at := 4 * s.at[k]
		staged := s.staged.Bytes[at : at+4*int64(len(v))]
		if s.sent && bytes.Equal(staged, floatsAsBytes(v)) {
			continue
		}
		copy(staged, floatsAsBytes(v))
		s.lane.Upload(s.params.at+driver.DevicePointer(at), s.staged, at, int64(len(staged)), s.stream)
	}
	s.sent = true
}

// reserveBuffers sizes all buffers for a batch of n examples. results is the size of the download, in bytes.
func (s *stepper) reserveBuffers(n int, look []engine.Lookup, learn bool, results int64) error {
	plan, d := s.m.plan, s.workspace
	k := plan.Outputs
	if err := d.pin(&d.up, s.b.end); err != nil {
		return err
	}
	if err := d.pin(&d.down, results); err != nil {
		return err
	}
	if err := d.pin(&d.staged, 4*int64(max(1, len(s.dense)))); err != nil {
		return err
	}
	d.requestCapacity(&d.in, int(s.b.end/4))
	d.requestCapacity(&d.params, len(s.dense))
	for _, r := range []*deviceBuffer{&d.base, &d.scores, &d.dscores, &d.predictions} {
		d.requestCapacity(r, n*k)
	}
	d.requestCapacity(&d.losses, n)
	if s.usesDropout() && learn {
		d.requestCapacity(&d.dropped, n*k)
		d.requestCapacity(&d.unused, n)
	}
	if f := plan.FM; f != nil {
		d.requestCapacity(&d.sums, n*k*f.Dim)
	}
	if x := plan.Interaction; x != nil {
		d.requestCapacity(&d.vectors, n*x.Vectors*x.Dim)
		d.requestCapacity(&d.dvectors, n*x.Vectors*x.Dim)
		s.reserveLayerBuffers(&d.bottom, x.Bottom, n, learn)
	}
	if plan.Deep != nil {
		d.requestCapacity(&d.deep.acts[0], n*plan.Deep.In)
		d.requestCapacity(&d.deep.grads[0], n*plan.Deep.In)
		s.reserveLayerBuffers(&d.deep, plan.Deep.Layers, n, learn)
	}
	if c := plan.Cross; c != nil {
		in := plan.Deep.In
		widest := 0
		for l, layer := range c.Layers {
			d.requestCapacity(&d.crossX[l], n*in)
			d.requestCapacity(&d.crossT[l], n*in)
			d.requestCapacity(&d.crossU[l], n*layer.Rank)
			widest = max(widest, layer.Rank)
		}
		d.requestCapacity(&d.crossDX, n*in)
		d.requestCapacity(&d.crossDT, n*in)
		d.requestCapacity(&d.crossDU, n*widest)
	}
	if learn {
		d.requestCapacity(&d.grads, len(s.dense))
		parts := 0
		for _, t := range plan.Tensors {
			blocks := ceilDiv(n, sumRows)
			if len(t.Shape) == 2 {
				blocks = max(splitKCount(t.Shape[0], t.Shape[1], n), 1)
			}
			parts = max(parts, t.Len()*blocks)
		}
		if f := plan.FM; f != nil && f.DenseFactors >= 0 {
			parts = max(parts, plan.Tensors[f.DenseFactors].Len()*ceilDiv(n, sumRows))
		}
		for t := range look {
			d.requestCapacity(&d.rows[t], len(look[t].Unique)*plan.Tables[t].Dim)
			parts = max(parts, s.b.tables[t].counts.partial*plan.Tables[t].Dim)
		}
		d.requestCapacity(&d.parts, parts)
	}
	// If the parameter buffer is reallocated, the parameters must be uploaded again.
	before := d.params.at
	err := d.growDeviceBuffers()
	s.sent = s.sent && before == d.params.at
	return err
}

// reserveLayerBuffers requests the buffers for a stack of ReLU layers, except for its input.
func (s *stepper) reserveLayerBuffers(x *layerBuffers, layers []engine.Layer, n int, learn bool) {
	for l, layer := range layers {
		s.requestCapacity(&x.acts[l+1], n*layer.Out)
		if learn {
			s.requestCapacity(&x.grads[l+1], n*layer.Out)
		}
		if layer.Gain >= 0 {
			s.requestCapacity(&x.norms[l], n*layer.Out)
			s.requestCapacity(&x.invs[l], n)
			s.requestCapacity(&x.before[l], n*layer.Out)
		}
	}
}
