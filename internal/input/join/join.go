package join

import (
	"maps"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/input/feature"
)

// # Delayed labels
//
// A row is settled when event time has passed the row's time plus the label delay and max_out_of_order, and the label topic has then been
// read to its end. Event time is the median of the last few events, capped by the wall clock. The labels' own times are not used as the
// clock, because labels may be too rare.
//
// An outage must not turn into negative labels (label_outages.go, the rules). Gaps are judged by the labels' own times, so history and live
// traffic are treated alike.
//
// In Kafka, the end is the high watermark. The join waits (source/open_transactions.go) until it can read that far, because acknowledged
// labels may lie behind an open transaction.
//
// If pipes bring the labels from Kafka, the label topic has been read to its end only when these pipes have reached the ends of their
// sources. The join waits for that (worker/pipe/kafka_outages.go) in each round. Waiting only once an outage is reported would mislabel the rows
// of its first seconds.
//
// The start of an outage looks like a normal gap. Rows therefore wait for two labels that follow their window, because one may have a wrong
// time.
//
// Rows with a label are left out of an outage too. Keeping only them would skew the class frequencies.
//
// Two processes may disagree on whether a row is left out, because they have read different labels.
//
// Unsettled rows wait in the log. Only the labels that could match them are held in memory. All partitions share these labels, since labels
// are seldom partitioned like events.
//
// The join keeps the order of rows, so windowed aggregates are equal on both topics. For that, the pipe of a model with windows or dedup
// also writes the rows whose label is unknown. Replicas follow the original events, because week-old aggregates are nearly useless.
//
// Rejected:
//   - A fixed length for outages. A day is too long for clicks and too short for rare chargebacks.
//   - The mean gap as the rate. One earlier outage or wrong time inflates it, and batches make every pause look like an outage.
//   - Outages per partition. Producers that write whole batches to one partition leave long gaps in the others.
//   - Setting aside a row from the future until its time. A pipe's position is one offset per partition.

// An EventVerdict determines whether an event waits, is written or is left out.
type EventVerdict uint8

// The verdicts. With any verdict other than Wait and Write, the event is left out.
const (
	Wait    EventVerdict = iota // the event's label may still arrive
	Write                       // the event's label is final
	Outage                      // the event's label may have been lost in an outage
	Young                       // the event's window ends after the end of a bounded join
	Ahead                       // the event's time is so far ahead that it would hold up the other events
	Late                        // the event arrived after the labels for its time were dropped
	Untimed                     // the event has no time
	Lost                        // the event's label may be among records that have expired or cannot be read
	Undated                     // a label has the event's key but no time
)

// String returns the name under which events with the verdict are counted.
func (v EventVerdict) String() string {
	return [...]string{"wait", "write", "outage", "young", "ahead", "late", "untimed", "lost", "undated"}[v]
}

// Config configures a Join. Durations are in milliseconds.
type Config struct {
	Window
	Slack    int64 // maximum time by which events and labels may be out of order
	Silence  int64 // a longer gap between labels is an outage; 0 derives this limit from the labels
	Function Function
	Times    feature.TimeRule // the rule by which the times were read
	// Bounded means that no more events or labels will arrive. Advance is then called once, and no event waits after
	// it.
	Bounded bool
}

// A Join decides when the label of an event is final. It is not safe for concurrent use.
type Join struct {
	Labels Set

	cfg  Config
	line labelTimeline
	lost lostLabels
	// undated holds the keys of the labels without a time, each with the latest time that such a label can have.
	undated    map[uint64]int64
	untimed    int64               // number of labels without a time
	unreadable int64               // number of records that could not be decoded
	sources    []eventPartition    // state of each partition of the event topic
	feeds      []labelPartition    // state of each partition of the label topic
	newest     latestDistinctTimes // latest times, used to find the end of a bounded join

	advances int   // number of calls to Advance
	now      int64 // wall clock time at the last call to Advance
	clock    int64 // current event time; for a bounded join, the time of the newest event or label
	origin   int64 // event time at which the events begin; the constant farthest if it is unknown
	horizon  int64 // labels from this time on may still be in transit
	reached  int64 // latest event time at which the label topic is known to have been working
	labelDue bool  // whether labels are frequent or one is overdue; an event then waits for labels later than its window
	silent   bool  // whether the label topic is currently in an outage

	passed  int64 // latest time of any event that was written
	started int64 // event time at the first call to Advance
	resumed bool
	first   int64 // earliest time of any event that was labelled
}

// An eventPartition is a partition of the event topic.
type eventPartition struct {
	added  []int64 // times from AddLatestEventTimes that Advance has not processed yet
	tail   int64   // median time of the partition's last rows
	recent []int64 // times of the most recently decided rows
	oldest int64   // earliest time that the partition's next rows are likely to have; -farthest if unknown
}

