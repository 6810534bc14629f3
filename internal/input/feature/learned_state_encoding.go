package feature

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// # The forms between processes
//
// Form 2 answers a pull. It is form 1 without the frozen parts that the reader has, each of which is only the status 2. Its header ends
// with 8 bytes that identify those parts. That number, State.Frozen, is the sum modulo 2⁶⁴, over every frozen part i (counted from 1,
// quantiles first), of mix(h + i·φ), where h is xxh3 of the edges, or the id that the vocabulary gives to unknown values. It is 0 while
// nothing is frozen. φ is 0x9e3779b97f4a7c15; mix is SplitMix64's finaliser.
//
// Form 3 is the delta of one batch, in the tag of a push. An empty one adds nothing. Two sets of moments are merged as follows, in version
// 2 with weights in place of n:
//
//	d = mean_b − mean_a;  n = n_a + n_b;  mean = mean_a + d·n_b/n;  m2 = m2_a + m2_b + d²·n_a·n_b/n
//
// The part of a delta for quantiles has no status: uvarint count (at most learn_rows) and that many f64 values, nulls left out. That for a
// vocabulary has uvarint rows (at most learn_rows; rows without a value do not count), and for each row uvarint count and that many 8-byte
// ids.

// The byte layout is described in docs/format/transform-state.md; change both together.
const (
	codecMagic = "TMtf"
	// Format versions. Plans that track label statistics use codecLabelled, and all others codecVersion.
	codecVersion  = 1
	codecLabelled = 2
)

func (p *Plan) codecVersion() byte {
	if p.starts {
		return codecLabelled
	}
	return codecVersion
}

// Forms of the encoded state.
const (
	formFull   = 0 // the complete state
	formPublic = 1 // only the state that Sparse and Numeric need
	// the state that Sparse and Numeric need, without the frozen edges and vocabularies that the reader already has
	formMoving = 2
	formDelta  = 3 // one batch's contribution to the state
)

// Status of a learned transform.
const (
	statusLearning = 0
	statusFrozen   = 1
	statusKnown    = 2 // the transform is frozen, and its data is omitted because the reader already has it (formMoving only)
)

// maxRows is the largest row count, chosen so that counts are exact in a float64.
const maxRows = 1 << 53

func corruptStateError(what string, args ...any) error {
	return fmt.Errorf("transform state: %s: %w", fmt.Sprintf(what, args...), tidemill.ErrCorrupt)
}

func putU64(dst []byte, v uint64) []byte { return binary.LittleEndian.AppendUint64(dst, v) }

func putUint(dst []byte, v uint64) []byte { return binary.AppendUvarint(dst, v) }

func putFloat(dst []byte, v float64) []byte { return putU64(dst, math.Float64bits(v)) }

func (p *Plan) encodeMoments(dst []byte, m *moments) []byte {
	if p.starts {
		dst = putFloat(putFloat(dst, m.n), m.weight)
	} else {
		dst = putU64(dst, uint64(m.n))
	}
	dst = putU64(dst, math.Float64bits(m.mean))
	return putU64(dst, math.Float64bits(m.m2))
}

func (p *Plan) appendStateHeader(dst []byte, form byte) []byte {
	dst = append(dst, codecMagic...)
	dst = append(dst, p.codecVersion(), form)
	return putU64(dst, p.fingerprint)
}

// readStateHeader checks the header and returns its form, which must be one of want.
func (p *Plan) readStateHeader(r *stateDecoder, want ...byte) byte {
	head := r.take(len(codecMagic) + 2)
	print := r.u64()
	switch {
	case r.err != nil:
		return 0
	case string(head[:len(codecMagic)]) != codecMagic:
		r.err = corruptStateError("not a transform state")
		return 0
	case head[len(codecMagic)] != p.codecVersion():
		r.err = corruptStateError("format version %d, but the spec needs version %d", head[len(codecMagic)], p.codecVersion())
		return 0
	case print != p.fingerprint:
		r.err = corruptStateError("it belongs to another spec")
		return 0
	}
	form := head[len(codecMagic)+1]
	if !slices.Contains(want, form) {
		r.err = corruptStateError("form %d is not expected here", form)
	}
	return form
}

