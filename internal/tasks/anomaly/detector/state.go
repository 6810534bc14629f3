package detector

import (
	"math"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// firstRows is the number of a job's first rows whose scores mean nothing, and are left out of all statistics.
const firstRows = 128

// decayClock is the time by which counts fade.
type decayClock struct {
	tick int64
	rest float64 // ticks that have passed beyond tick; below 1
	// event is the event time that the rows have reached, in Unix milliseconds; engine.NoTime before the first.
	event int64
	// span is the event time that has passed since the first row, in milliseconds.
	span int64
}

// advance returns the clock after a batch whose middle event time is event, and the number of halvings that the batch takes.
func (c decayClock) advance(memory tidemill.HalfLife, rows int, event int64) (next decayClock, halvings float64) {
	var passed int64
	switch {
	case event == engine.NoTime:
	case c.event == engine.NoTime:
		c.event = event
	case event > c.event:
		passed, c.event = event-c.event, event
	case c.event-event > max(memory.Time, 24*time.Hour).Milliseconds(): // the clock was wrong, or old events are being replayed
		c.event = event
	}
	c.span = min(c.span+passed, maxTime)

	switch n := float64(rows); {
	case memory.Rows > 0:
		halvings = n / float64(memory.Rows)
	case event == engine.NoTime:
		halvings = n / task.UntimedHalfLife
	default:
		halvings = min(float64(passed)/float64(memory.Time.Milliseconds()), n/task.MinHalfLife)
	}
	whole, rest := math.Modf(c.rest + float64(halvings*engine.TicksPerHalving))
	c.tick, c.rest = c.tick+int64(whole), rest
	return c, halvings
}

// maxTime bounds event times, so that their differences cannot overflow.
const maxTime = 1 << 60

// state is what a job has learned besides its tables. It implements engine.Learned.
type state struct {
	m *Model
	decayClock
	seen int64 // number of rows, which does not fade

	// These counts are faded to the clock's tick.
	total  float64
	novel  []float64 // for each part, the rows whose cell was new
	byStep []float64 // for each number, the rows at each step; [numbers × feature.Steps]

	// The moments of the shape terms: the weight of their rows, the sum of each feature's term, and the sum of the
	// squares of the rows' totals.
	weight, squares float64
	shapes          []float64

	scoreDistribution

	// These fields are used only with edition.Incidents.
	opening uint64 // hash of the first openingRows rows
	open    openBlock
	numbers []numberState
	bursts  burstState
	metrics []metricState // for each number, if the job has metrics
}

func newState(m *Model) *state {
	s := &state{
		m: m, decayClock: decayClock{event: engine.NoTime},
		novel: make([]float64, len(m.parts)), byStep: make([]float64, m.numbers*feature.Steps), shapes: make([]float64, len(m.inputs)),
	}
	if m.sequential {
		s.open.shapes, s.numbers = make([]float64, len(m.inputs)), make([]numberState, m.numbers)
	}
	if m.usualPeaks {
		s.bursts.peers = make([]firstStretches, len(m.sourceTerms))
	} else {
		s.bursts.sources = make([]sourceState, len(m.sourceTerms))
	}
	if m.hasMetrics {
		s.metrics = make([]metricState, m.numbers)
	}
	return s
}

// Merge implements engine.Learned.
func (s *state) Merge(data []byte) error {
	if s.m.sequential { // the update is the new state
		next := newState(s.m)
		err := next.decode(data)
		if err == nil {
			*s = *next
		}
		return err
	}
	d, err := decodeStateUpdate(s.m, data)
	if err != nil || len(d.bins) == 0 {
		return err
	}
	rows := len(d.bins)
	next, halvings := s.advance(s.m.spec.Anomalies.Memory, rows, d.event)
	s.setClock(next)
	s.seen += int64(rows)
	s.total += float64(rows)
	for p, n := range d.novel {
		s.novel[p] += float64(n)
	}
	s.countSteps(d.steps)
	if s.seen <= firstRows {
		return nil
	}

	// A young job soon forgets its first scores.
	factor := kernel.Exp(-math.Ln2 * max(halvings, 2*float64(rows)/float64(s.seen)))
	if s.weight > 0 { // without the moments, the scores lacked their shape terms
		s.decayAndAddScores(d.bins, factor, s.seen)
	}
	s.addMoments(factor, float64(rows), d.squares, d.shapes)
	return nil
}

// setClock fades the counts to a later clock, and returns the factor.
func (s *state) setClock(next decayClock) (factor float64) {
	factor = engine.DecayFactor(next.tick - s.tick)
	if factor < 1 {
		s.total *= factor
		scaleCounts(s.novel, factor)
		scaleCounts(s.byStep, factor)
	}
	s.decayClock = next
	return factor
}

// countSteps adds the steps of some rows, [rows × numbers].
func (s *state) countSteps(steps []byte) {
	for i, step := range steps {
		if step != missingStep {
			s.byStep[i%s.m.numbers*feature.Steps+int(step)]++
		}
	}
}

// addMoments fades the moments of the shape terms, and adds the sums of some rows.
func (s *state) addMoments(factor, weight, squares float64, shapes []float64) {
	s.weight = float64(s.weight*factor) + weight
	s.squares = float64(s.squares*factor) + squares
	for j, sum := range shapes {
		s.shapes[j] = float64(s.shapes[j]*factor) + sum
	}
}

// scaleCounts multiplies counts by a factor. It drops those that become tiny, because arithmetic on denormal numbers is slow.
func scaleCounts(counts []float64, factor float64) {
	for i, n := range counts {
		counts[i] = n * factor
		if counts[i] < 1e-30 {
			counts[i] = 0
		}
	}
}
