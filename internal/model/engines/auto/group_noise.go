package auto

import (
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// A regression learns how much noisier than the average row those with each category, and with each bucket of
// a number, are. A row's noise is the product of these factors, raised to a power that allows for columns that say the same.
// Errors are divided by it before the histograms count them (error_quantiles.go).
//
// # Stored form: noise and scales
//
// A reader accepts a state with or without this part. S is 1,024, plus 18 for each numeric column other than those that series add; it is
// 1,024 if a numeric column has fewer than four inputs.
//
//	field                                                                                                     type
//	14, and S                                                                                                 2 × u64
//	for each slot, the weight of its rows, and the share by which their error exceeds the mean                2S × f32
//	weight and mean absolute error of the recent rows; their mean log product; the power and its information  5 × f64
//	1 if the job has series, in which case the next three fields follow                                       u64
//	the baseline's histograms, from "rows counted" to "counts" above
//	n, and n labels of new series                                                                             u64, n × f32
//	number of such labels so far; number that the sample stands for                                           u64, f64
//
// With series, N omits the four columns of the series' summary, and a delta's labels, bases and forecasts are in each row's unit. The
// delta's series part is followed by the number 15; four f32 for each row (its noise, the baseline and its error in units of the baseline's
// typical error, and the unit); and a u64 count with that many f32 labels of new series.

const (
	categorySlots = 1024 // number of slots that the values of all categorical columns are hashed to
	noisePrior    = 20   // number of average rows with which a slot begins
	leastEvidence = 3    // squared standard errors, roughly, by which a slot must differ from the average
	mostNoise     = 50   // limit on a row's noise, and on its inverse
	mostMissRatio = 6    // limit on an error, in units of its expected size
	powerPrior    = 10   // information with which the power begins at 1
	mostPower     = 1.25
)

// groupNoise holds what a regression has learned about the noise of groups.
type groupNoise struct {
	// slots has two values per slot: the weight of its rows, and the share by which their mean absolute error exceeds the error of
	// all rows. The slots of the categories come first.
	slots []float32

	weight, unit float64 // weight and mean absolute error of the recent rows
	center       float64 // their mean logProduct
	power, info  float64 // the power, and the information behind it
}

func newGroupNoise(slots int) *groupNoise {
	return &groupNoise{slots: make([]float32, 2*slots), power: 1}
}

func (g *groupNoise) encodeOrDecode(c *codec) {
	c.floats32(g.slots)
	for _, f := range []*float64{&g.weight, &g.unit, &g.center, &g.power, &g.info} {
		c.float(f)
	}
}

// noisyNumbers returns how many of the dense numbers have slots. A very wide job has none, to keep its state small.
func (p *paramLayout) noisyNumbers() int {
	if p.per < 4 {
		return 0
	}
	return p.numbers - min(p.numbers, p.forecasts+min(1, p.forecasts))
}

// noiseSlotCount returns the number of slots of the job.
func (p *paramLayout) noiseSlotCount() int { return categorySlots + p.noisyNumbers()*codes }

// noiseSlots appends the slots of row i to dst. numbers and treeCodes cover its whole batch.
func (v *stateForSteppers) noiseSlots(dst []int, numbers []float32, treeCodes []uint32, i int, counts []edgesBelowValue) []int {
	p := v.plan
	for at, code := range treeCodes[i*len(p.treeGroups):][:len(p.treeGroups)] {
		dst = append(dst, int(tidemill.Mix(p.seeds[p.numbers+p.treeGroups[at]]+uint64(code))%categorySlots))
	}
	row := numbers[i*p.numbers:][:p.numbers]
	countEdgesBelow(counts, v.edges, row)
	for j, x := range row[:p.noisyNumbers()] {
		dst = append(dst, categorySlots+j*codes+v.positionInDistribution(j, x, counts[j]).code)
	}
	return dst
}

// sizeSlot returns the slot of the series whose units have about the given size. Small counts are noisier than large ones.
func sizeSlot(unit float32) int {
	return int(tidemill.Mix(uint64(math.Float32bits(unit)>>24)+golden) % categorySlots) // the exponent, in steps of a factor of 4
}

// logProduct returns the logarithm of the product of the slots' factors. A factor is 1 unless the slot's excess is more than
// chance explains, so that the many columns that say nothing about the noise do not add up to a wrong answer.
func (g *groupNoise) logProduct(slots []int) float64 {
	product := 1.0
	for _, slot := range slots {
		rows, excess := float64(g.slots[2*slot]), max(float64(g.slots[2*slot+1]), 1.0/mostNoise-1)
		if evidence := rows * excess * excess / (1 + excess); evidence > leastEvidence {
			product *= 1 + excess*(1-leastEvidence/evidence)
		}
	}
	return kernel.Log(product)
}

// ofRow returns the noise of a row with the given logProduct.
func (g *groupNoise) ofRow(logProduct float64) float64 {
	return min(max(kernel.Exp(g.power*logProduct), 1.0/mostNoise), mostNoise)
}

// addToSlots learns from a row's absolute error. evidence is the weight with which it counts in its slots, and halfLife is in rows.
// In a slot, later rows weigh more, because a young model's errors are mostly its own.
func (g *groupNoise) addToSlots(slots []int, miss, weight, evidence, halfLife float64) {
	g.weight = g.weight*(1-math.Ln2/halfLife) + weight
	g.unit += weight / g.weight * (miss - g.unit)
	if !(g.unit > 0) {
		return
	}
	for _, slot := range slots {
		rows, excess := min(float64(g.slots[2*slot]), 3*halfLife)+evidence, float64(g.slots[2*slot+1])
		ratio := min(miss/g.unit, mostMissRatio*max(1, 1+excess))
		g.slots[2*slot], g.slots[2*slot+1] = float32(rows), float32(excess+(ratio-1-excess)*min(1, 2*evidence/(rows+noisePrior)))
	}
}

// fitPower takes a Newton step for a row whose absolute error was ratio times the expected one. addToSlots must have had the row.
func (g *groupNoise) fitPower(logProduct, ratio, weight, halfLife float64) {
	g.center += weight / g.weight * (logProduct - g.center)
	from := logProduct - g.center
	g.info = g.info*(1-math.Ln2/halfLife) + weight*from*from
	g.power = min(max(g.power+weight*from*(min(ratio, mostMissRatio)-1)/(g.info+powerPrior), 0), mostPower)
}
