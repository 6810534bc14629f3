package feature

import (
	"fmt"
	"math"
	"sync"

	"github.com/tidemill/tidemill"
)

// numberStep turns the numbers of a feature into others by a rule that is not learned. A new one is a field of tidemill.FeatureSpec and an
// entry in numberSteps.
type numberStep struct {
	key string // in a spec
	// says is what the feature says of it, for people and for comparing two specs; "" where it has no such step.
	says func(f *tidemill.FeatureSpec) string
	// check returns what is wrong with that, if anything, and what to do.
	check func(f *tidemill.FeatureSpec) (what, remedy string)
	// make returns what changes a column's values in place. NaN stands for what is missing, and stays.
	make func(f *tidemill.FeatureSpec) func(x []float64)
	// bounded: every finite value becomes small enough for a float32.
	bounded bool
	// first: it was there before learned state had a fingerprint of its steps, and stands elsewhere in that.
	first bool
}

// numberSteps returns those that there are, in the order in which they are applied.
func numberSteps() []numberStep { return []numberStep{subtract, clip, log1p} }

// Changes reports whether a feature has a step, so that its column's numbers are not used as they are.
func Changes(f *tidemill.FeatureSpec) bool {
	for _, s := range numberSteps() {
		if s.says(f) != "" {
			return true
		}
	}
	return false
}

// Shift returns the constant that a feature subtracts from its column. only is false if it changes the numbers in any other way.
func Shift(f *tidemill.FeatureSpec) (by float64, only bool) {
	rest := *f
	rest.Subtract = 0
	return f.Subtract, !Changes(&rest)
}

var subtract = numberStep{
	key: "subtract", first: true,
	says: func(f *tidemill.FeatureSpec) string {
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

var clip = numberStep{
	key: "clip", first: true, bounded: true,
	says: func(f *tidemill.FeatureSpec) string {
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
			return fmt.Sprintf("clip's low %v is not below its high %v", f.Clip[0], f.Clip[1]), write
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
var log1p = numberStep{
	key: "log1p", first: true, bounded: true,
	says: func(f *tidemill.FeatureSpec) string {
		if !f.Log1p {
			return ""
		}
		return "log1p"
	},
	check: func(*tidemill.FeatureSpec) (what, remedy string) { return "", "" },
	make:  func(*tidemill.FeatureSpec) func([]float64) { return logarithm },
}

// logTable is math.Log1p of 0 to 4095: 32 KiB, which stay in a processor's nearest cache.
var logTable = sync.OnceValue(func() []float64 {
	t := make([]float64, 4096)
	for i := range t {
		t[i] = math.Log1p(float64(i))
	}
	return t
})

func logarithm(x []float64) {
	logs := logTable()
	for i, v := range x {
		// Counts are small, most of the time; their logarithms are known.
		if v >= 1 && v < float64(len(logs)) {
			if k := int(v); float64(k) == v {
				x[i] = logs[k]
				continue
			}
		}
		x[i] = math.Copysign(math.Log1p(math.Abs(v)), v)
	}
}
