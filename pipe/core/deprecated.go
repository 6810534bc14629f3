package core

import "slices"

// Labels holds rows of one topic that label earlier rows of another topic within a time limit, as a chargeback labels
// its payment. It decides when a row's label is final (settled), and what the label is. Times are Unix milliseconds.
//
// A row with time t is settled once event time has passed t + Within + Slack, and the label topic has been read to its
// end after that. The label topic's own event time is not used, because that topic may be silent for days. If it is
// silent for longer than Silence, no row is settled, since an outage would make every label negative.
//
// Deprecated: Pipes no longer use Labels, because it does not detect an outage that has ended or is shorter than
// Silence.
type Labels struct {
	Within, Slack, Silence int64
	Odd                    Odd

	byKey  map[uint64][]labelEvent
	clock  int64 // event time at which the label topic was last read to its end; 0 before the first read
	newest int64 // time of the newest label; 0 if there is none
	all    bool  // true once no more rows will arrive, so that all rows are settled
	swept  int64 // time that was passed to Forget when it last scanned the labels
}

// Odd counts the labels that had no effect on any written row.
type Odd struct {
	Early   int64 // labels with a time before their row's
	Outside int64 // labels with a time after the end of their row's interval
	Late    int64 // labels that arrived after every row that they could match was settled
	Lone    int64 // labels without a matching row
}

type labelEvent struct {
	at                   int64
	used, early, outside bool
}

// Add adds a label. Duplicates are harmless, because only the presence of a label matters.
func (l *Labels) Add(key uint64, at int64) {
	l.newest = max(l.newest, at)
	if l.Settled(at) {
		l.Odd.Late++
		return
	}
	if l.byKey == nil {
		l.byKey = map[uint64][]labelEvent{}
	}
	l.byKey[key] = append(l.byKey[key], labelEvent{at: at})
}

// Read records that the label topic has been read up to the end that it had at event time clock.
func (l *Labels) Read(clock int64) { l.clock = max(l.clock, clock) }

// End records that no more rows will arrive, and that the label topic has been read to its end.
func (l *Labels) End() { l.all = true }

// Silent reports whether the label topic has had no label for longer than Silence.
func (l *Labels) Silent() bool { return !l.all && l.clock > 0 && l.clock-l.newest > l.Silence }

// Settled reports whether the label of a row with time t is final.
func (l *Labels) Settled(t int64) bool {
	return l.all || l.clock > t+l.Within+l.Slack && !l.Silent()
}

// Of reports whether the settled row with the given key and time has a label.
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

// Forget drops the labels that no row with time t or later can match, and counts the unused ones in Odd. It scans all
// labels, so it runs only if t has advanced by at least a sixteenth of Within.
func (l *Labels) Forget(t int64) {
	if t < l.swept+l.Within/16 {
		return
	}
	l.swept = t
	for key, all := range l.byKey {
		left := slices.DeleteFunc(all, func(x labelEvent) bool {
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

// Len returns the number of stored labels.
func (l *Labels) Len() (n int) {
	for _, all := range l.byKey {
		n += len(all)
	}
	return n
}
