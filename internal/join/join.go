package join

import (
	"math"
	"slices"
)

// A Verdict says whether an event waits, is written or is left out.
type Verdict uint8

// The verdicts. With any but Wait and Write the event is left out.
const (
	Wait    Verdict = iota // its label may still come
	Write                  // its label is final
	Outage                 // its label may have fallen into an outage
	Young                  // its window ends after the end of a bounded join
	Ahead                  // its time is so far ahead that it would hold up the other events
	Late                   // it arrived after the labels of its time were forgotten
	Untimed                // it has no time
)

// String returns the name under which events with the verdict are counted.
func (v Verdict) String() string {
	return [...]string{"wait", "write", "outage", "young", "ahead", "late", "untimed"}[v]
}

// Config of a Join. Durations are in milliseconds.
type Config struct {
	Within   int64 // the length of the window
	Slack    int64 // by how much events and labels may be out of order
	Silence  int64 // a longer gap between labels is an outage; 0 derives the length from the labels
	Function Function
	// Bounded means that no more events or labels come. Advance is then called once, and no event waits after it.
	Bounded bool
}

// A Join decides when the label of an event is final. It is not safe for concurrent use.
type Join struct {
	Labels Set

	cfg     Config
	line    timeline
	sources []source // the partitions of the events
	feeds   []feed   // the partitions of the labels
	newest  newest   // finds the end of a bounded join

	advances int   // calls of Advance
	now      int64 // the wall clock at the last one
	clock    int64 // event time; of a bounded join, the time of the newest event or label
	origin   int64 // the time of the first events; farthest if unknown
	horizon  int64 // labels from this time on may be on their way
	frequent bool  // events wait for labels that follow their window
	silent   bool  // the label topic is out at present

	passed  int64 // the latest time of an event that was written
	started int64 // the clock at the first call of Advance
	resumed bool
}

// A source is a partition of the events.
type source struct {
	added  []int64 // the tail, until Advance takes it in
	tail   int64   // the median time of its last rows
	recent []int64 // the times of the last rows that were decided
	oldest int64   // the earliest time that its next rows are likely to have; -farthest if unknown
}

// patience is for how many calls of Advance a partition of the labels counts as receiving rows.
const patience = 3

// A feed is a partition of the labels.
type feed struct {
	time    int64           // the median time of the last labels that were read
	earlier [patience]int64 // time at the last calls of Advance, oldest first
	idle    int             // calls of Advance since labels were read
}

// New returns a Join without labels, in which all events wait.
func New(cfg Config) *Join {
	return &Join{
		Labels: Set{Within: cfg.Within, Function: cfg.Function}, cfg: cfg, line: newTimeline(cfg.Within, cfg.Silence),
		clock: -farthest, origin: farthest, passed: -farthest,
	}
}

func (j *Join) source(p int) *source {
	for len(j.sources) <= p {
		j.sources = append(j.sources, source{tail: -farthest, oldest: -farthest})
	}
	return &j.sources[p]
}

// Resume says that another process has decided earlier events. Their labels are read again, and are not counted as odd.
func (j *Join) Resume() { j.resumed = true }

// Begin says that the events begin at time t or earlier. A label topic that begins much later was out until then.
func (j *Join) Begin(t int64) { j.origin = min(j.origin, clamp(t)) }

// Origin returns the earliest time given to Begin; ok is false if there was none.
func (j *Join) Origin() (t int64, ok bool) { return j.origin, j.origin < farthest }

// AddTail takes the times of the last events of a partition: at least ClockRows, if there are so many. It is called for every
// partition, also an empty one, and again when a partition has grown.
func (j *Join) AddTail(p int, times []int64) { j.source(p).added = times }

// AddLabels takes the next labels of a partition. now is the wall clock.
func (j *Join) AddLabels(p int, labels []Label, now int64) {
	if len(labels) == 0 {
		return
	}
	limit := j.limit(now)
	var last []int64
	for i, l := range labels {
		l.Time = clamp(l.Time)
		j.line.add(l.Time)
		if j.cfg.Bounded && l.Time <= limit {
			j.newest.add(l.Time)
		}
		late := l.Match && l.Time < j.passed
		if late {
			j.Labels.odd.Late++
		}
		j.Labels.add(l, late)
		if i >= len(labels)-ClockRows {
			last = append(last, l.Time)
		}
	}
	for len(j.feeds) <= p {
		j.feeds = append(j.feeds, feed{time: -farthest, earlier: [patience]int64{-farthest, -farthest, -farthest}, idle: patience})
	}
	j.feeds[p].time, _ = Median(last)
	if j.advances > 0 {
		j.feeds[p].idle = 0
	}
}

// limit returns the time above which the time of a row is wrong, in a bounded join. All events may be ahead of the wall clock.
func (j *Join) limit(now int64) int64 {
	for i := range j.sources {
		if t, n := Median(j.sources[i].added); n > 2 {
			now = max(now, t)
		}
	}
	return now + day
}

