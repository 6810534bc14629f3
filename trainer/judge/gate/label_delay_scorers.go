package gate

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// # Late labels
//
// With a label.delay, a client's row is answered by a model whose newest label is one delay old. The gate's accounts score a row right
// after the rows before it were learned. They can therefore favour a model that only repeats the labels of a burst.
//
// The gate therefore marks one version per quarter of the delay, and scores each row a second time, with the marked version that is nearest
// to being one delay older. A row is skipped if that version is off by more than half a delay, or if the newest one has learned over four
// times as many rows.

// This file chooses the versions that score rows at a job's label delay. A client's row is answered by a model whose newest label is one
// delay old. The Line therefore marks a version every quarter of the delay, and each row is scored once more, with the marked version
// that is nearest to being one delay older than the row.

const (
	marksPerDelay = 4
	// MaxMarks is the maximum number of versions that are kept (marked) to score rows at the label delay. Together they
	// span more than one delay.
	MaxMarks = marksPerDelay + 2
	// At the label delay, a version scores rows that are between half a delay and maxAge delays newer than it. If the
	// delay is shorter than the gaps between rows, no such rows exist, so it also scores the first nearRows rows after
	// its training data.
	maxAge   = 1.5
	nearRows = 100
	// A version no longer scores rows at the label delay once the newest version has trained on more than maxGrowth
	// times as many rows. A job's first versions are not representative of its current ones.
	maxGrowth = 4
)

// NoTime is the position of a row without an event time.
const NoTime = math.MinInt64

// Mark is a version that scores rows at the label delay.
type Mark struct {
	Version int64 `json:"version"`
	// At is the version's position: Offer.Time, or the number of rows before its cut if the delay is in rows.
	At       int64        `json:"at"`
	Cut      tidemill.Cut `json:"cut"`
	Examples int64        `json:"examples,omitempty"`
}

// Lag returns a delay in the unit of positions: milliseconds or rows. It is 0 for no delay and for forever, which need no marks.
func Lag(d tidemill.Delay) int64 { return max(d.Rows, d.Time.Milliseconds()) }

// addLabelDelayScorer adds a new version to those that score rows at the label delay, unless one of them is within a quarter of the
// delay of it. Entries are evicted in order of version, not of time, so one with a wrong time cannot stay forever.
func (l *Line) addLabelDelayScorer(e *Offer) {
	lag, d := Lag(l.cfg.Delay), &l.s.Delayed
	m := Mark{Version: e.Version, At: e.Time, Cut: e.Cut, Examples: e.Examples}
	if l.cfg.Delay.Rows > 0 {
		m.At = e.Cut.Rows()
	}
	if lag == 0 {
		return
	}
	d.Examples = e.Examples
	if m.At == NoTime || slices.ContainsFunc(d.Marks, func(o Mark) bool { return marksPerDelay*math.Abs(timeDifference(o.At, m.At)) < float64(lag) }) {
		return
	}
	copy(d.Leads[1:], d.Leads[:])
	d.Leads[0] = 0
	// allocate a new slice, because earlier states share the old one
	d.Marks = slices.Concat(d.Marks[max(0, len(d.Marks)+1-MaxMarks):], []Mark{m})
}

// timeDifference returns to − from. Wrong times may be too far apart for an int64.
func timeDifference(from, to int64) float64 { return float64(to) - float64(from) }

// Marks returns the versions that are kept to score rows at the label delay, oldest first. The caller must not change
// the result.
func (l *Line) Marks() []Mark { return l.s.Delayed.Marks }

// Marked returns the version that scores a row at the label delay, or 0 if no marked version has a suitable age. at is the row's
// position: its event time in Unix milliseconds or NoTime, or the number of rows before it in all partitions if the delay is in rows.
// The version was not trained on the row, whatever at is.
func (l *Line) Marked(partition int, offset, at int64) int64 {
	lag, d := float64(Lag(l.cfg.Delay)), &l.s.Delayed
	if at == NoTime {
		return 0
	}
	var best *Mark
	var age float64
	for i := range d.Marks {
		m := &d.Marks[i]
		if a := timeDifference(m.At, at); offset >= cutOffsetOrZero(m.Cut, partition) && (best == nil || math.Abs(a-lag) <= math.Abs(age-lag)) {
			best, age = m, a
		}
	}
	switch {
	case best == nil, age < lag/2, best.Examples*maxGrowth < d.Examples:
		return 0
	case age > maxAge*lag && offset-cutOffsetOrZero(best.Cut, partition) >= int64(max(1, nearRows/l.cfg.Partitions)):
		return 0
	}
	return best.Version
}

// Scored returns how many of the rows that follow a version are close enough to be scored by it at the label delay (see
// Line.Marked). The arguments rows and positions give the distance to the next version, in rows and in the delay's
// unit. A caller that samples a backlog need not read the other rows.
func Scored(d tidemill.Delay, rows int64, positions float64) int64 {
	if reach := maxAge * float64(Lag(d)); reach > 0 && positions > reach {
		return min(rows, max(nearRows, int64(float64(rows)*reach/positions)))
	}
	return rows
}

// VersionTime returns Offer.Time, given the event times of the last few dozen rows that a version was trained on. The
// result is the newest time that is not an outlier. A watermark is unsuitable, because one wrong time advances it
// permanently. VersionTime sorts times.
func VersionTime(times []int64, d tidemill.Delay) int64 {
	slices.Sort(times)
	for len(times) > 0 && times[0] == NoTime {
		times = times[1:]
	}
	if len(times) == 0 {
		return NoTime
	}
	median := times[(len(times)-1)/2]
	room := max(float64(Lag(d))/marksPerDelay, 4*timeDifference(times[len(times)/4], median))
	last := len(times) - 1
	for timeDifference(median, times[last]) > room {
		last--
	}
	return times[last]
}
