package onnx

import (
	"errors"
	"fmt"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// A runContext holds the scratch memory and the budget for running ops. It is used by one goroutine at a time.
type runContext struct {
	gemm *kernel.Gemm
	// left is the run's remaining budget. One unit pays for one tensor element or for a hundred multiplications. Graphs
	// have no loops, so the budget also limits the running time.
	left int
	// space is an arena from which the float tensors of a run are allocated in sequence. If it is nil, each tensor is
	// allocated separately and may outlive the run.
	space []float32
	used  int
	trace func(n *node, in []*tensor) // optional hook that is called before each step
}

func newRunContext() *runContext { return &runContext{gemm: kernel.NewGemm(kernel.Best())} }

// Budgets for a run, in tensor elements.
const (
	foldBudget = 1 << 27 // budget for folding constants when the graph is compiled
	rowBudget  = 1 << 20 // budget for each row
)

var errBudget = errors.New("it computes too many values: the limit is a million a row")

// resetForRun prepares m for a new run with the given budget. The new run overwrites the results of the previous one.
func (m *runContext) resetForRun(budget int) { m.left, m.used = budget, 0 }

// chargeElementBudget deducts elements from the run's budget, and panics if that exceeds it. Ops call it before any allocation whose
// size depends on the file. callOpRecoveringPanic turns the panic into an error.
func (m *runContext) chargeElementBudget(elements int) {
	if elements < 0 || elements > m.left {
		panic(errBudget)
	}
	m.left -= elements
}

// allocFloats returns a slice of n elements, which may contain stale values from an earlier run.
func (m *runContext) allocFloats(n int) []float32 {
	m.chargeElementBudget(n)
	if m.space == nil {
		return make([]float32, n)
	}
	if m.used += n; m.used > len(m.space) {
		return make([]float32, n)
	}
	return m.space[m.used-n : m.used : m.used]
}

// growArena enlarges m.space to the size that the last run needed.
func (m *runContext) growArena() {
	if m.used > len(m.space) || m.space == nil {
		m.space = make([]float32, max(1, m.used))
	}
}

// An op computes a node's outputs. The function that built the op has already read the node's attributes.
type op func(m *runContext, in []*tensor) ([]*tensor, error)

// singleOutputOp wraps a function that returns a single tensor as an op, which returns a list of tensors.
func singleOutputOp(f func(m *runContext, in []*tensor) (*tensor, error)) op {
	return func(m *runContext, in []*tensor) ([]*tensor, error) {
		t, err := f(m, in)
		return []*tensor{t}, err
	}
}

// callOpRecoveringPanic calls f and turns a panic into an error. A damaged file can cause one, for example with an impossible shape.
func callOpRecoveringPanic(f op, m *runContext, in []*tensor) (out []*tensor, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case error:
			err = r
			if !errors.Is(r, errBudget) {
				err = fmt.Errorf("its inputs are invalid: %w", r)
			}
		default:
			err = fmt.Errorf("its inputs are invalid: %v", r)
		}
	}()
	return f(m, in)
}
