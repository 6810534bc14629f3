package detector

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// docs/format/anomaly-state.md describes the bytes of a state and of a delta.

// The first byte of an encoded state.
const (
	batchFormat    = 1
	sequenceFormat = 2 // with edition.Incidents
	peakFormat     = 3 // with edition.UsualPeaks
)

// missingStep stands for a missing number.
const missingStep = 255

// stateUpdate is the update of the state by one batch.
type stateUpdate struct {
	event   int64     // the middle event time of the rows, or engine.NoTime
	squares float64   // sum of the squares of the rows' total shape terms
	shapes  []float64 // sum of each feature's shape terms
	novel   []uint32  // for each part, the rows whose cell was new
	bins    []uint16  // the bin of each row's score
	steps   []byte    // the step of each number, [rows × numbers]
}

var order = binary.LittleEndian

func appendFloats(dst []byte, values ...float64) []byte {
	dst = slices.Grow(dst, 8*len(values))
	for _, x := range values {
		dst = order.AppendUint64(dst, math.Float64bits(x))
	}
	return dst
}

// readFloats fills dst from the front of data, which must be long enough, and returns the rest. It returns nil if a value
// is negative or not finite.
func readFloats(dst []float64, data []byte) []byte {
	if data == nil {
		return nil
	}
	for i := range dst {
		dst[i] = math.Float64frombits(order.Uint64(data[8*i:]))
		if !(dst[i] >= 0 && dst[i] < 1e100) {
			return nil
		}
	}
	return data[8*len(dst):]
}

func isValidTime(ms int64) bool { return ms == engine.NoTime || -maxTime <= ms && ms <= maxTime }

func corruptError(what string) error {
	return fmt.Errorf("anomalies: %s: %w", what, tidemill.ErrCorrupt)
}

func (d *stateUpdate) appendEncoded(dst []byte) []byte {
	dst = order.AppendUint64(dst, uint64(d.event))
	dst = appendFloats(appendFloats(dst, d.squares), d.shapes...)
	for _, n := range d.novel {
		dst = order.AppendUint32(dst, n)
	}
	for _, bin := range d.bins {
		dst = order.AppendUint16(dst, bin)
	}
	return append(dst, d.steps...)
}

// decodeStateUpdate reads the output of stateUpdate.appendEncoded. The result refers to data.
func decodeStateUpdate(m *Model, data []byte) (*stateUpdate, error) {
	head, perRow := 16+8*len(m.inputs)+4*len(m.parts), 2+m.numbers
	if len(data) < head || (len(data)-head)%perRow != 0 {
		return nil, corruptError(fmt.Sprintf("an update has %d bytes", len(data)))
	}
	d := &stateUpdate{event: int64(order.Uint64(data)), novel: make([]uint32, len(m.parts)), bins: make([]uint16, (len(data)-head)/perRow)}
	sums := make([]float64, 1+len(m.inputs))
	data = readFloats(sums, data[8:])
	if data == nil || !isValidTime(d.event) {
		return nil, corruptError("an update has an invalid sum or time")
	}
	d.squares, d.shapes = sums[0], sums[1:]
	for p := range d.novel {
		d.novel[p], data = order.Uint32(data), data[4:]
	}
	for i := range d.bins {
		d.bins[i], data = order.Uint16(data), data[2:]
	}
	d.steps = data
	if slices.ContainsFunc(d.bins, func(bin uint16) bool { return bin >= bins }) || slices.ContainsFunc(d.steps, isInvalidStep) {
		return nil, corruptError("an update has an invalid score or step")
	}
	return d, nil
}

// AppendBinary implements engine.Learned.
func (s *state) AppendBinary(dst []byte) ([]byte, error) {
	dst = append(slices.Grow(dst, s.encodedSize()), s.format())
	for _, n := range []int64{s.tick, s.event, s.span, s.seen, int64(s.last)} {
		dst = order.AppendUint64(dst, uint64(n))
	}
	dst = appendFloats(dst, s.rest, s.total, s.weight, s.squares, s.slope)
	for _, list := range s.floatSlices() {
		dst = appendFloats(dst, list...)
	}
	if !s.m.sequential {
		return dst, nil
	}
	dst = order.AppendUint64(dst, s.opening)
	dst = order.AppendUint64(order.AppendUint64(dst, uint64(s.bursts.times[0])), uint64(s.bursts.times[1]))
	s.eachSequenceValue(func(x *float64, _ bool) { dst = order.AppendUint64(dst, math.Float64bits(*x)) })
	return append(dst, s.open.steps...), nil
}

func (s *state) format() byte {
	switch {
	case s.m.usualPeaks:
		return peakFormat
	case s.m.sequential:
		return sequenceFormat
	}
	return batchFormat
}