// AppendBinary appends the whole state to dst, for snapshots. Equal states give equal bytes.
func (s *State) AppendBinary(dst []byte) ([]byte, error) {
	if s.partial {
		return dst, tidemill.Invalid("a transform state without samples cannot be stored", "store the state of the home shard")
	}
	return s.appendEncoded(dst, formFull), nil
}

// AppendPublic appends only what Sparse and Numeric need. Where the plan learns nothing it
// appends nothing.
func (s *State) AppendPublic(dst []byte) ([]byte, error) {
	if !s.plan.Learns() {
		return dst, nil
	}
	return s.appendEncoded(dst, formPublic), nil
}

// AppendPublicSince appends the state that Sparse and Numeric need, but omits the frozen edges and vocabularies if the
// receiver already has them. What remains is 24 bytes per standardized column. The argument known is the result of
// State.Frozen at the receiver. The output can be decoded only by ReadState, into the receiver's state.
func (s *State) AppendPublicSince(dst []byte, known uint64) ([]byte, error) {
	if known == 0 || known != s.Frozen() {
		return s.AppendPublic(dst)
	}
	return s.appendEncoded(dst, formMoving), nil
}

func (s *State) appendEncoded(dst []byte, form byte) []byte {
	dst = s.plan.appendStateHeader(dst, form)
	if form == formMoving {
		dst = putU64(dst, s.Frozen())
	}
	if s.plan.starts {
		dst = s.plan.encodeLabelStats(dst, &s.labels)
	}
	for i := range s.moments {
		dst = s.plan.encodeMoments(dst, &s.moments[i])
	}
	for i := range s.quantiles {
		q := &s.quantiles[i]
		switch {
		case q.frozen && form == formMoving:
			dst = append(dst, statusKnown)
		case q.frozen:
			dst = append(dst, statusFrozen)
			dst = putUint(dst, uint64(len(q.edges)))
			for _, e := range q.edges {
				dst = putU64(dst, math.Float64bits(e))
			}
		default:
			dst = append(dst, statusLearning)
			if form == formFull {
				dst = putUint(dst, uint64(len(q.samples)))
				for k, v := range q.samples {
					dst = putFloat(dst, v)
					if s.plan.weighs {
						dst = putFloat(dst, q.weights[k])
					}
				}
			}
		}
	}
	for i := range s.vocabs {
		v := &s.vocabs[i]
		switch {
		case v.frozen && form == formMoving:
			dst = append(dst, statusKnown)
		case v.frozen:
			dst = append(dst, statusFrozen)
			dst = putUint(dst, uint64(len(v.known)))
			for _, id := range v.known {
				dst = putU64(dst, id)
			}
		default:
			dst = append(dst, statusLearning)
			if form == formFull {
				dst = putUint(dst, uint64(v.rows))
				dst = putUint(dst, uint64(len(v.counts)))
				for _, id := range slices.Sorted(maps.Keys(v.counts)) {
					dst = putU64(dst, id)
					if s.plan.weighs {
						dst = putFloat(dst, v.counts[id])
					} else {
						dst = putUint(dst, uint64(v.counts[id]))
					}
				}
			}
		}
	}
	return dst
}

// LoadState decodes the output of AppendBinary or AppendPublic. A state in the public form is sufficient for Sparse and
// Numeric, but cannot Merge while edges or vocabularies are still being learned. Damaged data, or data from another
// plan, gives tidemill.ErrCorrupt.
func (p *Plan) LoadState(data []byte) (*State, error) {
	s := p.NewState()
	if err := p.ReadState(s, data); err != nil {
		return nil, err
	}
	return s, nil
}

// ReadState decodes the output of AppendBinary, AppendPublic or AppendPublicSince into st, reusing its memory. If the
// plan learns nothing, empty data is valid. After an error, st is reset to its initial state.
func (p *Plan) ReadState(st *State, data []byte) error {
	if st.plan.fingerprint != p.fingerprint {
		return tidemill.Invalid("a transform state of another plan", "make one with this plan's NewState")
	}
	if len(data) == 0 && !p.Learns() {
		return nil
	}
	err := st.decode(data)
	if err != nil {
		st.reset()
	}
	return err
}

