package feature

import (
	"fmt"
	"math"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// fixedTransform is a fixed, unlearned transform of a feature's numbers. To add a step, add a field to tidemill.FeatureSpec
// and an entry to fixedTransforms.
type fixedTransform struct {
	key string // the step's key in a spec
	// describe returns the feature's setting for this step, for messages and for comparing specs. It returns "" if the
	// feature does not use the step.
	describe func(f *tidemill.FeatureSpec) string
	// check returns the problem with the feature's setting, if any, and its remedy.
	check func(f *tidemill.FeatureSpec) (what, remedy string)
	// make returns a function that transforms a column's values in place. NaN marks a missing value and must be
	// preserved.
	make func(f *tidemill.FeatureSpec) func(x []float64)
	// bounded is set if the step maps every finite value into the range of a float32.
	bounded bool
	// legacy is set for the oldest steps. The fingerprint of learned state hashes their settings at a different
	// position than those of other steps, so that stored fingerprints stay valid.
	legacy bool
}

// fixedTransforms returns all steps, in the order in which they are applied.
func fixedTransforms() []fixedTransform { return []fixedTransform{subtract, clip, log1p, steps} }

// HasFixedTransforms reports whether a feature applies any numeric step to its column.
func HasFixedTransforms(f *tidemill.FeatureSpec) bool {
	for _, s := range fixedTransforms() {
		if s.describe(f) != "" {
			return true
		}
	}
	return false
}

// Shift returns the constant that a feature subtracts from its column. It also reports whether that is the only change
// that the feature makes to the numbers.
func Shift(f *tidemill.FeatureSpec) (by float64, only bool) {
	rest := *f
	rest.Subtract = 0
	return f.Subtract, !HasFixedTransforms(&rest)
}

var subtract = fixedTransform{
	key: "subtract", legacy: true,
	describe: func(f *tidemill.FeatureSpec) string {
		if f.Subtract == 0 {
			return ""
		}
		return fmt.Sprintf("subtract: %v", f.Subtract)
	},
	check: func(f *tidemill.FeatureSpec) (what, remedy string) {
		if !(math.Abs(f.Subtract) <= math.MaxFloat64) {
			what = "subtract must be a finite number"
		}
		return what, ""
	},
	make: func(f *tidemill.FeatureSpec) func([]float64) {
		minus := f.Subtract
		return func(x []float64) {
			for i := range x {
				x[i] -= minus
			}
		}
	},
}

var clip = fixedTransform{
	key: "clip", legacy: true, bounded: true,
	describe: func(f *tidemill.FeatureSpec) string {
		if len(f.Clip) != 2 {
			return ""
		}
		return fmt.Sprintf("clip: [%v, %v]", f.Clip[0], f.Clip[1])
	},
	check: func(f *tidemill.FeatureSpec) (what, remedy string) {
		const write = "write clip: [low, high]"
		switch {
		case f.Clip == nil:
		case len(f.Clip) != 2:
			return fmt.Sprintf("clip takes two numbers, not %d", len(f.Clip)), write
		case !(math.Abs(f.Clip[0]) <= math.MaxFloat32 && math.Abs(f.Clip[1]) <= math.MaxFloat32):
			return "clip bounds must be finite 32-bit numbers", ""
		case f.Clip[0] >= f.Clip[1]:
			return fmt.Sprintf("clip's low %s is not below its high %s", numtext.Exact(f.Clip[0]), numtext.Exact(f.Clip[1])), write
		}
		return "", ""
	},
	make: func(f *tidemill.FeatureSpec) func([]float64) {
		lo, hi := f.Clip[0], f.Clip[1]
		return func(x []float64) {
			for i, v := range x {
				if v < lo {
					x[i] = lo
				} else if v > hi {
					x[i] = hi
				}
			}
		}
	},
}

// log1p is sign(x)·log(1+|x|).
var log1p = fixedTransform{
	key: "log1p", legacy: true, bounded: true,
	describe: func(f *tidemill.FeatureSpec) string {
		if !f.Log1p {
			return ""
		}
		return "log1p"
	},
	check: func(*tidemill.FeatureSpec) (what, remedy string) { return "", "" },
	make:  func(*tidemill.FeatureSpec) func([]float64) { return logarithm },
}

// logSize is the length of logTable.
const logSize = 4096

// logTable holds math.Log1p of the whole numbers from 0 on. Its 32 KiB fit in the L1 cache.
var logTable = sync.OnceValue(func() []float64 {
	t := make([]float64, logSize)
	for i := range t {
		t[i] = math.Log1p(float64(i))
	}
	return t
})

func logarithm(x []float64) {
	logs := logTable()
	for i, v := range x {
		// Most values are small counts, whose logarithms are in the table.
		if k := uint(int(v)) % logSize; math.Float64bits(float64(int(k))) == math.Float64bits(v) {
			x[i] = logs[k]
			continue
		}
		x[i] = math.Copysign(math.Log1p(math.Abs(v)), v)
	}
}