// patience is the number of Advance calls for which a label partition still counts as active after its last rows.
const patience = 3

// A labelPartition is a partition of the label topic.
type labelPartition struct {
	time    int64           // median time of the last labels that were read
	last    [2]int64        // times of the last two labels that were read
	earlier [patience]int64 // this partition's median label time at each recent call to Advance, oldest first
	idle    int             // number of calls to Advance since labels were last read
}

// New returns a Join without labels, in which all events wait.
func New(cfg Config) *Join {
	return &Join{
		Labels: Set{Window: cfg.Window, Function: cfg.Function, Zone: cfg.Times.DayZone()}, cfg: cfg, line: newLabelTimeline(cfg.Within, cfg.Silence),
		clock: -farthest, origin: farthest, passed: -farthest, reached: -farthest, first: farthest, undated: map[uint64]int64{},
	}
}

func (j *Join) ensureEventPartition(p int) *eventPartition {
	for len(j.sources) <= p {
		j.sources = append(j.sources, eventPartition{tail: -farthest, oldest: -farthest})
	}
	return &j.sources[p]
}

// Resume records that another process has decided earlier events. Their labels are read again, but are not counted as
// unused.
func (j *Join) Resume() { j.resumed = true }

// Begin records that the events begin at time t or earlier. If the label topic begins much later, the time in between
// counts as an outage.
func (j *Join) Begin(t int64) { j.origin = min(j.origin, clampTime(t)) }

// BeginWith calls Begin with the median of the ClockRows earliest times, if there are more than two.
func (j *Join) BeginWith(times []int64) {
	sorted := sortedValidTimes(times)
	if t, n := MedianTime(sorted[:min(len(sorted), ClockRows)]); n > 2 {
		j.Begin(t)
	}
}

// EarliestBeginTime returns the earliest time given to Begin; ok is false if there was none.
func (j *Join) EarliestBeginTime() (t int64, ok bool) { return j.origin, j.origin < farthest }

// Clock returns the current event time. It is negative while that is unknown.
func (j *Join) Clock() int64 { return j.clock }

// AddLatestEventTimes adds the times of a partition's last events: at least ClockRows of them, if that many exist. Call it for
// every partition, even an empty one, and again whenever a partition has grown.
func (j *Join) AddLatestEventTimes(p int, times []int64) { j.ensureEventPartition(p).added = times }

// AddLabels adds the next labels of a partition. now is the wall clock time.
func (j *Join) AddLabels(p int, labels []Label, now int64) {
	limit := j.maxPlausibleTime(now)
	var last []int64
	for _, l := range labels {
		if l.Time == NoTime {
			j.untimed++
			if l.Match {
				j.addUndated(l.Key, now)
			}
			continue
		}
		l.Time = clampTime(l.Time)
		j.line.add(l.Time)
		j.lost.add(p, l.Time)
		if j.cfg.Bounded && l.Time <= limit {
			j.newest.add(l.Time)
		}
		late := l.Match && l.Time < j.passed
		if late {
			j.Labels.odd.Late++
		}
		if l.Keyless {
			j.Labels.odd.Lone++
		}
		j.Labels.add(l, late)
		last = append(last[max(0, len(last)-ClockRows+1):], l.Time)
	}
	if len(last) == 0 {
		return
	}
	for len(j.feeds) <= p {
		j.feeds = append(j.feeds, labelPartition{
			time: -farthest, last: [2]int64{-farthest, -farthest}, earlier: [patience]int64{-farthest, -farthest, -farthest}, idle: patience,
		})
	}
	f := &j.feeds[p]
	f.time, _ = MedianTime(last)
	for _, t := range last {
		f.last = [2]int64{f.last[1], t}
	}
	if j.advances > 0 {
		f.idle = 0
	}
}

// addUndated records that a label with a key exists, and that its time is unknown. now is the wall clock time.
func (j *Join) addUndated(key uint64, now int64) { j.undated[key] = now + LabelClockSkew }

// maxPlausibleTime returns the latest plausible row time for a join of bounded input; later times count as wrong. That is a day
// after the wall clock, or after the median time of a partition's last events if that is later.
func (j *Join) maxPlausibleTime(now int64) int64 {
	for i := range j.sources {
		if t, n := MedianTime(j.sources[i].added); n > 2 {
			now = max(now, t)
		}
	}
	return now + day
}

