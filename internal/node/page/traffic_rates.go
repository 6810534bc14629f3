package page

import (
	"sync"
	"time"

	"github.com/tidemill/tidemill/serving"
)

// TrafficRates are a model's requests per second and latencies on this node. They cover the last minute, or a shorter period
// if the page was just opened.
type TrafficRates struct {
	Seconds    float64 `json:"seconds"` // length of the measured period; 0 if there is only one sample so far
	Answered   float64 `json:"answered"`
	Refused    float64 `json:"refused"`
	Wrong      float64 `json:"wrong"`
	Failed     float64 `json:"failed"`
	Median     float64 `json:"median_ms"`
	Slow       float64 `json:"p99_ms"`
	Altogether int64   `json:"altogether"` // number of requests answered since the node started
}

// trafficMeter holds samples of a model's counters from the last minute. Requests for the page's state add the samples, at
// most one per second.
type trafficMeter struct {
	mu      sync.Mutex // guards the other fields
	traffic []timestampedValue[serving.Traffic]
	trained []timestampedValue[[2]int64] // each sample is the number of trained rows and the backlog
}

type timestampedValue[T any] struct {
	at time.Time
	v  T
}

const (
	window      = time.Minute
	sampleEvery = time.Second
	// normalBacklog is the backlog, in seconds of training, below which no catch-up time is estimated.
	normalBacklog = 10
)

// addSampleAndExpireOld appends v and drops expired samples. It returns the new list and its oldest sample, which is v on the first call.
func addSampleAndExpireOld[T any](all []timestampedValue[T], at time.Time, v T) ([]timestampedValue[T], timestampedValue[T]) {
	for len(all) > 1 && at.Sub(all[1].at) >= window {
		all = all[1:]
	}
	now := timestampedValue[T]{at, v}
	if len(all) == 0 || at.Sub(all[len(all)-1].at) >= sampleEvery {
		all = append(all, now)
	}
	return all, all[0]
}

func (m *trafficMeter) rates(at time.Time, t serving.Traffic) *TrafficRates {
	m.mu.Lock()
	defer m.mu.Unlock()
	var first timestampedValue[serving.Traffic]
	m.traffic, first = addSampleAndExpireOld(m.traffic, at, t)
	r := &TrafficRates{Seconds: at.Sub(first.at).Seconds(), Altogether: t.Answered}
	if r.Seconds <= 0 {
		r.Seconds = 0
		return r
	}
	r.Answered = float64(t.Answered-first.v.Answered) / r.Seconds
	r.Refused = float64(t.Refused-first.v.Refused) / r.Seconds
	r.Wrong = float64(t.Wrong-first.v.Wrong) / r.Seconds
	r.Failed = float64(t.Failed-first.v.Failed) / r.Seconds
	for i := range t.Latency {
		t.Latency[i] -= first.v.Latency[i]
	}
	r.Median, r.Slow = latencyQuantile(&t, 0.5), latencyQuantile(&t, 0.99)
	return r
}

// latencyQuantile returns the q-quantile of the latency in milliseconds, or 0 without requests. It interpolates linearly within a bucket.
func latencyQuantile(t *serving.Traffic, q float64) float64 {
	all := int64(0)
	for _, n := range t.Latency {
		all += n
	}
	want := q * float64(all)
	low, high := 0.0, serving.FirstLatency.Seconds()*1e3
	for _, n := range t.Latency {
		if n > 0 && want <= float64(n) {
			return low + (high-low)*want/float64(n)
		}
		want -= float64(n)
		low, high = high, 2*high
	}
	return 0
}

// secondsToClearBacklog estimates the seconds until the backlog is trained, at the rate of the last minute. It returns -1 if the backlog is
// growing, and 0 if there is no estimate.
func (m *trafficMeter) secondsToClearBacklog(at time.Time, examples, behind int64) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	var first timestampedValue[[2]int64]
	m.trained, first = addSampleAndExpireOld(m.trained, at, [2]int64{examples, behind})
	took, shrunk := at.Sub(first.at).Seconds(), first.v[1]-behind
	switch {
	case behind == 0 || took < 10 || examples < first.v[0]:
		return 0
	case float64(behind) < normalBacklog*float64(examples-first.v[0])/took:
		return 0 // a small backlog is normal
	case shrunk > 0:
		return float64(behind) * took / float64(shrunk)
	case -shrunk > behind/20:
		return -1
	}
	return 0
}
