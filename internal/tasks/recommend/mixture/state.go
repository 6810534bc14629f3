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

// # Stored form
//
// Numbers are little-endian.
//
//	field        type        meaning
//	format       u8          3, or 1 while no event time is recorded. A server sends a worker format 2, which ends after the factors
//	rows         u64         rows counted
//	factors      1,350 f32   the exponentials of the weights' parameters, 150 for each kind of member
//	squares      1,350 f32   their Adagrad sums
//	leaving      2,048 u32   the number of known items by the last tick at which they are known, from the present tick on
//	leaders      five lists  for each half-life a u64 length, and for each item its u64 id and its f64 level, in descending order. The
//	                         level is log₂ of the count plus the rows divided by the half-life
//	oldest time  i64         only in format 3: the earliest event time counted, in Unix milliseconds
//
// A batch's update has its rows (u64) and the gradient (1,350 f32). For each item that it has counted follow the id (u64), the five counts
// (f32), and its last tick before and after the batch (i64 each; −1 for a new item). The batch's earliest event time (i64), if it has one,
// ends the update.

// state holds the learned values that are not in the tables: the parameters of the mixture's weights, and summaries of the catalogue.
// Training changes it only through Merge, once for each batch. Its number of trained rows is the clock by which all counts decay.
// It implements engine.PartlyFrozenState.
type state struct {
	trainedRows int64
	// mixtureWeightFactors holds the learned multipliers from which the weight of each mixture component is computed. Adagrad trains their
	// logarithms, and keeps its decayed sum of squared gradients for each in squaredGradientSums.
	mixtureWeightFactors, squaredGradientSums [parameterCount]float32
	mostPopularItems                          [halfLives]popularityRanking
	// expiryHistogram is a histogram of the known items by how soon they are forgotten unless they occur again. Each bin spans
	// rowsPerTick trained rows. Its sum is the size of the catalogue.
	expiryHistogram [maxTicksToExpiry]uint32
	// oldestEventMillis is the time of the earliest event that was trained on, in Unix milliseconds. It is engine.NoTime if no time has
	// been recorded.
	oldestEventMillis int64
}

// earlier returns the earlier of two times, each of which may be engine.NoTime.
func earlier(a, b int64) int64 {
	if a == engine.NoTime || b == engine.NoTime {
		return max(a, b)
	}
	return min(a, b)
}

// maxRows bounds the count of trained rows, so that a count from a damaged state cannot overflow.
const maxRows = 1 << 60

// maxTicksToExpiry is an upper bound on how long an item stays known after its last event, in ticks of rowsPerTick trained rows.
const maxTicksToExpiry = 2048

// Constants of Adagrad.
const (
	learningRate = 0.1
	squareDecay  = 0.999
	maxFactor    = 3e6
)

func newState() *state {
	s := &state{oldestEventMillis: engine.NoTime}
	for i := range s.mixtureWeightFactors {
		s.mixtureWeightFactors[i], s.squaredGradientSums[i] = 1, 1
	}
	return s
}

// catalogueSize returns the number of known items.
func (s *state) catalogueSize() (n int64) {
	for _, items := range s.expiryHistogram {
		n += int64(items)
	}
	return n
}

// An update holds the changes that one batch makes to the state. Stepper.Step encodes it, and state.Merge applies it.
type update struct {
	rowCount     int64
	gradient     [parameterCount]float32 // gradient of the batch's log-likelihood with respect to the parameters of the weights
	countedItems []countedItem
	// oldestEventMillis is the batch's earliest event time. It is left out of the encoding if it is engine.NoTime.
	oldestEventMillis int64
}

// countedItem holds the new popularity counts and expiry time of an item that had events in a training batch.
type countedItem struct {
	ID              uint64
	CountByHalfLife [halfLives]float32
	// OldExpiryTick and NewExpiryTick tell when the item is due to be forgotten, before and after the batch, in ticks of rowsPerTick
	// trained rows. OldExpiryTick is -1 for an item that was unknown.
	OldExpiryTick, NewExpiryTick int64
}