func (s *State) decode(data []byte) error {
	r := stateDecoder{b: data}
	form := s.plan.readStateHeader(&r, formFull, formPublic, formMoving)
	if form == formMoving && r.u64() != s.Frozen() && r.err == nil {
		return corruptStateError("it leaves out edges or a vocabulary that this reader does not have")
	}
	if r.err != nil {
		return r.err
	}
	s.partial = false
	if s.plan.starts {
		s.labels = r.labelStats(s.labels.counts)
	}
	for i := range s.moments {
		s.moments[i] = r.moments(s.plan.starts)
	}
	for i := range s.quantiles {
		if err := s.readQuantileState(&r, form, i); err != nil {
			return err
		}
	}
	for i := range s.vocabs {
		if err := s.readVocabState(&r, form, i); err != nil {
			return err
		}
	}
	return r.checkFullyRead()
}

func (s *State) readQuantileState(r *stateDecoder, form byte, i int) error {
	q, p := &s.quantiles[i], &s.plan.quantiles[i]
	switch status := r.byte(); {
	case status == statusKnown && form == formMoving:
		if !q.frozen {
			return corruptStateError("it leaves out edges that this reader does not have")
		}
	case status == statusFrozen && form != formMoving:
		n := r.readItemCount(8, p.buckets-1)
		raw := r.take(8 * n)
		if r.err != nil {
			return r.err
		}
		if q.frozen && q.equalsEncoded(raw) {
			return nil // the edges are unchanged, as is usual when a worker pulls the state again
		}
		edges := q.edges[:0]
		for k := range n {
			e := math.Float64frombits(binary.LittleEndian.Uint64(raw[8*k:]))
			if !isFinite(e) || k > 0 && e <= edges[k-1] {
				return corruptStateError("edges that do not increase")
			}
			edges = append(edges, e)
		}
		s.setBucketEdges(i, edges)
		q.samples, q.weights = nil, nil
	case status == statusLearning:
		q.frozen, q.edges, q.samples, q.weights = false, q.edges[:0], q.samples[:0], q.weights[:0]
		if form != formFull {
			s.partial = true
			return r.err
		}
		n := r.readItemCount(8, p.rows-1)
		for range n {
			q.samples = append(q.samples, r.float())
			if s.plan.weighs {
				q.weights = append(q.weights, r.positiveFloat())
			}
		}
	default:
		return corruptStateError("unknown status %d", status)
	}
	return r.err
}

// equalsEncoded reports whether raw encodes the same edges as q holds.
func (q *quantileState) equalsEncoded(raw []byte) bool {
	if len(raw) != 8*len(q.edges) {
		return false
	}
	for k, e := range q.edges {
		if math.Float64bits(e) != binary.LittleEndian.Uint64(raw[8*k:]) {
			return false
		}
	}
	return true
}

func (s *State) readVocabState(r *stateDecoder, form byte, i int) error {
	v, p := &s.vocabs[i], &s.plan.vocabs[i]
	switch status := r.byte(); {
	case status == statusKnown && form == formMoving:
		if !v.frozen {
			return corruptStateError("it leaves out a vocabulary that this reader does not have")
		}
	case status == statusFrozen && form != formMoving:
		n := r.readItemCount(8, p.size)
		raw := r.take(8 * n)
		if r.err != nil {
			return r.err
		}
		if v.frozen && v.equalsEncoded(raw) {
			return nil
		}
		known := make([]uint64, n)
		for k := range known {
			known[k] = binary.LittleEndian.Uint64(raw[8*k:])
			if k > 0 && known[k] <= known[k-1] {
				return corruptStateError("a vocabulary that is not sorted")
			}
		}
		s.setVocab(i, known)
		v.counts, v.rows = nil, 0
	case status == statusLearning:
		v.frozen, v.rows = false, 0
		clear(v.counts)
		if form != formFull {
			s.partial = true
			return r.err
		}
		rows := r.uint(uint64(p.rows - 1))
		n := r.readItemCount(9, p.rows*s.plan.maxVocabValuesPerRow(i))
		if r.err != nil {
			return r.err
		}
		if v.counts == nil {
			v.counts = make(map[uint64]float64, n)
		}
		v.rows = int(rows)
		var last uint64
		for k := range n {
			id := r.u64()
			var c float64
			if s.plan.weighs {
				c = r.positiveFloat()
			} else {
				c = float64(r.uint(rows))
			}
			if r.err == nil && (k > 0 && id <= last || c == 0) {
				return corruptStateError("counts that are not sorted")
			}
			v.counts[id], last = c, id
		}
	default:
		return corruptStateError("unknown status %d", status)
	}
	return r.err
}

