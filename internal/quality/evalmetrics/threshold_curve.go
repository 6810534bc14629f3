package evalmetrics

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
)

// A Point is the result of flagging the rows whose probability is At or more. The points of a Curve make up both the precision-recall
// curve and the ROC curve.
type Point struct {
	At                float64 `json:"at"`
	Precision         float64 `json:"precision"`
	Recall            float64 `json:"recall"` // recall, also called the true positive rate
	FalsePositiveRate float64 `json:"false_positive_rate"`
	Share             float64 `json:"share"` // flagged rows as a share of all rows
}

// A Curve has one Point for each distinct probability, from the highest to the lowest.
type Curve []Point

// ThresholdCurve returns the curve of a binary model. It returns nil for other models, and if the rows do not contain both
// classes.
func (s *PredictionSet) ThresholdCurve() Curve {
	if s.label.Type == tidemill.Regression || s.outputs > 1 || s.likelihoods {
		return nil
	}
	var (
		c            Curve
		hits, misses float64
	)
	order := s.rowsByProbability(0)
	for i := 0; i < len(order); {
		p, before := s.predictions[order[i]], hits+misses
		for ; i < len(order) && s.predictions[order[i]] == p; i++ {
			if row := int(order[i]); s.labels[row] == 1 {
				hits += s.weight(row)
			} else {
				misses += s.weight(row)
			}
		}
		if hits+misses > before {
			c = append(c, Point{At: float64(p), Precision: hits / (hits + misses), Recall: hits, FalsePositiveRate: misses, Share: hits + misses})
		}
	}
	if hits == 0 || misses == 0 {
		return nil
	}
	for i := range c {
		c[i].Recall /= hits
		c[i].FalsePositiveRate /= misses
		c[i].Share /= hits + misses
	}
	return c
}

// Thin reduces c to roughly the given number of points, including the first and the last. It keeps a point whenever the
// sum of recall, false positive rate and scaled logarithm of the flagged share has grown enough. The logarithm
// preserves detail at the few highest probabilities of a rare class.
func (c Curve) Thin(most int) Curve {
	if len(c) <= most {
		return c
	}
	logSpan := -math.Log(c[0].Share)
	length := func(p Point) float64 { return p.Recall + p.FalsePositiveRate + math.Log(p.Share)/logSpan }
	out := Curve{c[0]}
	for _, p := range c[1 : len(c)-1] {
		if length(p)-length(out[len(out)-1]) >= 3/float64(most) {
			out = append(out, p)
		}
	}
	return append(out, c[len(c)-1])
}

// Metrics that a Goal can name.
const (
	Precision = "precision"
	Recall    = "recall"
	Share     = "share"
	AtLeast   = "threshold" // the goal is the threshold itself
)

// A Goal is a target value for a metric, above 0 and at most 1.
type Goal struct {
	Metric string  `json:"metric"`
	Wanted float64 `json:"wanted"`
}

// A Choice is the threshold for a Goal.
type Choice struct {
	Goal
	Threshold *Point `json:"threshold"` // nil if no threshold meets the goal, or if it flags no row
	// AlertsPerDay is the number of rows that the threshold flags in a day of event time. It is nil if the rows have no times.
	AlertsPerDay *float64 `json:"alerts_per_day,omitempty"`
}

// Choose returns the best threshold for a goal:
//
//   - Precision: the one with the highest recall among those with at least that precision.
//   - Recall: the highest one with at least that recall.
//   - Share: the lowest one that flags at most that share of the rows.
//   - AtLeast: the given one.
//
// rowsPerDay is the rate of the rows, or 0 if it is unknown.
func (c Curve) Choose(g Goal, rowsPerDay float64) Choice {
	choice, flagged := Choice{Goal: g, Threshold: c.pointFor(g)}, 0.0
	if choice.Threshold != nil {
		flagged = choice.Threshold.Share
	}
	if rowsPerDay > 0 && c != nil && (choice.Threshold != nil || g.Metric == AtLeast) {
		choice.AlertsPerDay = new(flagged * rowsPerDay)
	}
	return choice
}

// RowsPerDay returns the rate of rows whose event times lie between two Unix milliseconds, or 0 if these are equal.
func RowsPerDay(rows float64, first, last int64) float64 {
	if last <= first {
		return 0
	}
	return rows * float64((24 * time.Hour).Milliseconds()) / float64(last-first)
}

// pointFor returns the point that meets a goal, or nil.
func (c Curve) pointFor(g Goal) *Point {
	const rounding = 1e-12
	best := -1
	for i, p := range c {
		switch {
		case g.Metric == Precision && p.Precision >= g.Wanted-rounding && (best < 0 || p.Recall > c[best].Recall),
			g.Metric == Recall && p.Recall >= g.Wanted-rounding && best < 0,
			g.Metric == Share && p.Share <= g.Wanted+rounding,
			g.Metric == AtLeast && float32(p.At) >= float32(g.Wanted):
			best = i
		}
	}
	if best < 0 {
		return nil
	}
	p, below := c[best], math.Inf(-1)
	if best+1 < len(c) {
		below = c[best+1].At
	}
	p.At = shortDecimalBetween(below, p.At)
	if g.Metric == AtLeast {
		p.At = g.Wanted
	}
	return &p
}

// shortDecimalBetween returns a short decimal just under hi and above lo, which are float32 values. A client that uses it as
// a threshold flags the same rows, whether it reads predictions in binary or as printed text.
func shortDecimalBetween(lo, hi float64) float64 {
	printed := func(x float64) float64 {
		v, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'g', -1, 32), 64)
		return v
	}
	lo, top := max(lo, printed(lo)), min(hi, printed(hi))
	for digits := 5; digits <= 12 && top > 0; digits++ {
		scale := math.Pow10(digits - 1 - int(math.Floor(math.Log10(top))))
		if v := math.Floor(top*scale) / scale; v > lo && v <= top {
			return v
		}
	}
	return hi
}

// Low returns the results at the thresholds 0.05, 0.02, 0.01, 0.005 and so on, in rising order. It leaves out a threshold that flags
// no more rows than the next higher one, and ends with the first that finds all positives.
func (c Curve) Low() []Threshold {
	var (
		out []Threshold
		n   int // the number of points that reach the threshold
	)
	for exponent := 1; exponent <= 8; exponent++ {
		for _, digit := range []float64{5, 2, 1} {
			at, before := digit/math.Pow10(exponent), n
			if n > 0 && c[n-1].Recall == 1 {
				break
			}
			for n < len(c) && c[n].At >= at {
				n++
			}
			p := n - 1
			if at < 0.1 && n > before {
				out = append(out, Threshold{At: at, Precision: &c[p].Precision, Recall: &c[p].Recall, Share: c[p].Share})
			}
		}
	}
	slices.Reverse(out)
	return out
}
