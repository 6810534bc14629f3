package join

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

const monday = 20_514 * day // Monday, 2026-03-02

// poisson returns the times of labels from 0 to end. rate gives the labels per hour, and is at most peak.
func poisson(r *rand.Rand, end int64, peak float64, rate func(t int64) float64) (times []int64) {
	for t := int64(0); ; {
		if t += int64(r.ExpFloat64() * hour / peak); t >= end {
			return times
		}
		if rate == nil || r.Float64()*peak < rate(t) {
			times = append(times, t)
		}
	}
}

// loaded returns a Join that has read the given labels, and events from time 0 to end. Times are relative to monday.
func loaded(cfg Config, labels []int64, end int64) *Join {
	j := New(cfg)
	j.Begin(monday)
	j.AddLatestEventTimes(0, []int64{monday + end, monday + end, monday + end})
	all := make([]Label, len(labels))
	for i, t := range labels {
		all[i] = Label{Key: uint64(i), Time: monday + t, Match: true}
	}
	j.AddLabels(0, all, monday+end)
	j.Advance(monday + end)
	return j
}

// share returns the fraction of the events between from and to that get the verdict v.
func share(j *Join, from, to int64, v EventVerdict) float64 {
	n := 0
	for i := range int64(1000) {
		if j.VerdictForEventTime(monday+from+(to-from)*i/1000) == v {
			n++
		}
	}
	return float64(n) / 1000
}

// Gaps that are normal for a topic do not count as outages. Chance may still make a rare gap look like one, so the test
// checks the mean.
func TestNormalGapsAreNoOutages(t *testing.T) {
	const end, runs = 28 * day, 8
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	when := func(open func(t int64) bool, high, low float64) func() []int64 {
		return func() []int64 {
			return poisson(r, end, high, func(t int64) float64 {
				if open(t) {
					return high
				}
				return low
			})
		}
	}
	daytime := func(t int64) bool { return t%day < 16*hour }
	for name, labels := range map[string]func() []int64{
		"steady":           func() []int64 { return poisson(r, end, 20, nil) },
		"two a day":        func() []int64 { return poisson(r, end, 2.0/24, nil) },
		"three in all":     func() []int64 { return []int64{3 * day, 11 * day, 20 * day} },
		"slow at night":    when(daytime, 30, 1),
		"closed at night":  when(daytime, 20, 0),
		"office hours":     when(func(t int64) bool { return t%day < 8*hour && t/day%7 < 5 }, 30, 0),
		"no weekends":      when(func(t int64) bool { return t/day%7 < 5 }, 10, 0),
		"a batch each day": when(func(t int64) bool { return t%day < 20*minute }, 90, 0),
		"bursts": func() (all []int64) {
			for _, t := range poisson(r, end, 1.0/12, nil) {
				for range 40 {
					all = append(all, t+r.Int64N(10*minute))
				}
			}
			return all
		},
	} {
		for _, within := range []int64{30 * minute, 7 * day} {
			written := 0.0
			for range runs {
				written += share(loaded(Config{Window: Window{Within: within}}, labels(), end), 0, end-within-5*day, Write) / runs
			}
			if written < 0.97 {
				t.Errorf("seed %d, %s, window of %d minutes: %.3f of the events are written", seed, name, within/minute, written)
			}
		}
	}
}

// A gap of 40 times the mean gap is detected at any position and any label rate.
func TestLengthOfGapThatIsDetected(t *testing.T) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	const runs = 600
	missed := 0
	for i := range runs {
		mean := []int64{10 * second, 5 * minute, 6 * hour}[r.IntN(3)]
		end, length := 1000*mean, 40*mean
		from := []int64{0, 400 * mean, end - length}[i%3]
		labels := slices.DeleteFunc(poisson(r, end, hour/float64(mean), nil), func(t int64) bool { return t >= from && t < from+length })
		if share(loaded(Config{Window: Window{Within: 10 * mean}, Bounded: i%2 == 0}, labels, end), max(0, from-10*mean), from+length, Write) > 0 {
			missed++
		}
	}
	t.Logf("%d of %d gaps were missed", missed, runs)
	if missed > runs/100 {
		t.Errorf("seed %d: too many", seed)
	}
}

func TestSilence(t *testing.T) {
	labels := poisson(rand.New(rand.NewPCG(1, 0)), 6*hour, 60, nil)
	after := func(t, n int64) (times []int64) {
		for i := range n {
			times = append(times, t+i*minute)
		}
		return times
	}
	for _, c := range []struct {
		name    string
		labels  []int64
		silence int64
		end     int64
		want    EventVerdict // expected verdict on an event at hour 7
		out     bool
	}{
		{"frequent labels stop", labels, 0, 12 * hour, Wait, true},
		{"a label from next year follows", append(slices.Clone(labels), 365*day), 0, 12 * hour, Wait, true},
		{"a stray follows", append(slices.Clone(labels), 11*hour), 0, 12 * hour, Wait, true},
		{"two earlier labels have times inside the outage", slices.Insert(slices.Clone(labels), 100, 10*hour, 11*hour), 0, 12 * hour, Wait, true},
		{"one of these two is the last label", append(slices.Insert(slices.Clone(labels), 100, 10*hour), 11*hour), 0, 12 * hour, Wait, true},
		{"labels resume in an unsorted file", append(after(10*hour, 120), labels...), 0, 12 * hour, Outage, false},
		{"labels resume", append(slices.Clone(labels), 12*hour-2*minute, 12*hour-minute), 0, 12 * hour, Outage, false},
		{"the statement allows the gap", labels, day, 12 * hour, Write, false},
		{"the statement does not", []int64{hour}, 2 * hour, 12 * hour, Wait, true},
		{"one label, recently", []int64{hour}, 0, 12 * hour, Write, false},
		{"one label, days ago", []int64{hour}, 0, 2 * day, Wait, true},
		{"the first labels have just come", []int64{12*hour - 2*minute, 12*hour - minute}, 0, 12 * hour, Wait, false},
		{"the only label is from next year", []int64{365 * day}, 0, 12 * hour, Wait, true},
		{"no label", nil, 0, 12 * hour, Wait, true},
	} {
		j := loaded(Config{Window: Window{Within: 30 * minute}, Silence: c.silence}, c.labels, c.end)
		_, out := j.CurrentLabelOutage()
		if got := j.VerdictForEventTime(monday + 7*hour); got != c.want || out != c.out {
			t.Errorf("%s: %v, want %v; silent: %v", c.name, got, c.want, out)
		}
	}
}

