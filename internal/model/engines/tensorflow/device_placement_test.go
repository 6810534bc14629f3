//go:build tensorflow

package tensorflow

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	tf "github.com/tensorflow/tensorflow/tensorflow/go"
	"github.com/tensorflow/tensorflow/tensorflow/go/op"

	"github.com/tidemill/tidemill"
)

// placeOnCPU moves only the operations that have no deterministic GPU kernel.
func TestPlaceOnCPU(t *testing.T) {
	if _, err := load(); err != nil {
		t.Fatal(err)
	}
	s := op.NewScope()
	x := op.Placeholder(s.SubScope("x"), tf.Float)
	op.SoftmaxCrossEntropyWithLogits(s, op.MatMul(s, x, x), x)
	op.SparseSoftmaxCrossEntropyWithLogits(s, x, op.Placeholder(s.SubScope("label"), tf.Int64))
	g, err := s.Finalize()
	var definition bytes.Buffer
	if err == nil {
		_, err = g.WriteTo(&definition)
	}
	if err != nil {
		t.Fatal(err)
	}
	placed, err := placeOnCPU(definition.Bytes())
	g = tf.NewGraph()
	if err := errors.Join(err, g.Import(placed, "")); err != nil || len(g.Operations()) != 5 {
		t.Fatalf("%d operations, error %v", len(g.Operations()), err)
	}
	for _, o := range g.Operations() {
		if (o.Device() == cpuDevice) != strings.Contains(o.Type(), "Softmax") {
			t.Errorf("%s is placed on %q", o.Type(), o.Device())
		}
	}
}

// Runs that follow each other share one of TensorFlow's sessions, and only concurrent runs need more.
func TestSessionsAreReused(t *testing.T) {
	if _, err := load(); err != nil {
		t.Fatal(err)
	}
	p := &sessionPool{target: target{device: CPU, threads: 1}, graph: tf.NewGraph()}
	first, err1 := p.take()
	second, err2 := p.take()
	p.put(first)
	third, err3 := p.take()
	if err := errors.Join(err1, err2, err3); err != nil || first == second || third != first {
		t.Errorf("sessions %p, %p and %p, error %v", first, second, third, err)
	}
}

// checkPlacement parses real run metadata. A product on the CPU passes if the CPU is wanted, and gives an error that
// names the operation if a GPU is wanted.
func TestPlacement(t *testing.T) {
	if _, err := load(); err != nil {
		t.Fatal(err)
	}
	s := op.NewScope()
	x := op.Placeholder(s.SubScope("x"), tf.Float, op.PlaceholderShape(tf.MakeShape(2, 2)))
	y := op.MatMul(s.SubScope("layer"), x, x)
	g, err := s.Finalize()
	if err != nil {
		t.Fatal(err)
	}
	run := newSession(&sessionPool{target: target{device: CPU, threads: 1}, graph: g}, []tf.Output{x})
	fill(run, 0, float32s, []float32{1, 2, 3, 4}, 2, 2)
	p, dst := &program{feeds: []int{0}, fetches: []tf.Output{y}}, make([]float32, 4)
	run.prove = "CPU"
	if err := run.run(p, [][]float32{dst}); err != nil || dst[3] != 22 || run.prove != "" {
		t.Fatalf("on the processor: %v, error %v", dst, err)
	}
	run.prove = "GPU"
	err = run.run(p, [][]float32{dst})
	if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), `MatMul ("layer/MatMul")`) || !strings.Contains(err.Error(), "not on a GPU") || !strings.Contains(err.Error(), "--device") {
		t.Errorf("on a GPU: %v", err)
	}
}
