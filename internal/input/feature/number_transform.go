package feature

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// numberTransform is the pipeline of a numeric feature: impute, apply the steps, standardize.
type numberTransform struct {
	col     int
	imputes bool
	impute  float64 // impute is the value that replaces a null. If the spec gives none, it is chosen so that a null ends up as 0.
	blanks  bool    // true if missing and infinite values are passed on as NaN
	isRest  bool    // true in the result of restOf
	steps   []func(x []float64)
	bounded bool // true if the steps map every finite value into the range of a float32
	moments int  // index of the feature's running moments in the state; -1 if it is not standardized

	element, length int // index within a vector, and the vector's length; both 0 for a plain number
}

func newNumberTransform(f *tidemill.FeatureSpec, col int) numberTransform {
	n := numberTransform{col: col, impute: f.Subtract, moments: -1, length: f.Length}
	if f.Impute != nil {
		n.imputes, n.impute = true, *f.Impute
	}
	for _, s := range fixedTransforms() {
		if s.describe(f) != "" {
			n.steps, n.bounded = append(n.steps, s.make(f)), n.bounded || s.bounded
		}
	}
	return n
}

// loadAndTransform writes the column's values to x and applies all steps to them.
func (n *numberTransform) loadAndTransform(x []float64, w *Workspace, arr arrow.Array) error {
	var err error
	if n.length > 0 {
		err = loadVectorElement(x, arr, n.element, n.length)
	} else {
		err = loadNumbers(x, arr, &w.millis)
	}
	if err != nil {
		return err
	}
	n.transform(x)
	if bitmap, _ := validityBitmap(arr); bitmap != nil { // the nulls are filled last, because the steps' branches would mispredict them
		w.imputed[0] = n.impute
		n.transform(w.imputed[:])
		fillNulls(x, arr, w.imputed[0])
	}
	return nil
}

// transform applies all steps to x.
func (n *numberTransform) transform(x []float64) {
	if n.blanks {
		for i, v := range x {
			if v-v != 0 {
				x[i] = math.NaN()
			}
		}
	}
	for _, change := range n.steps {
		change(x)
	}
}

// standardize finishes the pipeline by replacing x with (x-mean)/deviation. A null becomes 0 unless a value was imputed
// for it.
func (n *numberTransform) standardize(x []float64, arr arrow.Array, st *State) {
	if n.moments < 0 {
		return
	}
	scaler := st.scaler(n.moments)
	for i, v := range x {
		x[i] = scaler.standardize(v)
	}
	if !n.imputes {
		fillNulls(x, arr, 0)
	}
}

// writeMatrixColumn writes the values x to column j of the row-major matrix dst, which has width columns. It clamps them to the
// range of a float32.
func writeMatrixColumn(dst []float32, x []float64, j, width int) {
	for _, v := range x {
		dst[j] = toFiniteFloat32(v)
		j += width
	}
}

// toFiniteFloat32 converts v to a float32 without overflow. NaN stays NaN.
func toFiniteFloat32(v float64) float32 { return float32(clamp(v, -math.MaxFloat32, math.MaxFloat32)) }
