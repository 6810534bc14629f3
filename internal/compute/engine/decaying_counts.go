package engine

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// DecayingCountRule is an update rule for rows of counts that halve at a steady pace of the job's clock. A row is
//
//	[upper part of its time | lower part | rounding error of the first count | counts]
//
// and holds its counts as of its time. A gradient has the same layout. Readers fade a row to the present, so that a row
// changes only when it is counted. A row whose first count has faded away is removed.
//
// A table of such rows has no fallback row. If it is full, an id without a row reads as WriteRowForUnadmittedID.
type DecayingCountRule struct {
	// Replaces is true if a gradient is the new row. The job must then have one lane and no staleness.
	Replaces bool
}

const (
	// FadingHead is the number of values in a row before its counts.
	FadingHead = 3
	// TicksPerHalving is the number of ticks of the clock in which counts halve.
	TicksPerHalving = 64
	// Forgotten is the count below which a row is removed.
	Forgotten = 1.0 / 32

	lowerBits = 24 // a float32 holds every whole number of so many bits
)

// tickFactors holds the factor by which a count fades in each number of ticks below TicksPerHalving.
var tickFactors = func() (factors [TicksPerHalving]float64) {
	for i := range factors {
		factors[i] = kernel.Exp(-math.Ln2 * float64(i) / TicksPerHalving)
	}
	return factors
}()

// DecayFactor returns the factor by which counts fade in a number of ticks. It is 1 for a negative number.
func DecayFactor(ticks int64) float64 {
	const gone = 100 * TicksPerHalving
	switch {
	case ticks <= 0:
		return 1
	case ticks >= gone:
		return 0
	}
	return tickFactors[ticks%TicksPerHalving] * math.Float64frombits(uint64(1023-ticks/TicksPerHalving)<<52)
}

// DecayTickOf returns the time of a row or a gradient.
func DecayTickOf(row []float32) int64 { return int64(row[0])<<lowerBits + int64(row[1]) }

// SetDecayTick sets the time of a row or a gradient.
func SetDecayTick(row []float32, tick int64) {
	row[0], row[1] = float32(tick>>lowerBits), float32(tick&(1<<lowerBits-1))
}

// DecayedCountAt returns the first count of a row, faded to the given time. It is negative for a row that reads as WriteRowForUnadmittedID.
func DecayedCountAt(row []float32, tick int64) float64 {
	if row[FadingHead] < 0 {
		return -1
	}
	return (float64(row[FadingHead]) + float64(row[2])) * DecayFactor(tick-DecayTickOf(row))
}

// WriteRowForUnadmittedID writes the values that a full table returns for an id without a row.
func WriteRowForUnadmittedID(dst []float32) {
	clear(dst)
	dst[FadingHead] = -1
}

// SetTickOfUnadmittedRows sets the time of those gradients, of dim values each, that still read as WriteRowForUnadmittedID.
// A full table learns the present from them; see PresentTick.
func SetTickOfUnadmittedRows(grads []float32, dim int, tick int64) {
	for grad := range slices.Chunk(grads, dim) {
		if grad[FadingHead] < 0 {
			SetDecayTick(grad, tick)
		}
	}
}

// PresentTick returns the newest time among gradients of dim values each. Rows that have faded away by then may be removed.
// It returns 0 unless r.Replaces is set: other jobs read such rows too, so an earlier removal would change their results.
func (r DecayingCountRule) PresentTick(grads []float32, dim int) (tick int64) {
	if !r.Replaces {
		return 0
	}
	for grad := range slices.Chunk(grads, dim) {
		tick = max(tick, DecayTickOf(grad))
	}
	return tick
}

// StateLen implements optim.Rule.
func (DecayingCountRule) StateLen(int) int { return 0 }

// Init implements optim.Rule.
func (DecayingCountRule) Init(_, _ []float32) {}

// Apply implements optim.Rule. A gradient that is older than the row is added in full.
func (r DecayingCountRule) Apply(w, _, g []float32, _ float32) {
	if r.Replaces {
		copy(w, g)
		return
	}
	was, now := DecayTickOf(w), DecayTickOf(g)
	factor := DecayFactor(now - was)
	first := float64((float64(w[FadingHead])+float64(w[2]))*factor) + float64(g[FadingHead]) // the conversion prevents a fused multiply-add
	w[FadingHead] = float32(first)
	w[2] = float32(first - float64(w[FadingHead]))
	for i := FadingHead + 1; i < len(w); i++ {
		w[i] = float32(float64(w[i])*factor) + g[i]
	}
	SetDecayTick(w, max(was, now))
}