// Advance says that the label topic was read to its end after the last call of AddTail. now is the wall clock. A pipe calls it
// once a second.
func (j *Join) Advance(now int64) {
	j.now = now
	j.advanceClock()
	if j.advances++; j.advances == 1 {
		j.started = j.clock
	}
	// After an outage the partitions of the labels catch up at different speeds, and the fastest must not close the gap for all.
	j.horizon = farthest
	for i := range j.feeds {
		f := &j.feeds[i]
		if j.advances == 1 {
			f.earlier = [patience]int64{f.time, f.time, f.time}
		}
		if f.idle < patience {
			j.horizon = min(j.horizon, f.earlier[0])
		}
		f.idle++
		f.earlier = [patience]int64(append(f.earlier[1:], f.time))
	}
	j.forget()
	j.line.advance(j.origin, j.clock)
	j.silent = j.line.silent()
	if j.frequent = j.cfg.Silence <= j.cfg.Within; j.cfg.Silence == 0 {
		j.frequent = j.line.frequent()
	}
}

func (j *Join) advanceClock() {
	limit := j.limit(j.now)
	for i := range j.sources {
		s := &j.sources[i]
		if j.cfg.Bounded {
			for _, t := range sorted(s.added) {
				if t <= limit {
					j.newest.add(t)
				}
			}
		}
		if t, n := Median(s.added[max(0, len(s.added)-ClockRows):]); n > 1 { // one time alone may be wrong
			s.tail = t
		}
		s.added = nil
		j.clock = max(j.clock, min(s.tail, j.now))
	}
	if j.cfg.Bounded {
		j.clock = clamp(j.newest.time(j.line.shortest * j.line.tick))
	}
}

// forget drops the labels that no event needs. It keeps them for one more window, for events that are later than Slack allows.
func (j *Join) forget() {
	t := j.clock
	for i := range j.sources {
		t = min(t, j.sources[i].oldest)
	}
	if t == -farthest || j.cfg.Bounded {
		return
	}
	t -= j.cfg.Slack + j.cfg.Within
	uncounted := int64(math.MinInt64)
	if j.resumed {
		uncounted = j.started
	}
	j.Labels.forget(t, uncounted)
	j.line.forget(t)
}

// Verdict returns the verdict on an event of time t, without regard to the events around it. It is never Ahead.
func (j *Join) Verdict(t int64) Verdict {
	if j.advances == 0 {
		return Wait
	}
	if t == NoTime {
		return Untimed
	}
	t = clamp(t)
	end := t + j.cfg.Within
	if j.cfg.Bounded {
		if end > j.clock {
			return Young
		}
	} else if end += j.cfg.Slack; end >= j.clock {
		return Wait
	}
	if j.Labels.lost(t) {
		return Late
	}
	// One more gap counts on each side, because the label next to the window may be a stray in an outage.
	l := &j.line
	first, last := l.gapAt(l.tickOf(t)-1)-1, l.gapAt(l.tickOf(end))+1
	k, out := l.firstOutage(first, last, l.tickOf(t))
	switch {
	case j.cfg.Bounded && (out || len(l.ticks) == 0):
		return Outage
	case j.cfg.Bounded:
		return Write
	case out && k+1 < l.n && l.ticks[k] < l.tickOf(j.horizon): // the outage is over, and the missing labels have not come
		return Outage
	case out, end >= j.horizon, last >= l.n && (j.frequent || j.silent), l.undecided(first, last):
		return Wait
	}
	return Write
}

// Decide returns the verdicts on the next events of a partition, up to the first that has to wait, and for at most n events. times
// has their times, followed by those of up to Lookahead later events. atEnd says that the partition has no further events.
// A call may be repeated.
func (j *Join) Decide(p int, times []int64, n int, atEnd bool) []Verdict {
	s := j.source(p)
	if all := sorted(slices.Concat(s.recent, times)); len(all) > 1 {
		s.oldest = all[0]
	}
	var verdicts []Verdict
	for i, t := range times[:n] {
		v := j.Verdict(t)
		following := times[i+1 : min(len(times), i+1+Lookahead)]
		if v == Wait && j.advances > 0 && (atEnd || len(following) == Lookahead) && j.ahead(s, clamp(t), following) {
			v = Ahead
		}
		if v == Wait {
			break
		}
		if v == Write {
			j.passed = max(j.passed, t)
		}
		verdicts = append(verdicts, v)
	}
	s.recent = append(s.recent, times[max(0, len(verdicts)-ClockRows):len(verdicts)]...)
	s.recent = s.recent[max(0, len(s.recent)-ClockRows):]
	return verdicts
}

// ahead reports whether the time t of a waiting event is wrong, given the times of the events that follow it.
func (j *Join) ahead(s *source, t int64, following []int64) bool {
	tolerance := max(j.cfg.Within, minute)
	if outlier(t, following, j.cfg.Slack+tolerance) {
		return true
	}
	// All times may be hours ahead of the wall clock, if they lack their zone. The tail shows that, except after a pause of the topic.
	if tolerance = min(tolerance, hour); len(following) < ClockRows {
		tolerance = day
	}
	return s.tail > -farthest && t > max(j.now, s.tail)+j.cfg.Slack+tolerance
}

// Silence reports whether the label topic is out at present. since is the time of its last label, or NoTime.
func (j *Join) Silence() (since int64, out bool) {
	l := &j.line
	if j.cfg.Bounded || j.clock == -farthest {
		return NoTime, false
	}
	if l.n == 0 {
		return NoTime, j.silent
	}
	if k, stray := l.firstOutage(l.n-1, l.n-1, l.begin); stray && k > 0 {
		return l.ticks[k-1] * l.tick, true
	}
	return l.ticks[l.n-1] * l.tick, j.silent
}
