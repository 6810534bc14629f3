package cuda

import (
	"errors"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/driver"
)

// multiGPUStepper is a Stepper that has one stepper on each of several GPUs. Each batch goes to the GPU with the fewest batches
// in progress, which balances the load of all jobs in the process. Switching GPUs costs no extra transfer, because each
// training round changes the dense parameters, so they must be uploaded anyway.
type multiGPUStepper struct {
	steppers []*stepper
	last     *stepper // stepper that computed the last batch
}

// NewStepper opens the GPUs that the model may use. It skips any GPU that cannot be opened, for example because another
// process has reserved it.
func (m *model) NewStepper() engine.Stepper {
	numbers, err := gpusMatchingSpec(m.device, m.want)
	var open []*stepper
	for _, number := range local.withoutFaultyGPUs(numbers) {
		s := newStepper(m)
		if e := s.acquireThreadAndStream(number); e == nil {
			open = append(open, s)
		} else if err == nil {
			err = e
		}
	}
	if errors.Is(err, driver.ErrLost) { // the GPUs that were opened are lost too, and only err names the faulty one
		open = nil
	}
	switch len(open) {
	case 0:
		s := newStepper(m)
		s.err = deviceError(err)
		return s
	case 1:
		return open[0]
	}
	return &multiGPUStepper{steppers: open, last: open[0]}
}

// acquireStepper chooses the stepper for the next batch. GPUs with equal loads take turns. The caller calls release when the batch is done.
func (s *multiGPUStepper) acquireStepper() *stepper {
	local.choosing.Lock()
	defer local.choosing.Unlock()
	s.last = slices.MinFunc(s.steppers, func(a, b *stepper) int {
		return slices.Compare([]int64{a.gpu.busy, a.gpu.taken}, []int64{b.gpu.busy, b.gpu.taken})
	})
	local.batches++
	s.last.gpu.busy, s.last.gpu.taken = s.last.gpu.busy+1, local.batches
	return s.last
}

func (s *multiGPUStepper) release() {
	local.choosing.Lock()
	defer local.choosing.Unlock()
	s.last.gpu.busy--
}

// Predict implements engine.Stepper.
func (s *multiGPUStepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	defer s.release()
	s.acquireStepper().Predict(dst, in, look, p)
}

// Evaluate implements engine.Stepper.
func (s *multiGPUStepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	defer s.release()
	return s.acquireStepper().Evaluate(in, look, p)
}

// Step implements engine.Stepper.
func (s *multiGPUStepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	defer s.release()
	return s.acquireStepper().Step(in, look, p)
}

// Err implements engine.Stepper.
func (s *multiGPUStepper) Err() error { return s.last.Err() }
