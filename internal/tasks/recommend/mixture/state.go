package mixture

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// state is the learned state besides the tables. It implements engine.PartlyFrozenState.
type state struct {
	rows int64 // number of rows counted
	// factors holds the exponential of each parameter of the members' weights, and squares its Adagrad sum.
	factors, squares [parameters]float32
	leaders          [halfLives]leaders
	// leaving holds the number of known items by their lastTick, counted from the present tick.
	leaving [longestStay]uint32
	// oldestTime is the earliest event time that was counted, in Unix milliseconds. It is engine.NoTime without edition.NextVisits.
	oldestTime int64
}

// earlier returns the earlier of two times, each of which may be engine.NoTime.
func earlier(a, b int64) int64 {
	if a == engine.NoTime || b == engine.NoTime {
		return max(a, b)
	}
	return min(a, b)
}

// maxRows bounds the number of rows, so that a damaged one cannot overflow.
const maxRows = 1 << 60

// longestStay exceeds the number of ticks for which an item stays after its last event.
const longestStay = 2048

// Constants of Adagrad.
const (
	learningRate = 0.1
	squareDecay  = 0.999
	maxFactor    = 3e6
)

func newState() *state {
	s := &state{oldestTime: engine.NoTime}
	for i := range s.factors {
		s.factors[i], s.squares[i] = 1, 1
	}
	return s
}

// catalogueSize returns the number of known items.
func (s *state) catalogueSize() (n int64) {
	for _, items := range s.leaving {
		n += int64(items)
	}
	return n
}

// update is what a batch adds to the state.
type update struct {
	rows     int64
	gradient [parameters]float32 // of the sum of the log-probabilities
	items    []countedItem
	// oldestTime is the batch's earliest event time. It is left out of the encoding if it is engine.NoTime.
	oldestTime int64
}

// countedItem describes an item after a batch that has counted it.
type countedItem struct {
	ID     uint64
	Counts [halfLives]float32
	// Was and Is are the item's lastTick before and after the batch. Was is -1 for an item that was unknown.
	Was, Is int64
}

func (u *update) appendEncoded(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(u.rows))
	dst = appendFloats(dst, u.gradient[:])
	for i := range u.items {
		item := &u.items[i]
		dst = binary.LittleEndian.AppendUint64(dst, item.ID)
		dst = appendFloats(dst, item.Counts[:])
		dst = binary.LittleEndian.AppendUint64(dst, uint64(item.Was))
		dst = binary.LittleEndian.AppendUint64(dst, uint64(item.Is))
	}
	if u.oldestTime != engine.NoTime {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(u.oldestTime))
	}
	return dst
}

func (u *update) decode(data []byte) error {
	d := decoder{data: data}
	u.rows = d.number(1 << 32)
	d.floats(u.gradient[:], -math.MaxUint32, math.MaxUint32)
	for len(d.data) > 8 {
		item := countedItem{ID: d.word()}
		d.floats(item.Counts[:], leastCount, math.MaxFloat32)
		item.Was, item.Is = int64(d.word()), int64(d.word())
		u.items = append(u.items, item)
	}
	u.oldestTime = engine.NoTime
	if len(d.data) > 0 {
		u.oldestTime = int64(d.word())
	}
	return d.finish("update")
}

// Merge implements engine.Learned.
func (s *state) Merge(delta []byte) error {
	var u update
	if err := u.decode(delta); err != nil {
		return err
	}
	for i, g := range u.gradient {
		if g == 0 {
			continue
		}
		squares := float64(squareDecay*float64(s.squares[i])) + float64(float64(g)*float64(g)) // the conversions prevent a fused multiply-add
		factor := float64(s.factors[i]) * kernel.Exp(learningRate*float64(g)/math.Sqrt(squares+1e-6))
		s.squares[i], s.factors[i] = float32(min(squares, math.MaxFloat32)), float32(min(maxFactor, max(1/maxFactor, factor)))
	}

	s.oldestTime = earlier(s.oldestTime, u.oldestTime)
	before := s.rows / rowsPerTick
	s.rows = min(s.rows+u.rows, maxRows)
	now := s.rows / rowsPerTick
	if passed := min(now-before, longestStay); passed > 0 {
		clear(s.leaving[copy(s.leaving[:], s.leaving[passed:]):])
	}
	for _, item := range u.items {
		if at := item.Was - now; at >= 0 && at < longestStay && s.leaving[at] > 0 {
			s.leaving[at]--
		}
		if at := item.Is - now; at >= 0 && at < longestStay {
			s.leaving[at]++
		}
		for k, count := range item.Counts {
			s.leaders[k] = s.leaders[k].raise(leader{item.ID, levelOf(k, float64(count), s.rows)})
		}
	}
	return nil
}