func (u *update) appendEncoded(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(u.rowCount))
	dst = appendFloats(dst, u.gradient[:])
	for i := range u.countedItems {
		item := &u.countedItems[i]
		dst = binary.LittleEndian.AppendUint64(dst, item.ID)
		dst = appendFloats(dst, item.CountByHalfLife[:])
		dst = binary.LittleEndian.AppendUint64(dst, uint64(item.OldExpiryTick))
		dst = binary.LittleEndian.AppendUint64(dst, uint64(item.NewExpiryTick))
	}
	if u.oldestEventMillis != engine.NoTime {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(u.oldestEventMillis))
	}
	return dst
}

func (u *update) decode(data []byte) error {
	d := decoder{unread: data}
	u.rowCount = d.number(1 << 32)
	d.floats(u.gradient[:], -math.MaxUint32, math.MaxUint32)
	for len(d.unread) > 8 {
		item := countedItem{ID: d.word()}
		d.floats(item.CountByHalfLife[:], leastCount, math.MaxFloat32)
		item.OldExpiryTick, item.NewExpiryTick = int64(d.word()), int64(d.word())
		u.countedItems = append(u.countedItems, item)
	}
	u.oldestEventMillis = engine.NoTime
	if len(d.unread) > 0 {
		u.oldestEventMillis = int64(d.word())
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
		squares := float64(squareDecay*float64(s.squaredGradientSums[i])) + float64(float64(g)*float64(g)) // the conversions prevent a fused multiply-add
		factor := float64(s.mixtureWeightFactors[i]) * kernel.Exp(learningRate*float64(g)/math.Sqrt(squares+1e-6))
		s.squaredGradientSums[i], s.mixtureWeightFactors[i] = float32(min(squares, math.MaxFloat32)), float32(min(maxFactor, max(1/maxFactor, factor)))
	}

	s.oldestEventMillis = earlier(s.oldestEventMillis, u.oldestEventMillis)
	before := s.trainedRows / rowsPerTick
	s.trainedRows = min(s.trainedRows+u.rowCount, maxRows)
	now := s.trainedRows / rowsPerTick
	if passed := min(now-before, maxTicksToExpiry); passed > 0 {
		clear(s.expiryHistogram[copy(s.expiryHistogram[:], s.expiryHistogram[passed:]):])
	}
	for _, item := range u.countedItems {
		if at := item.OldExpiryTick - now; at >= 0 && at < maxTicksToExpiry && s.expiryHistogram[at] > 0 {
			s.expiryHistogram[at]--
		}
		if at := item.NewExpiryTick - now; at >= 0 && at < maxTicksToExpiry {
			s.expiryHistogram[at]++
		}
		for k, count := range item.CountByHalfLife {
			s.mostPopularItems[k] = s.mostPopularItems[k].raise(popularItem{item.ID, levelOf(k, float64(count), s.trainedRows)})
		}
	}
	return nil
}

// The first byte of an encoded state.
const (
	wholeFormat    = 1
	trainingFormat = 2 // a short encoding that is sent to training workers and never stored
	datedFormat    = 3 // the complete state, followed by the time of the oldest event that was trained on
)

// forTraining marks a request for the short encoding of the state. That encoding has only the fields that training reads: the number of
// trained rows and the parameters of the mixture weights. A Stepper that trains returns forTraining from its method Frozen, and the value
// reaches state.AppendPublicSince as the argument known.
const forTraining = 1

// Frozen implements engine.PartlyFrozenState, which lets a state omit parts when it is sent to a worker. Other models omit the parts that
// no longer change, such as vocabularies, and return a fingerprint of them here. This state has no such parts. It implements the interface
// only to omit the fields that training does not read, and so returns a constant.
func (s *state) Frozen() uint64 { return forTraining }

// AppendPublicSince encodes the state for a worker. A worker that trains gets only the row count and the weights' parameters.
func (s *state) AppendPublicSince(dst []byte, known uint64) ([]byte, error) {
	if known != forTraining {
		return s.AppendBinary(dst)
	}
	return s.appendHead(dst, trainingFormat), nil
}

func (s *state) appendHead(dst []byte, format byte) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, format), uint64(s.trainedRows))
	return appendFloats(dst, s.mixtureWeightFactors[:])
}

