package optim

import (
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Schedule kinds.
const (
	Constant    = "constant"     // the scale is 1
	Warmup      = "warmup"       // the scale is 1 after the warm-up; the other kinds may have a warm-up too
	InverseSqrt = "inverse_sqrt" // the scale is 1/√(1 + t/Over)
	Exponential = "exponential"  // the scale is Factor^(t/Over)
	Cosine      = "cosine"       // the scale falls from 1 to Factor along half a cosine during Over examples, then stays there
	Points      = "points"       // the scale is linear between points, and constant after the last
)

// MaxPoints is the largest number of a schedule's points.
const MaxPoints = 64

// Schedules returns the names of all schedule kinds.
func Schedules() []string {
	return []string{Constant, Warmup, InverseSqrt, Exponential, Cosine, Points}
}

// CheckSchedule returns an error that wraps tidemill.ErrInvalid if s has an unknown kind or invalid values. s may be
// nil.
func CheckSchedule(s *tidemill.Schedule) error {
	if s == nil {
		return nil
	}
	if s.Warmup < 0 || s.Over < 0 {
		return tidemill.Invalid("schedule %s: warmup (%d) or over (%d) is negative", "give numbers of examples, 0 or more", s.Kind, s.Warmup, s.Over)
	}
	needsOver := false
	switch s.Kind {
	case Constant:
	case Warmup:
		if s.Warmup == 0 {
			return tidemill.Invalid("schedule warmup: warmup is 0", "give the number of examples of linear warm-up")
		}
	case InverseSqrt:
		needsOver = true
	case Exponential:
		needsOver = true
		if !(s.Factor > 0 && s.Factor <= 1) {
			return tidemill.Invalid("schedule exponential: factor is %v", "give the factor per period, above 0 and at most 1", s.Factor)
		}
	case Cosine:
		needsOver = true
		if !(s.Factor >= 0 && s.Factor <= 1) {
			return tidemill.Invalid("schedule cosine: factor is %v", "give the final fraction of the learning rate, 0 to 1", s.Factor)
		}
	case Points:
		if !ArePointsValid(s.Points) {
			return tidemill.Invalid("schedule points: the points are invalid", PointsAdvice)
		}
	default:
		kinds := Schedules()
		remedy := fmt.Sprintf("use one of %v", kinds)
		if near := tidemill.Nearest(s.Kind, kinds); near != "" && s.Kind != "" {
			remedy = "did you mean " + near + "?"
		}
		return tidemill.Invalid("unknown schedule %q", remedy, s.Kind)
	}
	if needsOver && s.Over == 0 {
		return tidemill.Invalid("schedule %s: over is 0", "give a number of examples", s.Kind)
	}
	return nil
}

// PointsAdvice says which points ArePointsValid accepts.
const PointsAdvice = "give 1 to 64 pairs of examples, which rise from 0, and a factor from 0 to 1, e.g. [[0, 1], [50000, 0.1]]"

// ArePointsValid reports whether Scale can use a schedule's points.
func ArePointsValid(points [][]float64) bool {
	for i, p := range points {
		if len(p) != 2 || !(p[1] >= 0 && p[1] <= 1) || i == 0 && p[0] != 0 || i > 0 && !(p[0] > points[i-1][0]) {
			return false
		}
	}
	return len(points) > 0 && len(points) <= MaxPoints
}

// betweenPoints returns the factor of a schedule's points after some examples.
func betweenPoints(points [][]float64, examples float64) float64 {
	for i, to := range points[1:] {
		if examples < to[0] {
			from := points[i]
			return from[1] + float64((to[1]-from[1])*((examples-from[0])/(to[0]-from[0])))
		}
	}
	return points[len(points)-1][1]
}

// Scale returns the factor for the learning rate after the job has trained the given number of examples. The factor is
// in [0, 1], and is 1 for a nil schedule. During the warm-up it is (examples+1)/Warmup, so it reaches 1 with the last
// warm-up example. In the formulas of the schedule kinds, t counts the examples after the warm-up. Points count all
// examples, and apply during the warm-up too. The bits of the result depend only on the arguments. s must have passed
// CheckSchedule.
func Scale(s *tidemill.Schedule, examples int64) float32 {
	if s == nil {
		return 1
	}
	examples = max(examples, 0)
	if s.Kind == Points {
		warmup := min(1, float64(examples+1)/float64(max(1, s.Warmup)))
		return float32(warmup * betweenPoints(s.Points, float64(examples)))
	}
	if examples < s.Warmup {
		return float32(float64(examples+1) / float64(s.Warmup))
	}
	t := float64(examples-s.Warmup) / float64(max(s.Over, 1))
	switch s.Kind {
	case InverseSqrt:
		return float32(1 / math.Sqrt(1+t))
	case Exponential:
		return float32(kernel.Exp(t * kernel.Log(s.Factor)))
	case Cosine:
		half := 0.5 * (1 + kernel.CosPi(min(t, 1)))
		return float32(s.Factor + float64((1-s.Factor)*half))
	}
	return 1
}
