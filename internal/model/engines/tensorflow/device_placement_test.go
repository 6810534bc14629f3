//go:build tensorflow

package tensorflow

import (
	"errors"
	"strings"
	"testing"

	tf "github.com/tensorflow/tensorflow/tensorflow/go"
	"github.com/tensorflow/tensorflow/tensorflow/go/op"

	"github.com/tidemill/tidemill"
)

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
	run, err := newSession(g, 1, []tf.Output{x})
	if err != nil {
		t.Fatal(err)
	}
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