// AppendPublic implements engine.Learned.
func (s *state) AppendPublic(dst []byte) ([]byte, error) { return s.AppendBinary(dst) }

// AppendBinary implements engine.Learned.
func (s *state) AppendBinary(dst []byte) ([]byte, error) {
	format := byte(wholeFormat)
	if s.oldestEventMillis != engine.NoTime {
		format = datedFormat
	}
	dst = appendFloats(s.appendHead(dst, format), s.squaredGradientSums[:])
	for _, n := range s.expiryHistogram {
		dst = binary.LittleEndian.AppendUint32(dst, n)
	}
	for _, l := range s.mostPopularItems {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(len(l)))
		for _, item := range l {
			dst = binary.LittleEndian.AppendUint64(dst, item.id)
			dst = binary.LittleEndian.AppendUint64(dst, math.Float64bits(item.popularitySortKey))
		}
	}
	if format == datedFormat {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(s.oldestEventMillis))
	}
	return dst, nil
}

// decode replaces s by the state encoded in data. The short encoding for training has only the number of trained rows and the parameters of
// the mixture weights. If the argument whole is true, decode rejects the short encoding.
func (s *state) decode(data []byte, whole bool) error {
	d := decoder{unread: data}
	format := d.take(1)[0]
	if format != wholeFormat && format != datedFormat && (whole || format != trainingFormat) {
		return fmt.Errorf("%w: the state of a recommender has the format %d", tidemill.ErrCorrupt, format)
	}
	s.trainedRows = d.number(maxRows)
	d.floats(s.mixtureWeightFactors[:], 1/maxFactor, maxFactor)
	if format == trainingFormat {
		return d.finish("state")
	}
	d.floats(s.squaredGradientSums[:], 0, math.MaxFloat32)
	for i := range s.expiryHistogram {
		s.expiryHistogram[i] = binary.LittleEndian.Uint32(d.take(4))
	}
	for k := range s.mostPopularItems {
		n := int(d.number(maxRankingLen))
		l := slices.Grow(s.mostPopularItems[k][:0], n)
		for i := range n {
			l = append(l, popularItem{d.word(), math.Float64frombits(d.word())})
			d.isMalformed = d.isMalformed || l[i].popularitySortKey-l[i].popularitySortKey != 0 || i > 0 && l[i].popularitySortKey > l[i-1].popularitySortKey
		}
		s.mostPopularItems[k] = l
	}
	s.oldestEventMillis = engine.NoTime
	if format == datedFormat {
		s.oldestEventMillis = int64(d.word())
		d.isMalformed = d.isMalformed || s.oldestEventMillis == engine.NoTime
	}
	return d.finish("state")
}

func appendFloats(dst []byte, values []float32) []byte {
	for _, x := range values {
		dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(x))
	}
	return dst
}

// decoder reads little-endian values. Past the end of its input it returns zeros. The method finish reports any error.
type decoder struct {
	unread      []byte
	isMalformed bool
}

func (d *decoder) take(n int) (taken []byte) {
	if len(d.unread) < n {
		d.unread, d.isMalformed = nil, true
		return make([]byte, n)
	}
	taken, d.unread = d.unread[:n], d.unread[n:]
	return taken
}

func (d *decoder) word() uint64 { return binary.LittleEndian.Uint64(d.take(8)) }

func (d *decoder) number(most uint64) int64 {
	n := d.word()
	if n > most {
		d.isMalformed = true
		return 0
	}
	return int64(n)
}

// floats fills dst with values that must lie between least and most.
func (d *decoder) floats(dst []float32, least, most float32) {
	data := d.take(4 * len(dst))
	for i := range dst {
		dst[i] = math.Float32frombits(binary.LittleEndian.Uint32(data[4*i:]))
		d.isMalformed = d.isMalformed || !(dst[i] >= least && dst[i] <= most)
	}
}

func (d *decoder) finish(what string) error {
	if d.isMalformed || len(d.unread) > 0 {
		return fmt.Errorf("%w: the %s of a recommender is malformed", tidemill.ErrCorrupt, what)
	}
	return nil
}
