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

// stateFormat is the first byte of an encoded state.
const stateFormat = 1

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
	if slices.ContainsFunc(d.bins, func(bin uint16) bool { return bin >= bins }) ||
		slices.ContainsFunc(d.steps, func(step byte) bool { return step >= feature.Steps && step != missingStep }) {
		return nil, corruptError("an update has an invalid score or step")
	}
	return d, nil
}

// AppendBinary implements engine.Learned.
func (s *state) AppendBinary(dst []byte) ([]byte, error) {
	dst = append(slices.Grow(dst, s.encodedSize()), stateFormat)
	for _, n := range []int64{s.tick, s.event, s.span, s.seen, int64(s.last)} {
		dst = order.AppendUint64(dst, uint64(n))
	}
	dst = appendFloats(dst, s.rest, s.total, s.weight, s.squares, s.slope)
	for _, list := range s.floatSlices() {
		dst = appendFloats(dst, list...)
	}
	return dst, nil
}

// AppendPublic implements engine.Learned. Steppers need nearly all of the state.
func (s *state) AppendPublic(dst []byte) ([]byte, error) { return s.AppendBinary(dst) }

func (s *state) floatSlices() [5][]float64 {
	return [...][]float64{s.novel, s.byStep, s.shapes, s.block[:], s.above[:]}
}

// encodedSize returns the length of the encoded state.
func (s *state) encodedSize() int {
	n := 1 + 10*8
	for _, list := range s.floatSlices() {
		n += 8 * len(list)
	}
	return n
}

// decode reads the output of AppendBinary.
func (s *state) decode(data []byte) error {
	if len(data) != s.encodedSize() || data[0] != stateFormat {
		return corruptError(fmt.Sprintf("the state has %d bytes instead of %d, or an unknown format", len(data), s.encodedSize()))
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
	return nil
}