// eachSequenceValue calls f with the single values that batchFormat lacks, in their order. signed is true if the value
// may be negative.
func (s *state) eachSequenceValue(f func(x *float64, signed bool)) {
	for _, x := range [...]*float64{&s.open.weight, &s.open.squares, &s.bursts.rows} {
		f(x, false)
	}
	for k := range s.numbers {
		n := &s.numbers[k]
		for _, x := range [...]*float64{&n.level, &n.unit, &n.flat, &n.deviating, &n.listed, &n.unseen} {
			f(x, false)
		}
		f(&n.logDeviation, true)
		for i := range n.values {
			f(&n.values[i], true)
		}
	}
	for c := range s.bursts.peers {
		f(&s.bursts.peers[c].count, false)
		f(&s.bursts.peers[c].sumOfPeaks, false)
	}
	for k := range s.metrics {
		m := &s.metrics[k]
		f(&m.rows, false)
		f(&m.variance, false)
		for _, x := range [...]*float64{&m.mean, &m.highest, &m.lowest} {
			f(x, true)
		}
	}
	for c := range s.bursts.sources {
		source := &s.bursts.sources[c]
		f(&source.variety, false)
		for k := range paces {
			f(&source.paces[k].level, false)
			f(&source.paces[k].rows, false)
			f(&source.paces[k].periods, false)
		}
	}
}

// AppendPublic implements engine.Learned. Steppers need nearly all of the state.
func (s *state) AppendPublic(dst []byte) ([]byte, error) { return s.AppendBinary(dst) }

func (s *state) floatSlices() [][]float64 {
	all := [][]float64{s.novel, s.byStep, s.shapes, s.block[:], s.above[:], s.open.shapes}
	for k := range s.numbers {
		all = append(all, s.numbers[k].excesses[:])
	}
	for c := range s.bursts.sources {
		source := &s.bursts.sources[c]
		for k := range paces {
			all = append(all, source.paces[k].runs[:])
		}
	}
	return all
}

// encodedSize returns the length of the encoded state, without the steps of an open block.
func (s *state) encodedSize() int {
	n := 1 + 10*8
	for _, list := range s.floatSlices() {
		n += 8 * len(list)
	}
	if s.m.sequential {
		n += 3 * 8
		s.eachSequenceValue(func(*float64, bool) { n += 8 })
	}
	return n
}

// decode reads the output of AppendBinary.
func (s *state) decode(data []byte) error {
	size := s.encodedSize()
	if len(data) < size || len(data) > size && !s.m.sequential || data[0] != s.format() {
		return corruptError(fmt.Sprintf("the state has %d bytes instead of %d, or an unknown format", len(data), size))
	}
	var whole [5]int64
	for i := range whole {
		whole[i] = int64(order.Uint64(data[1+8*i:]))
	}
	s.tick, s.event, s.span, s.seen, s.last = whole[0], whole[1], whole[2], whole[3], int(whole[4])
	var sums [5]float64
	data = readFloats(sums[:], data[1+8*len(whole):])
	s.rest, s.total, s.weight, s.squares, s.slope = sums[0], sums[1], sums[2], sums[3], sums[4]
	for _, list := range s.floatSlices() {
		data = readFloats(list, data)
	}
	if data == nil || !isValidTime(s.event) || min(s.tick, s.span, s.seen, whole[4]) < 0 || max(s.tick, s.span, s.seen) > maxTime || whole[4] >= bins || s.rest >= 1 {
		return corruptError("the state has an invalid count or time")
	}
	for bin := 1; bin < bins; bin++ {
		if s.above[bin] > s.above[bin-1] {
			return corruptError("the state has an invalid histogram")
		}
	}
	if s.m.sequential {
		return s.decodeSequenceValues(data)
	}
	return nil
}

// decodeSequenceValues reads the end of a state in sequenceFormat or peakFormat.
func (s *state) decodeSequenceValues(data []byte) error {
	valid := true
	s.opening, data = order.Uint64(data), data[8:]
	for i := range s.bursts.times {
		s.bursts.times[i], data = int64(order.Uint64(data)), data[8:]
		valid = valid && -maxRateTime < s.bursts.times[i] && s.bursts.times[i] < maxRateTime
	}
	s.eachSequenceValue(func(x *float64, signed bool) {
		*x, data = math.Float64frombits(order.Uint64(data)), data[8:]
		valid = valid && math.Abs(*x) < 1e100 && (signed || *x >= 0)
	})
	s.open.steps = append(s.open.steps[:0], data...)
	if !valid || int64(len(data)) != s.seen%blockRows*int64(s.m.numbers) || slices.ContainsFunc(data, isInvalidStep) ||
		slices.ContainsFunc(s.numbers, func(n numberState) bool { return n.listed > listedValues }) {
		return corruptError("the state has an invalid value or step")
	}
	return nil
}

func isInvalidStep(step byte) bool { return step >= feature.Steps && step != missingStep }