// Rare labels hold no event back until one is overdue, which is long before the gap counts as an outage.
func TestRareLabelsThatStop(t *testing.T) {
	const gap, last, event = 5 * hour, 200 * hour, 202 * hour
	var labels []int64
	for at := int64(0); at <= last; at += gap {
		labels = append(labels, at)
	}
	for _, c := range []struct {
		name  string
		later []int64
		end   int64
		want  EventVerdict
	}{
		{"the gap is normal", nil, last + gap, Write},
		{"a label is overdue", nil, last + 3*gap, Wait},
		{"the overdue label has come", []int64{last + 4*gap}, last + 4*gap + hour, Write},
		{"the gap was an outage", []int64{last + 50*gap, last + 51*gap, last + 52*gap}, last + 52*gap + hour, Outage},
	} {
		j := loaded(Config{Window: Window{Within: hour}}, slices.Concat(labels, c.later), c.end)
		if got := j.VerdictForEventTime(monday + event); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestEventsThatAreLeftOut(t *testing.T) {
	const end = 12 * hour
	j := loaded(Config{Window: Window{Within: 30 * minute}, Silence: day}, []int64{end}, end)
	times := []int64{monday + 365*day, monday + 6*hour, NoTime, monday + end - minute, monday + 6*hour, monday + 6*hour, monday + 6*hour, monday + 6*hour, monday + 6*hour, monday + 6*hour, monday + 6*hour, monday + end, math.MaxInt64}
	if got, want := j.NextEventVerdicts(0, times, len(times), true), []EventVerdict{Ahead, Write, Untimed, Ahead, Write, Write, Write, Write, Write, Write, Write}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	j.Advance(monday + end)
	if j.VerdictForEventTime(monday+5*hour+40*minute) != Write || j.VerdictForEventTime(monday+5*hour) != Late {
		t.Error("an event may be late by one window, and no more")
	}
}

// The end of a bounded join is the newest time in either topic, ignoring times that lie far beyond all others.
func TestEndOfBoundedJoin(t *testing.T) {
	var labels []int64
	for i := range int64(200) {
		labels = append(labels, i*minute)
	}
	j := New(Config{Window: Window{Within: 30 * minute}, Bounded: true})
	j.AddLatestEventTimes(0, []int64{monday, monday + 100*minute, monday + 101*minute, monday + 20*day, math.MaxInt64})
	for _, at := range append(labels, 9*day) {
		j.AddLabels(0, []Label{{Time: monday + at}}, monday+100*day)
	}
	j.Advance(monday + 100*day)
	if a, b := j.VerdictForEventTime(monday+169*minute), j.VerdictForEventTime(monday+169*minute+1); a != Write || b != Young {
		t.Errorf("%v and %v", a, b)
	}
}

func TestOddLabels(t *testing.T) {
	s := Set{Window: Window{Within: 30}}
	for key, at := range []int64{5, -3, 40, 20} {
		s.add(Label{Key: uint64(key), Time: at, Match: true}, false)
	}
	s.add(Label{Key: 1, Time: 5}, false)
	if s.AggregateLabelsInWindow(0, 0) != 1 || s.AggregateLabelsInWindow(1, 0) != 0 || s.AggregateLabelsInWindow(2, 0) != 0 {
		t.Error("only a matching label within the window counts")
	}
	s.dropLabelsBefore(100, math.MinInt64)
	if s.odd != (UnusedLabelCounts{Early: 1, Outside: 1, Lone: 1}) || len(s.byKey) != 0 {
		t.Errorf("%+v, %d keys are left", s.odd, len(s.byKey))
	}
}

// With frequent labels, a row is written one to two ticks after its window, as docs/guide/labels.md says.
func TestWaitBeyondTheWindow(t *testing.T) {
	const end = 9*day + 7*minute
	var labels []int64
	for at := int64(0); at <= end; at += 20 * second {
		labels = append(labels, at)
	}
	for _, c := range []struct{ within, silence, tick int64 }{
		{day, 0, 150 * second},
		{7 * day, 0, 1050 * second},
		{7 * day, 60 * minute, 150 * second},
	} {
		j := loaded(Config{Window: Window{Within: c.within}, Silence: c.silence}, labels, end)
		early, due := j.VerdictForEventTime(monday+end-c.within-c.tick), j.VerdictForEventTime(monday+end-c.within-2*c.tick-20*second)
		if early != Wait || due != Write {
			t.Errorf("%+v: the verdict is %v after one tick, and %v after two", c, early, due)
		}
	}
}
