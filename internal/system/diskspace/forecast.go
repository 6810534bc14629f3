package diskspace

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"time"
)

// This file predicts when the rows that cannot be deleted will fill the stream.

// SampleEvery is the interval at which a Forecaster expects samples.
const SampleEvery = 5 * time.Second

// rateSpans are the lengths of the intervals over which rates are measured. A rate counts only if it lasts for three intervals
// in a row, so one large input is no trend. The long intervals find producers that append in bursts.
var rateSpans = [...]time.Duration{SampleEvery, 20 * time.Second, time.Minute, 5 * time.Minute, 20 * time.Minute}

const (
	rateIntervals = 3
	// unreadHorizon is how far ahead the growth of a topic without readers is predicted.
	unreadHorizon = 24 * time.Hour
	// backlogHorizon is how far ahead the growth of a job's backlog is predicted, as a multiple of the time for which it has grown.
	backlogHorizon = 20
)

// Hold describes how long a pipe keeps the rows of a topic.
type Hold struct {
	Pipe        string
	For         time.Duration // in event time
	EventMillis int64         // newest event time that the pipe has seen; 0 if unknown
}

// A Forecaster predicts the use of the stream from samples of it. The zero value has no samples.
type Forecaster struct {
	samples []usageSample // oldest first
	parts   map[partID]Part
}

type partID struct {
	topic     string
	partition int
}

type usageSample struct {
	at     time.Time
	topics map[string]topicSample
}

type topicSample struct {
	appended    int64 // bytes appended so far; only the difference between two samples has a meaning
	stay        int64 // bytes that cannot be deleted
	eventMillis int64
}

// Forecast says when the stream will be full, and why.
type Forecast struct {
	FullIn time.Duration
	// Needed is the limit at which the stream would not fill, or 0 if every limit would be reached.
	Needed int64
	// The other fields describe the topic that grows most.
	Usage          TopicUsage
	BytesPerSecond float64
	Held           time.Duration // how long its rows are kept; 0 if there is no limit
}

// growth describes how the undeletable bytes of a topic will grow.
type growth struct {
	Forecast
	until float64 // bytes at which the growth ends or the prediction's horizon is reached
}

func (g growth) at(t time.Duration) float64 {
	stay := float64(g.Usage.Stay)
	return max(stay, min(g.until, stay+g.BytesPerSecond*t.Seconds()))
}

// Step adds a sample, and returns a forecast if the stream's undeletable rows will exceed the given number of bytes. parts must
// have their Claims. holds is indexed by topic.
func (f *Forecaster) Step(now time.Time, parts []Part, holds map[string]Hold, capacity int64) (Forecast, bool) {
	usage := UsageByTopic(parts)
	f.addSample(now, parts, usage, holds)
	var all []growth
	for _, u := range usage {
		all = append(all, f.growthOf(u, holds[u.Topic]))
	}
	total := func(t time.Duration) (bytes float64) {
		for _, g := range all {
			bytes += g.at(t)
		}
		return bytes
	}
	const longest = 10 * 365 * 24 * time.Hour
	if end := total(longest); end < float64(capacity) || end == total(0) {
		return Forecast{}, false
	}
	seconds := sort.Search(int(longest/time.Second), func(s int) bool { return total(time.Duration(s)*time.Second) >= float64(capacity) })
	fullIn := time.Duration(seconds) * time.Second
	out := slices.MaxFunc(all, func(a, b growth) int {
		return int(a.at(fullIn+time.Second) - a.at(0) - b.at(fullIn+time.Second) + b.at(0))
	}).Forecast
	out.FullIn = fullIn
	if out.Held > 0 {
		out.Needed = int64(total(longest) * 100 / easeTo)
	}
	return out, true
}

func (f *Forecaster) addSample(now time.Time, parts []Part, usage []TopicUsage, holds map[string]Hold) {
	var before map[string]topicSample
	if n := len(f.samples); n > 0 {
		before = f.samples[n-1].topics
	}
	topics := map[string]topicSample{}
	for _, u := range usage {
		topics[u.Topic] = topicSample{appended: before[u.Topic].appended, stay: u.Stay, eventMillis: holds[u.Topic].EventMillis}
	}
	seen := map[partID]Part{}
	for _, p := range parts {
		id, t := partID{p.Topic, p.Partition}, topics[p.Topic]
		t.appended += p.bytesAppendedSince(f.parts[id])
		seen[id], topics[p.Topic] = p, t
	}
	f.parts = seen
	f.samples = append(f.samples, usageSample{now, topics})
	for now.Sub(f.samples[0].at) > (rateIntervals+1)*rateSpans[len(rateSpans)-1] {
		f.samples = slices.Delete(f.samples, 0, 1)
	}
}

