package node

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// diskCollector measures the stream's disk usage on each scrape.
type diskCollector struct{ n *Node }

var (
	streamStored  = prometheus.NewDesc("tidemill_stream_stored_bytes", "Bytes that the stream holds; with external NATS, those of the account, summed over replicas.", nil, nil)
	streamBound   = prometheus.NewDesc("tidemill_stream_bound_bytes", "Bytes that the stream may hold: --max-store, or less if the disk is smaller or space is kept for pipes. With external NATS, the limit of the account, or else --max-store for each replica; absent if there is neither.", nil, nil)
	streamFullIn  = prometheus.NewDesc("tidemill_stream_full_in_seconds", "Time until rows that cannot be dropped fill the stream, at the present rates; absent if they will not. The label names the topic that grows most.", []string{"topic"}, nil)
	streamNeeded  = prometheus.NewDesc("tidemill_stream_needed_bytes", "The --max-store that the present rates need; absent if the limit is enough, or if no limit would be.", nil, nil)
	topicStays    = prometheus.NewDesc("tidemill_topic_stay_bytes", "Approximate bytes of a topic that cannot be dropped to free space, because a job still needs them for training or evaluation, or, without a job label, because no job has read them. Topics that take less than a hundredth of the stream are left out.", []string{"topic", "job"}, nil)
	topicStored   = prometheus.NewDesc("tidemill_topic_stored_bytes", "Bytes that the stream holds of a topic.", []string{"topic"}, nil)
	lostRows      = prometheus.NewDesc("tidemill_lost_rows", "Rows that a topic has lost to damage on the embedded stream's disk, until the folder stream-quarantine is deleted. The empty topic stands for lost records. A value of 0 means that the number is unknown.", []string{"topic"}, nil)
	diskFreeDesc  = prometheus.NewDesc("tidemill_disk_free_bytes", "Bytes free on the disk of the data directory.", nil, nil)
	diskTotalDesc = prometheus.NewDesc("tidemill_disk_total_bytes", "Size in bytes of the disk of the data directory.", nil, nil)
)

// Describe implements prometheus.Collector.
func (diskCollector) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{streamStored, streamBound, streamFullIn, streamNeeded, topicStored, topicStays, lostRows, diskFreeDesc, diskTotalDesc} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (r diskCollector) Collect(c chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v int64, labels ...string) {
		c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	disk := func(free, total int64, ok bool) {
		if ok {
			gauge(diskFreeDesc, max(0, free))
			gauge(diskTotalDesc, total)
		}
	}
	for topic, rows := range r.n.incidents().LostRows() {
		gauge(lostRows, rows, topic)
	}
	select {
	case <-r.n.ready:
	default:
		disk(diskspace.Disk(r.n.cfg.DataDir))
		return // the node is not ready, so the fields that the other metrics need may not be set yet
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var stored, bound int64
	if r.n.broker != nil {
		st, err := r.n.measureStreamDisk()
		if err != nil {
			return
		}
		disk(st.Free, st.Total, st.Total > 0)
		stored, bound = st.Stored, diskspace.PlanRetention(st).Bound-st.Spare
	} else {
		disk(r.n.disk.Disk(0))
		if r.n.cfg.StreamURL == "" {
			return // the node that hosts the stream reports its size
		}
		var err error
		if stored, bound, err = r.n.topics.Fill(ctx, r.n.cfg.MaxStore); err != nil {
			return
		}
	}
	gauge(streamStored, stored)
	if r.n.broker != nil || bound > 0 {
		gauge(streamBound, bound)
	}
	if !r.n.managesRetention() {
		return
	}
	if o := r.n.outlook.Load(); o != nil && o.forecast != nil {
		gauge(streamFullIn, int64(o.forecast.FullIn.Seconds()), o.forecast.Usage.Topic)
		if o.forecast.Needed > 0 {
			gauge(streamNeeded, o.forecast.Needed)
		}
	}
	parts, err := r.n.topics.PartitionUsage(ctx)
	if err != nil {
		return
	}
	topics := map[string]int64{}
	for _, p := range parts {
		topics[p.Topic] += p.Bytes
	}
	for name, bytes := range topics {
		gauge(topicStored, bytes, name)
	}
	large, err := r.n.topics.Use(ctx, max(1, stored/100))
	if err != nil {
		return
	}
	for _, t := range diskspace.UsageByTopic(large) {
		gauge(topicStays, t.Stay, t.Topic, t.Job)
	}
}
