package doctor

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/system/process"
)

// checkTopicSpace examines the free space for topics, using the metrics of the node in the data directory.
func (e *checker) checkTopicSpace(ctx context.Context) {
	if !e.running || e.info.HTTP == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := e.fetchNodeMetrics(ctx, http.MethodGet)
	if err != nil {
		return // a node that does not answer is reported by the cluster check instead
	}
	defer resp.Body.Close()
	m, err := process.ParseMetrics(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return
	}
	stored, bound := int64(m.Sum("tidemill_stream_stored_bytes")), int64(m.Sum("tidemill_stream_bound_bytes"))
	if bound == 0 {
		return // another node hosts the stream
	}
	largest := diskspace.TopicUsage{}
	for _, s := range m {
		if n := int64(s.Value); s.Name == "tidemill_topic_stay_bytes" && n > largest.Stay {
			largest = diskspace.TopicUsage{Topic: s.Label("topic"), Job: s.Label("job"), Stay: n}
		}
	}
	const detail = "%.1f of %.1f MiB are used"
	mib := func(n int64) float64 { return float64(n) / (1 << 20) }
	largestTopic, remedy := "", "give the stream more space (--max-store, --max-disk, a larger disk)"
	if largest.Stay > 0 {
		largestTopic = fmt.Sprintf("; topic %s keeps %.1f MiB, since %s", largest.Topic, mib(largest.Stay), largest.Why())
		remedy = largest.AdviceToFreeSpace() + ", or " + remedy
	}
	level := diskspace.PlanRetention(diskspace.DiskMeasurement{Limit: bound, Stored: stored}).Level
	forecast, fills := forecastFromMetrics(m)
	switch {
	case level == diskspace.Full:
		e.addFinding("stream", Fail, detail+", and new rows are refused%s", remedy, mib(stored), mib(bound), largestTopic)
	case fills:
		e.addFinding("stream", Warn, detail+", and topic %s will fill the rest in about %s", forecast.Remedy(), mib(stored), mib(bound), forecast.Usage.Topic, diskspace.RoughDuration(forecast.FullIn))
	case level == diskspace.Tight:
		e.addFinding("stream", Warn, detail+"%s", remedy, mib(stored), mib(bound), largestTopic)
	default:
		e.addFinding("stream", OK, detail, "", mib(stored), mib(bound))
	}
}

// forecastFromMetrics returns the node's forecast of when the stream will be full, if it has one.
func forecastFromMetrics(m process.Metrics) (f diskspace.Forecast, ok bool) {
	for _, s := range m {
		if s.Name == "tidemill_stream_full_in_seconds" {
			f.FullIn, f.Usage.Topic, ok = time.Duration(s.Value)*time.Second, s.Label("topic"), true
		}
	}
	for _, s := range m {
		if s.Name == "tidemill_topic_stay_bytes" && s.Label("topic") == f.Usage.Topic {
			f.Usage.Job = s.Label("job")
		}
	}
	f.Needed = int64(m.Sum("tidemill_stream_needed_bytes"))
	return f, ok
}
