package foreign

import (
	"math"
	"slices"
	"sync"

	"github.com/tidemill/tidemill/internal/foreign/forest"
	"github.com/tidemill/tidemill/internal/kernel"
)

// link turns the sums of trees into predictions.
type link uint8

const (
	identity  link = iota
	logit          // 1/(1+e⁻ᵏˣ), for each output alone
	softmax        // over all outputs
	logarithm      // eˣ
	root           // x², with the sign of x
	intensity      // ln(1+eˣ)
)

// treeModel is an ensemble with what its sums mean.
type treeModel struct {
	forest *forest.Forest
	link   link
	scale  float64 // k of logit; 0 is 1
	narrow bool    // columns are float32

	rows sync.Pool // of *[]float64
}

// blockRows is how many rows are turned from columns to rows, and computed, at a time.
const blockRows = 256

// sums calls f with the sums of some rows, which it may change, and the first row's number.
func (t *treeModel) sums(in []Values, n int, f func(sums []float64, from int)) {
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
					x[r*width+c] = float32Of(v)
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
	t.sums(in, n, func(sums []float64, from int) {
		switch t.link {
		case logit:
			for i, z := range sums {
				sums[i] = sigmoidOf(t.factor() * z)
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

func (t *treeModel) factor() float64 {
	if t.scale == 0 {
		return 1
	}
	return t.scale
}

func (t *treeModel) logOdds(dst []float64, in []Values, n, class int) error {
	outputs := t.forest.Outputs()
	t.sums(in, n, func(sums []float64, from int) {
		for i := range len(sums) / outputs {
			row := sums[i*outputs : (i+1)*outputs]
			if t.link == softmax {
				dst[from+i] = oddsAmong(row, class)
			} else {
				dst[from+i] = t.factor() * row[class]
			}
		}
	})
	return nil
}

// softmaxOf makes probabilities of scores, in place.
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

// oddsAmong returns the log-odds of a class under a row of scores: x[class] - ln Σ e^x of the others.
func oddsAmong(x []float64, class int) float64 {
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