// equalsEncoded reports whether raw encodes the same vocabulary as v holds.
func (v *vocabState) equalsEncoded(raw []byte) bool {
	if len(raw) != 8*len(v.known) {
		return false
	}
	for k, id := range v.known {
		if id != binary.LittleEndian.Uint64(raw[8*k:]) {
			return false
		}
	}
	return true
}

// isPlausible reports whether rows that passed Check could have produced m. Merging sane moments always gives finite values.
func (m *moments) isPlausible() bool {
	if m.n == 0 {
		return m.weight == 0 && m.mean == 0 && m.m2 == 0
	}
	// Values are within the range of a float32, so a deviation is at most twice that limit.
	const most = math.MaxFloat32 * 1.001
	return m.n > 0 && m.n <= maxRows && m.weight > 0 && math.Abs(m.mean) <= most && m.m2 >= 0 && m.m2/m.weight <= 4*most*most
}

// stateDecoder decodes with bounds checks. Its first error is sticky, and later reads return zeros.
type stateDecoder struct {
	b   []byte
	err error
}

func (r *stateDecoder) take(n int) []byte {
	if r.err == nil && n > len(r.b) {
		r.err = corruptStateError("it ends too early")
	}
	if r.err != nil {
		return nil
	}
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}

func (r *stateDecoder) byte() byte {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *stateDecoder) u64() uint64 {
	if b := r.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// float reads a finite number.
func (r *stateDecoder) float() float64 {
	f := math.Float64frombits(r.u64())
	if r.err == nil && !isFinite(f) {
		r.err = corruptStateError("a number that is not finite")
		return 0
	}
	return f
}

// uint reads a varint that must not exceed the given maximum.
func (r *stateDecoder) uint(most uint64) uint64 {
	if r.err != nil {
		return 0
	}
	v, n := binary.Uvarint(r.b)
	if n <= 0 || v > most {
		r.err = corruptStateError("a count out of range")
		return 0
	}
	r.b = r.b[n:]
	return v
}

// readItemCount reads the number of items that follow, each of at least size bytes. It fails if the number exceeds the given
// maximum, or if the remaining bytes cannot hold that many.
func (r *stateDecoder) readItemCount(size, most int) int {
	n := int(r.uint(uint64(max(most, 0))))
	if n > len(r.b)/size {
		r.err = corruptStateError("it ends too early")
		return 0
	}
	return n
}

// positiveFloat reads a number above 0.
func (r *stateDecoder) positiveFloat() float64 {
	w := r.float()
	if r.err == nil && w <= 0 {
		r.err = corruptStateError("a weight of %v", w)
	}
	return w
}

// moments decodes the output of encodeMoments. weighed is set for a plan that tracks label statistics.
func (r *stateDecoder) moments(weighed bool) moments {
	var m moments
	if weighed {
		m.n, m.weight = r.float(), r.float()
	} else if n := r.u64(); n > maxRows {
		m.n = -1
	} else {
		m.n, m.weight = float64(n), float64(n)
	}
	m.mean, m.m2 = math.Float64frombits(r.u64()), math.Float64frombits(r.u64())
	if r.err == nil && !m.isPlausible() {
		r.err = corruptStateError("impossible moments")
	}
	if r.err != nil {
		return moments{}
	}
	return m
}

// checkFullyRead returns the first decoding error, or an error if bytes are left over.
func (r *stateDecoder) checkFullyRead() error {
	if r.err == nil && len(r.b) > 0 {
		r.err = corruptStateError("%d bytes left over", len(r.b))
	}
	return r.err
}
