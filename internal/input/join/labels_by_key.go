package join

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/tidemill/tidemill/internal/text/zone"
)

// A Label is a row of the label topic.
type Label struct {
	Key   uint64
	Time  int64   // may be NoTime
	Value float64 // NaN represents null
	// Match is false if the row has no key or fails the query's condition. Such a row only shows that the topic was receiving rows.
	Match bool
	// Keyless is true if the row meets the condition but has no key.
	Keyless bool
}

// UnusedLabelCounts counts labels that no event has used.
type UnusedLabelCounts struct {
	Early   int64 // labels with a time before their event's
	Outside int64 // labels with a time after the end of their event's window
	Late    int64 // labels that were read after their event was decided
	Lone    int64 // labels without a matching event
}

// add counts those labels that are unused, and later than the time uncounted.
func (c *UnusedLabelCounts) add(labels []storedLabel, uncounted int64) {
	for _, h := range labels {
		switch {
		case h.accounted || h.time <= uncounted:
		case h.early:
			c.Early++
		case h.outside:
			c.Outside++
		default:
			c.Lone++
		}
	}
}

// A Window is the interval after an event in which its labels count, in milliseconds.
type Window struct {
	Within int64 // time from the event to the interval's end
	After  int64 // time from the event to the interval's start
	Open   bool  // whether the interval excludes its end
	// Own is true if the labels are the events themselves. Many are then of no use to any event, so unused labels are not counted.
	Own bool
}

// A Set holds labels by key. Window and Function must be set before the first call.
type Set struct {
	Window
	Function Function
	Zone     *zone.Converter // the zone in which whole days are counted; nil means UTC

	byKey     map[uint64][]storedLabel // labels of each key, sorted by time and then by value
	forgotten int64                    // if hasForgot is set, labels before this time have been dropped
	hasForgot bool
	odd       UnusedLabelCounts
}

type storedLabel struct {
	time           int64
	value          float64
	early, outside bool
	accounted      bool // the label was used, or must not be counted as unused
}

// add stores a label if its Match field is set.
func (s *Set) add(l Label, accounted bool) {
	if !l.Match || s.hasDroppedLabelsAt(l.Time) {
		return
	}
	if s.byKey == nil {
		s.byKey = map[uint64][]storedLabel{}
	}
	all, h := s.byKey[l.Key], storedLabel{time: l.Time, value: l.Value, accounted: accounted || s.Own}
	at, _ := slices.BinarySearchFunc(all, h, func(a, b storedLabel) int {
		return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.value, b.value), -1)
	})
	s.byKey[l.Key] = slices.Insert(all, at, h)
}

// hasDroppedLabelsAt reports whether the labels with time t have been dropped.
func (s *Set) hasDroppedLabelsAt(t int64) bool { return s.hasForgot && t < s.forgotten }

// AggregateLabelsInWindow applies s.Function to the labels in an event's window. Exists gives 0 or 1, and NaN represents null. The result
// does not depend on the order in which labels were added.
func (s *Set) AggregateLabelsInWindow(key uint64, t int64) float64 {
	result, n := math.NaN(), 0
	all := s.byKey[key]
	after, within := s.Zone.AddMillis(t, s.After)-t, s.Zone.AddMillis(t, s.Within)-t
	from := sort.Search(len(all), func(i int) bool { return all[i].time-after >= t })
	end := sort.Search(len(all), func(i int) bool { return all[i].time-within > t || s.Open && all[i].time-within == t })
	for i := 0; i < len(all) && !s.Own; i++ {
		all[i].early = all[i].early || i < from
		all[i].outside = all[i].outside || i >= end
	}
	if s.Own && s.Function == Exists {
		end = min(end, from+1)
	}
	for i := from; i < end; i++ {
		h := &all[i]
		h.accounted = true
		if math.IsNaN(h.value) && s.Function != First && s.Function != Last {
			continue
		}
		switch n++; {
		case n == 1, s.Function == Last:
			result = h.value
		case s.Function == Sum, s.Function == Mean:
			result += h.value
		case s.Function == Min:
			result = min(result, h.value)
		case s.Function == Max:
			result = max(result, h.value)
		}
	}
	switch s.Function {
	case Exists:
		return float64(min(n, 1))
	case Count:
		return float64(n)
	case Mean:
		return result / float64(n)
	}
	return result
}

// dropLabelsBefore drops the labels before time t, and counts the unused ones whose time is after the second argument. It does
// nothing, and returns false, until t has advanced by a sixteenth of the window.
func (s *Set) dropLabelsBefore(t, uncounted int64) bool {
	if s.hasForgot && t < s.forgotten+s.Within/16 {
		return false
	}
	s.forgotten, s.hasForgot = t, true
	for key, all := range s.byKey {
		n := sort.Search(len(all), func(i int) bool { return all[i].time >= t })
		s.odd.add(all[:n], uncounted)
		if n == len(all) {
			delete(s.byKey, key)
		} else if n > 0 {
			s.byKey[key] = slices.Delete(all, 0, n)
		}
	}
	return true
}