// The first byte of an encoded state. docs/format/recommend-state.md has the layout.
const (
	wholeFormat    = 1
	trainingFormat = 2 // only the rows and the factors; it is never stored
	datedFormat    = 3 // wholeFormat, followed by the oldest time
)

// forTraining is the fingerprint by which a Stepper asks for trainingFormat.
const forTraining = 1

// Frozen implements engine.PartlyFrozenState. No part is frozen, but a Stepper that trains reads only a few of them.
func (s *state) Frozen() uint64 { return forTraining }

// AppendPublicSince implements engine.PartlyFrozenState.
func (s *state) AppendPublicSince(dst []byte, known uint64) ([]byte, error) {
	if known != forTraining {
		return s.AppendBinary(dst)
	}
	return s.appendHead(dst, trainingFormat), nil
}

func (s *state) appendHead(dst []byte, format byte) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, format), uint64(s.rows))
	return appendFloats(dst, s.factors[:])
}

// AppendPublic implements engine.Learned.
func (s *state) AppendPublic(dst []byte) ([]byte, error) { return s.AppendBinary(dst) }

// AppendBinary implements engine.Learned.
func (s *state) AppendBinary(dst []byte) ([]byte, error) {
	format := byte(wholeFormat)
	if s.oldestTime != engine.NoTime {
		format = datedFormat
	}
	dst = appendFloats(s.appendHead(dst, format), s.squares[:])
	for _, n := range s.leaving {
		dst = binary.LittleEndian.AppendUint32(dst, n)
	}
	for _, l := range s.leaders {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(len(l)))
		for _, item := range l {
			dst = binary.LittleEndian.AppendUint64(dst, item.id)
			dst = binary.LittleEndian.AppendUint64(dst, math.Float64bits(item.level))
		}
	}
	if format == datedFormat {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(s.oldestTime))
	}
	return dst, nil
}

// decode replaces the state. It accepts trainingFormat unless whole is set.
func (s *state) decode(data []byte, whole bool) error {
	d := decoder{data: data}
	format := d.take(1)[0]
	if format != wholeFormat && format != datedFormat && (whole || format != trainingFormat) {
		return fmt.Errorf("%w: the state of a recommender has the format %d", tidemill.ErrCorrupt, format)
	}
	s.rows = d.number(maxRows)
	d.floats(s.factors[:], 1/maxFactor, maxFactor)
	if format == trainingFormat {
		return d.finish("state")
	}
	d.floats(s.squares[:], 0, math.MaxFloat32)
	for i := range s.leaving {
		s.leaving[i] = binary.LittleEndian.Uint32(d.take(4))
	}
	for k := range s.leaders {
		n := int(d.number(leadersLen))
		l := slices.Grow(s.leaders[k][:0], n)
		for i := range n {
			l = append(l, leader{d.word(), math.Float64frombits(d.word())})
			d.bad = d.bad || l[i].level-l[i].level != 0 || i > 0 && l[i].level > l[i-1].level
		}
		s.leaders[k] = l
	}
	s.oldestTime = engine.NoTime
	if format == datedFormat {
		s.oldestTime = int64(d.word())
		d.bad = d.bad || s.oldestTime == engine.NoTime
	}
	return d.finish("state")
}

func appendFloats(dst []byte, values []float32) []byte {
	for _, x := range values {
		dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(x))
	}
	return dst
}

// decoder reads little-endian values. After an error it returns zeros.
type decoder struct {
	data []byte
	bad  bool
}

func (d *decoder) take(n int) (taken []byte) {
	if len(d.data) < n {
		d.data, d.bad = nil, true
		return make([]byte, n)
	}
	taken, d.data = d.data[:n], d.data[n:]
	return taken
}

func (d *decoder) word() uint64 { return binary.LittleEndian.Uint64(d.take(8)) }

func (d *decoder) number(most uint64) int64 {
	n := d.word()
	if n > most {
		d.bad = true
		return 0
	}
	return int64(n)
}

// floats fills dst with values that must lie between least and most.
func (d *decoder) floats(dst []float32, least, most float32) {
	data := d.take(4 * len(dst))
	for i := range dst {
		dst[i] = math.Float32frombits(binary.LittleEndian.Uint32(data[4*i:]))
		d.bad = d.bad || !(dst[i] >= least && dst[i] <= most)
	}
}

func (d *decoder) finish(what string) error {
	if d.bad || len(d.data) > 0 {
		return fmt.Errorf("%w: the %s of a recommender is malformed", tidemill.ErrCorrupt, what)
	}
	return nil
}
