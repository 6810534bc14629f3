package gate

import "math"

// Contest holds the losses by which models of different sources are compared: the job's versions, an anchor from outside the job, and
// the challengers. They are those that clients would meet, at the label delay and without the columns that only training has.
// The fields are as in Answered, and a loss may be NotCompared.
type Contest struct{ Prior, Newest, Kept []float32 }

// NotCompared stands for the loss on a row that a contender has no version for, because none is one label delay older.
const NotCompared = -math.MaxFloat32

// contestLosses returns the losses on a row by which models of different sources are compared, in nats. A loss is NaN if there is none.
// plain holds the row's other losses, and nats converts a loss.
func contestLosses(e *Answered, row int, plain [numPredictors]float64, nats func(float32) float64) [numPredictors]float64 {
	if e.Kept == nil {
		plain[byKept] = math.NaN()
	}
	if e.Contest == nil {
		return plain
	}
	for who, losses := range [numPredictors][]float32{byConstant: e.Contest.Prior, byKept: e.Contest.Kept, byNewest: e.Contest.Newest} {
		plain[who] = math.NaN()
		if row < len(losses) && losses[row] != NotCompared {
			plain[who] = nats(losses[row])
		}
	}
	return plain
}

// leastAge is the share of the label delay by which a version must be older than a row, to stand for its job in a Contest. With
// marksPerDelay, the mean age is then one delay.
const leastAge = 1 - 0.5/marksPerDelay

// VersionForContest returns the newest of a job's marked versions that is about one label delay older than a row, or 0. The other
// arguments are those of Line.Marked, and lag is the result of Lag. isAnyOld is true if even the job's newest version is old enough.
func VersionForContest(marks []Mark, lag int64, partition int, offset, at int64) (version int64, isAnyOld bool) {
	if at == NoTime {
		return 0, false
	}
	for i, m := range marks {
		age := timeDifference(m.At, at) / float64(lag)
		if age >= leastAge && offset >= cutOffsetOrZero(m.Cut, partition) {
			version, isAnyOld = m.Version, i == len(marks)-1 && age >= leastAge+1.0/marksPerDelay
		}
	}
	return version, isAnyOld
}

// AnchorIsOutside reports whether the anchor comes from another source than the job's training (LineState.Outside).
func (l *Line) AnchorIsOutside() bool { return l.s.Outside }
