package windowed

import "math"

// Exact windows measure time in microseconds, as DuckDB does. A time beyond ±farTime counts as that limit.
const (
	farTime = 1 << 59
	// unbounded is the length of a frame without a bound. It exceeds the distance between any two times.
	unbounded = 2*farTime + 1
)

// valueType tells how the bits of an entry are read. One timeline has integers and floats if the topic's column was widened.
type valueType int64

const (
	nullValue valueType = iota
	intValue
	floatValue
	textValue // the bits are a key of rowStore.Texts
)

// entry is a value with its time. Its fields, like those of summary and rowStore, are exported for checkpoints.
type entry struct {
	Stamp int64 // 4 × the time + the valueType
	Bits  uint64
}

func intEntry(v int64) entry     { return entry{int64(intValue), uint64(v)} }
func floatEntry(v float64) entry { return entry{int64(floatValue), math.Float64bits(v)} }

func (e entry) time() int64          { return e.Stamp >> 2 }
func (e entry) valueType() valueType { return valueType(e.Stamp & 3) }

// at returns the value of e with the given time.
func (e entry) at(time int64) entry { return entry{time<<2 | e.Stamp&3, e.Bits} }

func (e entry) float() float64 {
	if e.valueType() == intValue {
		return float64(int64(e.Bits))
	}
	return math.Float64frombits(e.Bits)
}

func (e entry) less(o entry) bool {
	if e.valueType() == intValue && o.valueType() == intValue {
		return int64(e.Bits) < int64(o.Bits)
	}
	return e.float() < o.float()
}

// summaryKind tells what a summary holds besides the number and the times of its entries.
type summaryKind uint8

const (
	summaryCount  summaryKind = iota
	summarySum                // X + Y is the sum, and Y holds the rounding errors of X
	summarySpread             // X is one of the values, X + Y is the mean, and Z is the sum of the squared deviations
	summaryMin                // this and the following kinds set Pick
	summaryMax
	summaryFirst
	summaryLast
)

// summary describes a set of entries. Summaries are only merged and never subtracted, so a result has no trace of an entry that
// lies outside its frame. The zero value describes no entries.
type summary struct {
	N           int64
	First, Last int64 // the earliest and the latest time
	Pick        entry
	X, Y, Z     float64
}

// addToSum adds x to the sum without losing the rounding error (Knuth's two-sum).
func (s *summary) addToSum(x float64) {
	sum := s.X + x
	part := sum - s.X
	s.X, s.Y = sum, s.Y+((s.X-(sum-part))+(x-part))
}

// prefers reports whether a summary picks e instead of old. If their times are equal, e has arrived later.
func (k summaryKind) prefers(e, old entry) bool {
	switch k {
	case summaryMin:
		return e.less(old)
	case summaryMax:
		return old.less(e)
	case summaryFirst:
		return e.time() < old.time()
	}
	return e.time() >= old.time()
}

// summarize returns the summary of entries that are ordered by time.
func (k summaryKind) summarize(entries []entry) summary {
	if len(entries) == 0 {
		return summary{}
	}
	first, last := entries[0], entries[len(entries)-1]
	s := summary{N: int64(len(entries)), First: first.time(), Last: last.time(), Pick: first}
	switch k {
	case summarySum:
		for _, e := range entries {
			if v := int64(e.Bits); e.valueType() == intValue && v != int64(int32(v)) { // a float cannot hold all 64 bits
				s.addToSum(float64(v &^ math.MaxUint32))
				s.addToSum(float64(v & math.MaxUint32))
			} else {
				s.addToSum(e.float())
			}
		}
	case summarySpread:
		s.X = first.float()
		for _, e := range entries {
			s.Y += e.float() - s.X
		}
		s.Y /= float64(s.N)
		for _, e := range entries {
			d := e.float() - s.X - s.Y
			s.Z += d * d
		}
	case summaryMin, summaryMax:
		for _, e := range entries[1:] {
			if k.prefers(e, s.Pick) {
				s.Pick = e
			}
		}
	case summaryLast:
		s.Pick = last
	}
	return s
}

// merge adds the entries of o to s. Among entries with equal times, those of o have arrived later.
func (k summaryKind) merge(s, o *summary) {
	if o.N == 0 {
		return
	}
	if s.N == 0 {
		*s = *o
		return
	}
	switch k {
	case summaryCount:
	case summarySum:
		s.addToSum(o.X)
		s.Y += o.Y
	case summarySpread: // Chan, Golub and LeVeque, 1979
		d, share := (o.X-s.X)+(o.Y-s.Y), float64(o.N)/float64(s.N+o.N)
		s.Y += d * share
		s.Z += o.Z + d*d*share*float64(s.N)
	default:
		if k.prefers(o.Pick, s.Pick) {
			s.Pick = o.Pick
		}
	}
	s.N, s.First, s.Last = s.N+o.N, min(s.First, o.First), max(s.Last, o.Last)
}

// sum returns the sum as a float.
func (s *summary) sum() float64 {
	if math.IsInf(s.X, 0) {
		return s.X
	}
	return s.X + s.Y
}

// wholeSum returns a sum of integers, or null if it does not fit in 64 bits.
func (s *summary) wholeSum() entry {
	total := summary{X: s.X}
	total.addToSum(s.Y)
	rounded, rest := total.X, int64(total.Y)
	switch {
	case rounded == 1<<63 && rest < 0:
		return intEntry(math.MaxInt64 + (rest + 1))
	case math.Abs(rounded) < 1<<63, rounded == -1<<63 && rest >= 0:
		return intEntry(int64(rounded) + rest)
	}
	return entry{}
}
