package onnx

import (
	"errors"
	"fmt"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// linearModelOp implements the ops LinearClassifier and LinearRegressor: a dense layer whose outputs may be class scores.
type linearModelOp struct {
	fusedDenseLayer
	labels *tensor
	both   bool // true if a single score determines both classes of a binary classifier
	post   func([]float64)
}

func makeLinearModel(n *node, _ int64) (op, error) {
	weights, bias := n.attrs["coefficients"].floats, n.attrs["intercepts"].floats
	l := &linearModelOp{}
	outputs := max(1, int(n.attrs["targets"].i))
	if n.op == "LinearClassifier" {
		l.labels = classLabelsFromAttrs(n, "classlabels_ints")
		outputs = max(1, len(bias))
		if len(bias) == 0 && l.labels.len() > 2 {
			outputs = l.labels.len()
		}
		l.both = outputs == 1 && l.labels.len() == 2
		if !l.both && l.labels.len() != outputs {
			return nil, fmt.Errorf("%d scores for %d classes", outputs, l.labels.len())
		}
	}
	if len(weights) == 0 || len(weights)%outputs != 0 || len(bias) != 0 && len(bias) != outputs {
		return nil, errors.New("its coefficients and intercepts do not match its number of outputs")
	}
	l.in, l.out = len(weights)/outputs, outputs
	if len(bias) > 0 {
		l.bias = bias
	}
	l.weights.Reset(kernel.Best(), kernel.Float32, l.out, l.in)
	l.weights.PackTransposed(weights)
	var err error
	l.post, err = scorePostTransform(n)
	return l.run, err
}

func (l *linearModelOp) run(m *runContext, in []*tensor) ([]*tensor, error) {
	x, err := in[0].convertTo(float)
	if err != nil {
		return nil, err
	}
	if len(x.shape) == 1 {
		x = x.reshaped([]int{1, len(x.f)})
	}
	scores, err := l.fusedDenseLayer.run(m, []*tensor{x})
	if err != nil {
		return nil, err
	}
	if l.labels == nil && l.post == nil {
		return scores, nil
	}
	_, rows := scores[0].matrixDims()
	s := mapSlice(scores[0].f, func(v float32) float64 { return float64(v) })
	outputs := l.out
	if l.both {
		s, outputs = expandBinaryScores(s, false), 2
	}
	return buildLabelsAndScores(m, s, rows, outputs, l.post, l.labels), nil
}
