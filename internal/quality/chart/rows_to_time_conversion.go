package chart

import (
	"slices"
	"sort"
	"time"

	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// A timeline converts between the number of trained rows, the wall-clock time and the event time. It interpolates between its versions,
// whose Examples and Made never decrease.
type timeline []history.Version

// newTimeline returns the versions of the model's current training run. The argument must be sorted by version number.
// The result restarted is true if an earlier run was left out.
//
// Imported versions, and versions copied from a competing job, are not part of a run. A run begins where the number of
// trained rows falls, as it does when a job is submitted again or is warm-started from an earlier snapshot.
func newTimeline(versions []history.Version) (t timeline, restarted bool) {
	for _, v := range versions {
		if v.Outside || v.Examples == 0 {
			continue
		}
		if n := len(t); n > 0 && v.Examples < t[n-1].Examples {
			t, restarted = nil, true
		} else if n > 0 {
			v.Made = max(v.Made, t[n-1].Made) // keep the times ascending, because the clocks of two trainers may differ
		}
		t = append(t, v)
	}
	return t, restarted
}

func versionCreationTime(v *history.Version) int64 { return v.Made }
func versionWatermark(v *history.Version) int64    { return v.Watermark }

// hasEventTimes reports whether all versions have a watermark.
func (t timeline) hasEventTimes() bool {
	return len(t) > 0 && !slices.ContainsFunc(t, func(v history.Version) bool { return v.Watermark == 0 })
}

// firstVersionSince returns the index of the first version that was created at ms or later, or len(t).
func (t timeline) firstVersionSince(ms int64) int {
	return sort.Search(len(t), func(i int) bool { return t[i].Made >= ms })
}

// timeAtTrainedRows returns the time at which the given number of rows had been trained. The function timeOf, either versionCreationTime
// or versionWatermark, selects the kind of time. ok is false before the first version.
func (t timeline) timeAtTrainedRows(examples float64, timeOf func(*history.Version) int64) (ms int64, ok bool) {
	if len(t) == 0 {
		return 0, false
	}
	i := sort.Search(len(t), func(i int) bool { return float64(t[i].Examples) >= examples })
	switch i {
	case 0:
		return timeOf(&t[0]), float64(t[0].Examples) <= examples
	case len(t):
		return timeOf(&t[i-1]), true
	}
	a, b := &t[i-1], &t[i]
	share := (examples - float64(a.Examples)) / float64(b.Examples-a.Examples)
	return timeOf(a) + int64(share*float64(timeOf(b)-timeOf(a))), true
}

// trainedRowsAtTime returns the number of trained rows at a wall-clock time. ok is false more than a second before the first version.
func (t timeline) trainedRowsAtTime(ms int64) (examples float64, ok bool) {
	i := t.firstVersionSince(ms)
	switch {
	case len(t) == 0 || i == 0 && t[0].Made-ms > 1000:
		return 0, false
	case i == 0:
		return float64(t[0].Examples), true
	case i == len(t):
		return float64(t[i-1].Examples), true
	}
	a, b := &t[i-1], &t[i]
	return float64(a.Examples) + float64(b.Examples-a.Examples)*float64(ms-a.Made)/float64(b.Made-a.Made), true
}

// A clock is one kind of time that versions have.
type clock struct {
	timeOf func(*history.Version) int64
	zone   *time.Location
}

// clocks returns the wall clock and, if there is one, the event time.
func (b *figureBuilder) clocks() []clock {
	all := []clock{{versionCreationTime, b.zone}}
	if b.versions.hasEventTimes() {
		all = append(all, clock{versionWatermark, b.m.Now.EventZone()})
	}
	return all
}

// setXAxisTexts labels a plot's X axis with the trained rows and with the clocks. Fewer than two versions have no times between them.
func (b *figureBuilder) setXAxisTexts(p *Plot) {
	t := b.versions
	var clocks []clock
	if len(t) > 1 {
		clocks = b.clocks()
	}
	p.Left = []string{"rows"}
	for i, c := range clocks {
		p.Left = append(p.Left, []string{"time ", "events "}[i]+time.UnixMilli(c.timeOf(&t[0])).In(c.zone).Format("MST"))
	}
	p.Below = func(x float64) []string {
		labels := []string{numtext.Count(int64(x))}
		for _, c := range clocks {
			label := ""
			if ms, ok := t.timeAtTrainedRows(x, c.timeOf); ok {
				label = newTimeFormatter(c.zone, c.timeOf(&t[0]), c.timeOf(&t[len(t)-1])).formatShort(ms)
			}
			labels = append(labels, label)
		}
		return labels
	}
}
