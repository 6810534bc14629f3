package onnx

import (
	"errors"
	"fmt"

	"github.com/tidemill/tidemill/internal/kernel"
)

// machine is what ops compute with, for one goroutine.
type machine struct {
	gemm *kernel.Gemm
	// left is how many more elements, or products of a hundred, the run may make: graphs have no loops, so that bounds its time as well.
	left int
	// space is where the float tensors of a run lie, each taking the next part; nil: each has memory of its own, to be kept.
	space []float32
	used  int
	trace func(n *node, in []*tensor) // is called before each step; may be nil
}

func newMachine() *machine { return &machine{gemm: kernel.NewGemm(kernel.Best())} }

// Limits on a run.
const (
	foldRoom = 1 << 27 // elements that are computed once
	rowRoom  = 1 << 20 // elements for a row
)

var errRoom = errors.New("it makes more numbers than a model for single rows may: at most a million a row")

// begin makes m ready for another run. What the one before returned is overwritten.
func (m *machine) begin(room int) { m.left, m.used = room, 0 }

// spend takes elements from the run's room. Ops call it before they make anything whose size the file decides; sound turns the panic into an error.
func (m *machine) spend(elements int) {
	if elements < 0 || elements > m.left {
		panic(errRoom)
	}
	m.left -= elements
}

// floats returns a slice to write to; what is in it is left over from another run.
func (m *machine) floats(n int) []float32 {
	m.spend(n)
	if m.space == nil {
		return make([]float32, n)
	}
	if m.used += n; m.used > len(m.space) {
		return make([]float32, n)
	}
	return m.space[m.used-n : m.used : m.used]
}

// keep has the next runs find the space that the last one needed.
func (m *machine) keep() {
	if m.used > len(m.space) || m.space == nil {
		m.space = make([]float32, max(1, m.used))
	}
}

// op computes a node's outputs. Attributes were read once, by its maker.
type op func(m *machine, in []*tensor) ([]*tensor, error)

// one makes an op of a function with one output.
func one(f func(m *machine, in []*tensor) (*tensor, error)) op {
	return func(m *machine, in []*tensor) ([]*tensor, error) {
		t, err := f(m, in)
		return []*tensor{t}, err
	}
}

// sound turns what an op did not expect, such as a shape that a damaged file made up, into an error.
func sound(f op, m *machine, in []*tensor) (out []*tensor, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case error:
			if err = r; !errors.Is(r, errRoom) {
				err = fmt.Errorf("its inputs do not fit: %w", r)
			}
		default:
			err = fmt.Errorf("its inputs do not fit: %v", r)
		}
	}()
	return f(m, in)
}