// Advance records that the label topic was read to its end after the last call to AddLatestEventTimes. now is the wall clock time.
// A pipe calls it once a second.
func (j *Join) Advance(now int64) {
	j.now = now
	j.advanceClock()
	if j.advances++; j.advances == 1 {
		j.started = j.clock
	}
	// After an outage the label partitions catch up at different speeds. The fastest one must not make the outage look
	// over for all.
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
	j.advanceLabelTopicAliveTime()
	j.lost.update()
	j.dropUnneededLabels()
	j.line.mergeTicksAndSetNow(j.origin, j.clock)
	j.silent = j.line.inOutage()
	j.labelDue = j.cfg.Silence <= j.cfg.Within
	if j.cfg.Silence == 0 {
		j.labelDue = j.line.isLabelDue()
	}
}

func (j *Join) advanceClock() {
	limit := j.maxPlausibleTime(j.now)
	for i := range j.sources {
		s := &j.sources[i]
		if j.cfg.Bounded {
			for _, t := range sortedValidTimes(s.added) {
				if t <= limit {
					j.newest.add(t)
				}
			}
		}
		// require at least two event times, because a single time may be wrong
		if t, n := MedianTime(s.added[max(0, len(s.added)-ClockRows):]); n > 1 {
			s.tail = t
		}
		s.added = nil
		j.clock = max(j.clock, min(s.tail, j.now))
	}
	if j.cfg.Bounded {
		j.clock = clampTime(j.newest.latestPlausible(j.line.shortest * j.line.tick))
	}
}

// advanceLabelTopicAliveTime updates j.reached, the latest time at which the label topic is known to have worked. It takes the
// second latest time among the last two labels of each partition, so that one wrong time has no effect. Earlier labels
// are ignored: if their times are too late, they can fall inside an outage that began after they were appended.
func (j *Join) advanceLabelTopicAliveTime() {
	var last []int64
	for i := range j.feeds {
		last = append(last, j.feeds[i].last[:]...)
	}
	if last = sortedValidTimes(last); len(last) > 1 {
		j.reached = max(j.reached, min(last[len(last)-2], j.clock))
	}
}

// dropUnneededLabels drops the labels that no event needs any more. It keeps labels for one extra window, for events that arrive
// later than Config.Slack allows.
func (j *Join) dropUnneededLabels() {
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
	if j.Labels.dropLabelsBefore(t, uncounted) {
		maps.DeleteFunc(j.undated, func(_ uint64, latest int64) bool { return latest < t })
		j.lost.dropBefore(t)
	}
	j.line.dropCountsBefore(t)
}

// VerdictForEventTime returns the verdict on an event with time t. It does not compare t with the times of neighbouring events, so
// it never returns the verdict Ahead.
func (j *Join) VerdictForEventTime(t int64) EventVerdict {
	if j.advances == 0 {
		return Wait
	}
	if t == NoTime {
		return Untimed
	}
	t = clampTime(t)
	end := j.Labels.Zone.AddMillis(t, j.cfg.Within)
	if j.cfg.Bounded {
		if end > j.clock {
			return Young
		}
	} else if end += j.cfg.Slack; end >= j.clock {
		return Wait
	}
	if j.Labels.hasDroppedLabelsAt(t) {
		return Late
	}
	if j.lost.touches(t+j.cfg.After-j.cfg.Slack, t+j.cfg.Within+j.cfg.Slack) {
		return Lost
	}
	// Look for an outage in the gaps between labels that overlap the event's window, and in one more gap on each side.
	// The label next to the window may be a stray one in the middle of an outage.
	l := &j.line
	first, last := l.gapAt(l.tickOf(t)-1)-1, l.gapAt(l.tickOf(end))+1
	k, out := l.firstOutage(first, last, l.tickOf(t))
	switch {
	case j.cfg.Bounded && (out || len(l.ticks) == 0 || l.isBeforeLabels(t) || l.isAfterLabels(end)):
		return Outage
	case j.cfg.Bounded:
		return Write
	case out && j.isOutageOver(k): // the outage has ended, and its labels have not arrived
		return Outage
	case out, end >= j.horizon, last >= l.n && (j.labelDue || j.silent), l.hasUnconfirmedOutage(first, last):
		return Wait
	case l.isBeforeLabels(t):
		return Outage
	}
	return Write
}

// HasLabelsAfter reports whether the labels continue beyond the window of an event at time t.
func (j *Join) HasLabelsAfter(t int64) bool {
	l := &j.line
	return t != NoTime && len(l.ticks) > 0 && l.tickOf(clampTime(t)+j.cfg.Within) < l.ticks[len(l.ticks)-1]
}