// bytesAppendedSince returns the bytes that were appended since an earlier measurement. It is an estimate if rows were deleted.
func (p Part) bytesAppendedSince(was Part) int64 {
	messages := max(0, p.Appended-was.Appended)
	if p.Messages == was.Messages+messages {
		return p.Bytes - was.Bytes
	}
	return messages * (p.Bytes / max(1, p.Messages))
}

// growthOf predicts the growth of a topic by the interval length that gives the most.
func (f *Forecaster) growthOf(u TopicUsage, hold Hold) growth {
	best := growth{Forecast: Forecast{Usage: u}}
	for _, span := range rateSpans {
		r, ok := f.leastRates(u.Topic, span)
		if !ok {
			break
		}
		g := growth{Forecast: Forecast{Usage: u, BytesPerSecond: r.stay}}
		switch {
		case hold.For > 0:
			g.Usage.Job, g.Held, g.BytesPerSecond = hold.Pipe, hold.For, r.appended
			g.until = r.perEventSecond * hold.For.Seconds()
		case u.Job != "":
			g.until = float64(u.Stay) + r.stay*(backlogHorizon*rateIntervals*span).Seconds()
		case u.keep.Age > 0:
			g.Held, g.until = u.keep.Age, r.stay*u.keep.Age.Seconds()
		default:
			g.until = float64(u.Stay) + r.stay*unreadHorizon.Seconds()
		}
		if u.Job == "" && u.keep.Bytes > 0 {
			g.until = min(g.until, float64(u.keep.Bytes))
		}
		if g.until > best.until {
			best = g
		}
	}
	return best
}

// rates are in bytes per second.
type rates struct {
	appended, stay float64
	// perEventSecond is the rate of appends in event time. It is below the other rates while past events are replayed.
	perEventSecond float64
}

// leastRates returns the lowest rates of a topic in the last rateIntervals intervals. ok is false if the samples do not reach so far.
func (f *Forecaster) leastRates(topic string, span time.Duration) (least rates, ok bool) {
	least = rates{appended: math.Inf(1), stay: math.Inf(1)}
	end := f.samples[len(f.samples)-1]
	var elapsed, eventElapsed float64
	for range rateIntervals {
		i := sort.Search(len(f.samples), func(i int) bool { return end.at.Sub(f.samples[i].at) < span }) - 1
		if i < 0 {
			return rates{}, false
		}
		begin := f.samples[i]
		a, b := begin.topics[topic], end.topics[topic] // a topic that did not exist yet was empty
		seconds := end.at.Sub(begin.at).Seconds()
		eventSeconds := seconds
		if a.eventMillis != 0 {
			eventSeconds = float64(b.eventMillis-a.eventMillis) / 1000
		}
		elapsed += seconds
		eventElapsed += eventSeconds
		least.appended = min(least.appended, float64(b.appended-a.appended)/seconds)
		least.stay = min(least.stay, float64(max(0, b.stay-a.stay))/seconds)
		end = begin
	}
	// Pipes report their event time with a varying lag, so its speed is taken over all intervals.
	least.perEventSecond = least.appended * elapsed / max(elapsed, eventElapsed)
	return least, true
}

// String says when the stream will be full, and why.
func (f Forecast) String() string {
	why := "and " + f.Usage.Why()
	switch {
	case f.Held > 0 && f.Usage.Job != "":
		why = fmt.Sprintf("and pipe %s keeps them for %s", f.Usage.Job, RoughDuration(f.Held))
	case f.Held > 0:
		why = "and keeps them for " + RoughDuration(f.Held)
	}
	return fmt.Sprintf("the stream will be full in about %s: topic %s gets %s of rows a second, %s", RoughDuration(f.FullIn), f.Usage.Topic, Size(int64(f.BytesPerSecond)), why)
}

// Remedy says what to set so that the stream does not fill.
func (f Forecast) Remedy() string {
	if f.Needed == 0 {
		return f.Usage.AdviceToFreeSpace()
	}
	limit := fmt.Sprintf("%dMiB", f.Needed>>20+1)
	if f.Needed >= 4<<30 {
		limit = fmt.Sprintf("%dGiB", f.Needed>>30+1)
	}
	return fmt.Sprintf("start the stream's node with --max-store %s, on a disk that has the space, or give an external stream as much", limit)
}

// RoughDuration formats a duration in one unit.
func RoughDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%.0f days", d.Hours()/24)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%.0f hours", d.Hours())
	case d >= 2*time.Minute:
		return fmt.Sprintf("%.0f minutes", d.Minutes())
	}
	return fmt.Sprintf("%.0f s", d.Seconds())
}
