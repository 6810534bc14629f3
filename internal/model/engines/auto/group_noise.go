package auto

import "github.com/tidemill/tidemill"

// From edition 5 on, a regression learns how much noisier than others the rows with each category, and with each bucket of a
// number, are. A row's noise is the product of these factors. Errors are divided by it before the histograms count them
// (error_quantiles.go).

const (
	categorySlots = 1024 // number of slots that the values of all categorical columns are hashed to
	noiseMemory   = 1000 // number of rows beyond which old ones fade from a slot
	noisePrior    = 10   // number of ordinary rows with which a slot begins
	mostNoise     = 50   // limit on a row's noise, and on its inverse
	mostMissRatio = 6    // limit on an error, in units of its expected size
)

// groupNoise has two values per slot: the weight of its rows, and by how much their mean absolute error exceeds what the
// other columns predict, as a share. The slots of the categories come first.
type groupNoise []float32

// noisyNumbers returns how many of the dense numbers have slots. A very wide job has none, to keep its state small.
func (p *paramLayout) noisyNumbers() int {
	if p.per < 4 {
		return 0
	}
	return p.numbers - min(p.numbers, p.forecasts+min(1, p.forecasts))
}

// noiseSlotCount returns the number of slots of the job.
func (p *paramLayout) noiseSlotCount() int { return categorySlots + p.noisyNumbers()*codes }

// noiseSlots appends the slots of row i to dst. numbers and treeCodes are those of its batch.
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

// factor returns the factor of a slot. It is 1 unless the slot's excess is more than chance explains, so that the many
// columns that say nothing about the noise do not add up to a wrong answer.
func (g groupNoise) factor(slot int) float64 {
	rows, excess := float64(g[2*slot]), float64(g[2*slot+1])
	evidence := rows * excess * excess / (1 + excess)
	if !(evidence > kGroups) {
		return 1
	}
	return 1 + excess*(1-kGroups/evidence)
}

// ofRow returns the noise of a row with the given slots.
func (g groupNoise) ofRow(slots []int) float64 {
	noise := 1.0
	for _, slot := range slots {
		noise *= g.factor(slot)
	}
	return min(max(noise, 1.0/mostNoise), mostNoise)
}

// add learns from a row whose absolute error was ratio times the expected one.
func (g groupNoise) add(slots []int, ratio, weight float64) {
	ratio = min(ratio, mostMissRatio)
	for _, slot := range slots {
		own := min(max(ratio*g.factor(slot), 1.0/mostNoise), mostNoise)
		rows, excess := min(float64(g[2*slot]), noiseMemory)+weight, float64(g[2*slot+1])
		g[2*slot], g[2*slot+1] = float32(rows), float32(excess+(own-1-excess)*weight/(rows+noisePrior))
	}
}
