package core

import "slices"

// Labels are rows of one topic that say something about earlier rows of another one, within a time: a chargeback about its payment.
// They decide when a row's label is settled, and what it is. Times are Unix milliseconds.
//
// A row of time t is settled once the events' own clock is past t + Within + Slack, and the labels were read to their end after that.
// The labels' clock is not asked: they may be silent for days. Silent for longer than Silence, nothing is settled, since an outage would
// make everything negative.
//
// Deprecated: Pipes no longer use Labels, because it does not detect an outage that has ended or is shorter than Silence.
type Labels struct {
	Within, Slack, Silence int64
	Odd                    Odd

	byKey  map[uint64][]label
	clock  int64 // of the events, when the labels were last read to their end; 0: they were not yet
	newest int64 // time of the newest label; 0: there is none
	all    bool  // no more rows come: everything is settled
	swept  int64 // the time of the last Forget that did something
}

// Odd counts labels that change nothing which is written.
type Odd struct {
	Early   int64 // before their row
	Outside int64 // after its time was over
	Late    int64 // they came when every row that they may be about was settled
	Lone    int64 // without a row
}

type label struct {
	at                   int64
	used, early, outside bool
}

// Add takes a label. One that comes twice counts once, as it is either there or not.
func (l *Labels) Add(key uint64, at int64) {
	l.newest = max(l.newest, at)
	if l.Settled(at) {
		l.Odd.Late++
		return
	}
	if l.byKey == nil {
		l.byKey = map[uint64][]label{}
	}
	l.byKey[key] = append(l.byKey[key], label{at: at})
}

// Read says that the labels were read to the end that they had when the events' clock was so far.
func (l *Labels) Read(clock int64) { l.clock = max(l.clock, clock) }

// End says that no more rows come, and that the labels were read to their end.
func (l *Labels) End() { l.all = true }

// Silent reports whether the labels have said nothing for too long.
func (l *Labels) Silent() bool { return !l.all && l.clock > 0 && l.clock-l.newest > l.Silence }

// Settled reports whether the label of a row of time t will not change any more.
func (l *Labels) Settled(t int64) bool {
	return l.all || l.clock > t+l.Within+l.Slack && !l.Silent()
}

// Of returns the label of a row that is settled.
func (l *Labels) Of(key uint64, t int64) (is bool) {
	all := l.byKey[key]
	for i := range all {
		switch at := all[i].at; {
		case at < t:
			all[i].early = true
		case at > t+l.Within:
			all[i].outside = true
		default:
			all[i].used, is = true, true
		}
	}
	return is
}

// Forget lets go the labels that no row of time t or later can have, and counts those that were of no use. It looks at all of them, and
// does so only when a good part may go.
func (l *Labels) Forget(t int64) {
	if t < l.swept+l.Within/16 {
		return
	}
	l.swept = t
	for key, all := range l.byKey {
		left := slices.DeleteFunc(all, func(x label) bool {
			if x.at >= t {
				return false
			}
			switch {
			case x.used:
			case x.early:
				l.Odd.Early++
			case x.outside:
				l.Odd.Outside++
			default:
				l.Odd.Lone++
			}
			return true
		})
		if len(left) == 0 {
			delete(l.byKey, key)
		} else {
			l.byKey[key] = left
		}
	}
}

// Len returns how many labels are remembered.
func (l *Labels) Len() (n int) {
	for _, all := range l.byKey {
		n += len(all)
	}
	return n
}