// Decide returns the verdicts and the labels of events in any order; see VerdictForEventTime and EventLabels.
func (j *Join) Decide(key arrow.Array, times []int64) ([]EventVerdict, []float64, error) {
	verdicts := make([]EventVerdict, len(times))
	for i, t := range times {
		verdicts[i] = j.VerdictForEventTime(t)
	}
	labels, err := j.EventLabels(key, times, verdicts)
	return verdicts, labels, err
}

// EventLabels returns the labels of the first len(verdicts) events, given their key column and their times. A null key matches no
// label. It changes the verdict Write to Undated where that applies. Such events are left out even if they have another label,
// because keeping only those would make all events of the key positive.
func (j *Join) EventLabels(key arrow.Array, times []int64, verdicts []EventVerdict) ([]float64, error) {
	key = array.NewSlice(key, 0, int64(len(verdicts)))
	defer key.Release()
	keys, results := make([]uint64, len(verdicts)), make([]float64, len(verdicts))
	if err := new(feature.Reader).Keys(keys, 1, key); err != nil {
		return nil, err
	}
	none := (&Set{Function: j.cfg.Function}).AggregateLabelsInWindow(0, 0)
	for i, t := range times[:len(verdicts)] {
		results[i] = none
		if key.IsNull(i) || t == NoTime {
			continue
		}
		j.first = min(j.first, clampTime(t))
		results[i] = j.Labels.AggregateLabelsInWindow(keys[i], t)
		if latest, ok := j.undated[keys[i]]; ok && verdicts[i] == Write && (t <= latest || j.cfg.Bounded) {
			verdicts[i] = Undated
		}
	}
	return results, nil
}

// UnusedLabels counts the labels that had no effect, by reason: early, outside, late, lone, untimed or unreadable. ended means that EventLabels
// has seen all events, so that the labels in memory count too.
func (j *Join) UnusedLabels(ended bool) map[string]int64 {
	odd := j.Labels.odd
	if ended {
		uncounted := int64(math.MinInt64)
		if j.resumed {
			uncounted = j.first + j.cfg.Within
		}
		for _, all := range j.Labels.byKey {
			odd.add(all, uncounted)
		}
	}
	out := map[string]int64{"early": odd.Early, "outside": odd.Outside, "late": odd.Late, "lone": odd.Lone, Untimed.String(): j.untimed, "unreadable": j.unreadable}
	maps.DeleteFunc(out, func(_ string, n int64) bool { return n == 0 || j.cfg.Own })
	return out
}

// isOutageOver reports whether the label topic has resumed after the outage in gap k, and its partitions have caught up. More
// than fewLabels labels after the gap count as a resumption even if they are not in time order, as in an unsorted file.
func (j *Join) isOutageOver(k int) bool {
	l := &j.line
	return k+1 < l.n && l.ticks[k] < l.tickOf(j.horizon) && (l.ticks[k] <= l.tickOf(j.reached) || l.n-k > fewLabels)
}

// NextEventVerdicts returns the verdicts on the next events of a partition. It stops before the first event that has to wait, or
// after n events. times holds their times, followed by the times of up to Lookahead later events. atEnd reports that
// the partition has no further events. A call may be repeated.
func (j *Join) NextEventVerdicts(p int, times []int64, n int, atEnd bool) []EventVerdict {
	s := j.ensureEventPartition(p)
	if all := sortedValidTimes(slices.Concat(s.recent, times)); len(all) > 1 {
		s.oldest = all[0]
	}
	var verdicts []EventVerdict
	for i, t := range times[:n] {
		v := j.VerdictForEventTime(t)
		following := times[i+1 : min(len(times), i+1+Lookahead)]
		if v == Wait && j.advances > 0 && (atEnd || len(following) == Lookahead) && j.isTimeTooFarAhead(s, clampTime(t), following) {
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

// isTimeTooFarAhead reports whether the time t of a waiting event is wrong, given the times of the events that follow it.
func (j *Join) isTimeTooFarAhead(s *eventPartition, t int64, following []int64) bool {
	tolerance := max(j.cfg.Within, minute)
	if isFutureTimeOutlier(t, following, j.cfg.Slack+tolerance) {
		return true
	}
	// Times that were written without their time zone may all be hours ahead of the wall clock. So t is also compared
	// with the times of the partition's last events, which have the same offset. These are out of date after a pause in
	// the topic, so the tolerance is a day while few events follow.
	tolerance = min(tolerance, hour)
	if len(following) < ClockRows {
		tolerance = day
	}
	return s.tail > -farthest && t > max(j.now, s.tail)+j.cfg.Slack+tolerance
}

// CurrentLabelOutage reports whether the label topic is currently in an outage. since is the time of its last label, or NoTime.
func (j *Join) CurrentLabelOutage() (since int64, out bool) {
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
