package foreign

import (
	"math"
	"slices"
	"sync"

	"github.com/tidemill/tidemill/internal/compute/foreign/forest"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// A linkFunction is the function that turns the sums of trees into predictions.
type linkFunction uint8

const (
	identity  linkFunction = iota
	logit                  // 1/(1+e⁻ᵏˣ), applied to each output separately
	softmax                // softmax over all outputs
	logarithm              // log link: the prediction is eˣ
	root                   // square-root link: the prediction is x², with the sign of x
	intensity              // softplus: the prediction is ln(1+eˣ)
)

// treeModel is a tree ensemble with its link function.
type treeModel struct {
	forest *forest.Forest
	link   linkFunction
	scale  float64 // factor k of the logit link; 0 means 1
	narrow bool    // true if inputs are rounded to float32

	rows sync.Pool // pool of *[]float64 scratch buffers
}

// blockRows is the number of rows that are transposed to row-major order and computed at a time.
const blockRows = 256

// sumTreeOutputs computes the tree sums block by block. It calls f with each block's sums, which f may modify, and the index of
// the block's first row.
func (t *treeModel) sumTreeOutputs(in []Values, n int, f func(sums []float64, from int)) {
	outputs, width := t.forest.Outputs(), len(in)
	need := blockRows * (width + outputs)
	kept, _ := t.rows.Get().(*[]float64)
	if kept == nil {
		kept = new([]float64)
	}
	*kept = slices.Grow((*kept)[:0], need)[:need]
	defer t.rows.Put(kept)
	for from := 0; from < n; from += blockRows {
		rows := min(blockRows, n-from)
		x, sums := (*kept)[:rows*width], (*kept)[need-rows*outputs:]
		for c := range in {
			column := in[c].Numbers[from : from+rows]
			if t.narrow {
				for r, v := range column {
					x[r*width+c] = roundToFloat32(v)
				}
				continue
			}
			for r, v := range column {
				x[r*width+c] = v
			}
		}
		t.forest.Sum(sums, x, rows, width)
		f(sums, from)
	}
}

func (t *treeModel) predict(dst []float64, in []Values, n int) error {
	outputs := t.forest.Outputs()
	t.sumTreeOutputs(in, n, func(sums []float64, from int) {
		switch t.link {
		case logit:
			for i, z := range sums {
				sums[i] = sigmoidOf(t.scaleFactor() * z)
			}
		case softmax:
			for i := 0; i < len(sums); i += outputs {
				softmaxOf(sums[i : i+outputs])
			}
		case logarithm:
			for i, z := range sums {
				sums[i] = kernel.Exp(z)
			}
		case intensity:
			for i, z := range sums {
				sums[i] = max(z, 0) + kernel.Log1p(kernel.Exp(-math.Abs(z)))
			}
		case root:
			for i, z := range sums {
				sums[i] = math.Copysign(z*z, z)
			}
		}
		copy(dst[from*outputs:], sums)
	})
	return nil
}

func (t *treeModel) scaleFactor() float64 {
	if t.scale == 0 {
		return 1
	}
	return t.scale
}

func (t *treeModel) logOdds(dst []float64, in []Values, n, class int) error {
	outputs := t.forest.Outputs()
	t.sumTreeOutputs(in, n, func(sums []float64, from int) {
		for i := range len(sums) / outputs {
			row := sums[i*outputs : (i+1)*outputs]
			if t.link == softmax {
				dst[from+i] = softmaxLogOdds(row, class)
			} else {
				dst[from+i] = t.scaleFactor() * row[class]
			}
		}
	})
	return nil
}

// softmaxOf converts scores to probabilities in place.
func softmaxOf(x []float64) {
	most, sum := slices.Max(x), 0.0
	for i, v := range x {
		x[i] = kernel.Exp(v - most)
		sum += x[i]
	}
	for i := range x {
		x[i] /= sum
	}
}

// softmaxLogOdds returns the log-odds of a class given the softmax scores x: x[class] - ln Σ e^x over the other classes.
func softmaxLogOdds(x []float64, class int) float64 {
	most, sum := math.Inf(-1), 0.0
	for i, v := range x {
		if i != class {
			most = math.Max(most, v)
		}
	}
	for i, v := range x {
		if i != class {
			sum += kernel.Exp(v - most)
		}
	}
	return x[class] - (most + kernel.Log(sum))
}
