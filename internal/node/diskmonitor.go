package node

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemill/tidemill/internal/broker"
	"github.com/tidemill/tidemill/internal/diskspace"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/retry"
	natsource "github.com/tidemill/tidemill/internal/source/nats"
)

// This file keeps the disk of the embedded stream from filling, and topics to what they are to keep.

const (
	roomEvery   = 500 * time.Millisecond // while much may be written between two looks
	calmEvery   = 2 * time.Second        // while less than half is used
	expireEvery = 10 * time.Second
	blameEvery  = 5 * time.Second  // while the stream is full
	warnEvery   = 10 * time.Minute // of a level that stays
	repeatEvery = time.Minute      // of one that comes again
)

// diskMonitor keeps free space on the disk of a node's stream. It belongs to the goroutine of run.
type diskMonitor struct {
	n       *Node
	reserve *diskspace.Reserve

	said    diskspace.Level               // in the log, last
	warned  [diskspace.Full + 1]time.Time // when, by level
	asked   time.Time                     // when it was last looked at whose rows fill the stream
	blamed  string                        // the job whose they were, as last said; "": none's
	expired time.Time
	settled time.Time // when there was nothing to settle
	trouble string    // that was said last
}

// run looks until ctx ends.
func (s *diskMonitor) run(ctx context.Context) error {
	for ctx.Err() == nil {
		wait := calmEvery
		if s.n.broker != nil {
			wait = s.look(ctx)
		}
		if time.Since(s.expired) > expireEvery && s.n.tendsTopics() {
			s.expired = time.Now()
			s.tell(ctx, s.n.topics.Expire(ctx, time.Now()))
		}
		retry.Sleep(ctx, wait)
	}
	return nil
}

// tendsTopics reports whether this node applies the retention of topics and reports their sizes. That is the node that carries the
// stream, and for an external stream the leading trainer.
func (n *Node) tendsTopics() bool {
	t := n.local.trainer.Load()
	return n.broker != nil || t != nil && t.Leads()
}

// tell logs trouble once.
func (s *diskMonitor) tell(ctx context.Context, err error) {
	switch {
	case err == nil:
		s.trouble = ""
	case ctx.Err() == nil && err.Error() != s.trouble:
		s.trouble = err.Error()
		s.n.log.Warn("old rows could not be dropped", "err", err)
	}
}

// state measures.
func (n *Node) roomState() (diskspace.State, error) {
	use, err := n.broker.Use()
	free, total, _ := n.disk.Disk(use.Stored)
	return diskspace.State{Limit: n.broker.MaxStore(), Stored: use.Stored, Reserved: use.Reserved, Free: free, Total: total}, err
}

// crowded reports whether the disk of this node's store has so little room that old versions should go.
func (n *Node) crowded() bool {
	if n.broker == nil {
		free, total, _ := n.disk.Disk(0)
		return diskspace.State{Free: free, Total: total}.Crowds(diskspace.Roomy)
	}
	level := diskspace.Level(n.level.Load())
	if level == diskspace.Roomy {
		return false // every listing of the store asks, and measuring takes time for each topic
	}
	st, err := n.roomState()
	return err == nil && st.Crowds(level)
}

// look measures once and does what has to be done. It returns how long to wait.
func (s *diskMonitor) look(ctx context.Context) time.Duration {
	if s.reserve.Give() {
		s.n.log.Warn("the disk is nearly full; the room that was held back for a clean-up is in use")
	}
	st, err := s.n.roomState()
	if err != nil {
		s.tell(ctx, err)
		return calmEvery
	}
	plan := diskspace.Decide(st)
	if err := s.n.broker.Bound(plan.Bound); err != nil {
		s.tell(ctx, err)
	}
	freed := int64(0)
	if plan.Drop > 0 {
		freed, err = s.n.topics.Relieve(ctx, plan.Drop, false)
		s.tell(ctx, err)
	}
	if plan.Settle > 0 && time.Since(s.settled) > expireEvery {
		more, err := s.n.topics.Settle(ctx, plan.Settle)
		s.tell(ctx, err)
		if !more {
			s.settled = time.Now()
		} else if err := s.n.broker.Bound(plan.Bound); err != nil { // else it is reserved again before the next look
			s.tell(ctx, err)
		}
	}
	s.warn(ctx, st, plan, freed)
	if plan.Level == diskspace.Roomy {
		if err := s.reserve.Take(); err != nil {
			s.tell(ctx, err)
		}
		if st.Stored < plan.Bound/2 {
			return calmEvery
		}
	}
	if plan.Drop > 0 && freed == 0 {
		return calmEvery
	}
	return roomEvery
}

// warn says when the stream fills and nothing can be dropped, and when there is room again.
func (s *diskMonitor) warn(ctx context.Context, st diskspace.State, plan diskspace.Plan, freed int64) {
	level := plan.Level
	if freed > 0 && level == diskspace.Tight {
		level = diskspace.Roomy // that is how it is meant
	}
	s.n.level.Store(int32(level))
	now := time.Now()
	due := s.due(level, now)
	args := []any{"stored", mib(st.Stored), "most", mib(plan.Bound), "disk_free", mib(st.Free)}
	if level > diskspace.Roomy && (due || now.Sub(s.asked) >= blameEvery) {
		s.asked = now
		t := s.largest(ctx)
		if due = due || t.Job != "" && t.Job != s.blamed; due { // that it is their job's is news to people, however often the stream was full before
			s.blamed = t.Job
			s.note(ctx, &t)
			args = append(args, why(&t)...)
		}
	}
	if !due {
		return
	}
	was := s.said
	s.said, s.warned[level] = level, now
	switch level {
	case diskspace.Full:
		s.n.log.Error("the stream is full: new rows are refused, all else goes on", args...)
	case diskspace.Tight:
		s.n.log.Warn("the stream is filling, and its rows are still to be trained or were never read", args...)
	default:
		if was > diskspace.Roomy {
			s.n.log.Info("the stream has room again", args...)
		}
	}
}

// due reports whether a level is to be said: one that stays now and then, one that comes again and again once a minute, and so at the
// latest a minute after it came for good.
func (s *diskMonitor) due(level diskspace.Level, now time.Time) bool {
	quiet := now.Sub(s.warned[level])
	if level == s.said {
		return level > diskspace.Roomy && quiet >= warnEvery
	}
	return quiet >= repeatEvery
}

// largest returns the topic that keeps most room from others; none where all rows may go.
func (s *diskMonitor) largest(ctx context.Context) diskspace.Topic {
	parts, err := s.n.topics.Use(ctx, 0)
	all := diskspace.Topics(parts)
	if err != nil || len(all) == 0 || all[0].Stay == 0 {
		return diskspace.Topic{}
	}
	return all[0]
}

// note tells the history of the job whose rows fill the stream, if they are a job's.
func (s *diskMonitor) note(ctx context.Context, t *diskspace.Topic) {
	if t.Job == "" {
		return
	}
	what := fmt.Sprintf("its rows fill the stream: %s of topic %s stay until it has trained them and judged by them", mib(t.Stay), t.Topic)
	if err := jobrecord.Note(ctx, s.n.bucket, t.Job, "room", what); err != nil && ctx.Err() == nil {
		s.n.log.Debug("what happened was not written down", "job", t.Job, "err", err)
	}
}

// why says what keeps the room, and what to do.
func why(t *diskspace.Topic) []any {
	if t.Topic == "" {
		return []any{"remedy", "give the stream more room (--max-store, --max-disk, a larger disk)"}
	}
	return []any{"topic", t.Topic, "takes", mib(t.Bytes), "stay", mib(t.Stay), "since", t.Why(), "remedy", t.Remedy() + ", or give the stream more room (--max-store, --max-disk, a larger disk)"}
}

func mib(bytes int64) string { return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20)) }

// clear drops what nobody needs before others come to the stream, where the disk has so little left that
// the node could not begin.
func (n *Node) clear(ctx context.Context, cfg broker.Config) error {
	cfg.Listen, cfg.TLS, cfg.Allow = "", nil, nil
	b, err := broker.Start(cfg)
	if err != nil {
		return err
	}
	defer b.Close()
	nc, err := b.Conn(ctx)
	if err != nil {
		return err
	}
	defer nc.Close()
	s, err := natsource.New(nc, natsource.Config{Logger: n.log})
	if err != nil {
		return err
	}
	defer s.Close()
	free, total, _ := diskspace.NewQuota(n.cfg.DataDir, n.cfg.MaxDisk).Disk(0)
	freed, err := s.Relieve(ctx, 2*diskspace.Spare(total, free)-free, true)
	n.log.Warn("the disk was nearly full; rows that no job needs were dropped", "dropped", mib(freed), "disk_free", mib(free))
	return err
}

// roomCollector reads what the stream takes when asked.
type roomCollector struct{ n *Node }

var (
	streamStored  = prometheus.NewDesc("tidemill_stream_stored_bytes", "Bytes that the stream holds; with external NATS, those of the account, summed over replicas.", nil, nil)
	streamBound   = prometheus.NewDesc("tidemill_stream_bound_bytes", "Bytes that it may hold: --max-store, or less where the disk has less. With external NATS, the limit of the account, or else --max-store for each replica; absent if there is neither.", nil, nil)
	topicStays    = prometheus.NewDesc("tidemill_topic_stay_bytes", "Bytes of a topic that stay when room is needed, about: a job has yet to train them or to judge by them, or without a job, none has read them. Topics that take less than a hundredth of the stream are left out.", []string{"topic", "job"}, nil)
	topicStored   = prometheus.NewDesc("tidemill_topic_stored_bytes", "Bytes that the stream holds of a topic.", []string{"topic"}, nil)
	diskFreeDesc  = prometheus.NewDesc("tidemill_disk_free_bytes", "Bytes free on the disk of the data directory.", nil, nil)
	diskTotalDesc = prometheus.NewDesc("tidemill_disk_total_bytes", "Size of that disk.", nil, nil)
)

// Describe implements prometheus.Collector.
func (roomCollector) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{streamStored, streamBound, topicStored, topicStays, diskFreeDesc, diskTotalDesc} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (r roomCollector) Collect(c chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v int64, labels ...string) {
		c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	disk := func(free, total int64, ok bool) {
		if ok {
			gauge(diskFreeDesc, max(0, free))
			gauge(diskTotalDesc, total)
		}
	}
	select {
	case <-r.n.ready:
	default:
		disk(diskspace.Disk(r.n.cfg.DataDir))
		return // what follows is being made
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var stored, bound int64
	if r.n.broker != nil {
		st, err := r.n.roomState()
		if err != nil {
			return
		}
		disk(st.Free, st.Total, st.Total > 0)
		stored, bound = st.Stored, diskspace.Decide(st).Bound
	} else {
		disk(r.n.disk.Disk(0))
		if r.n.cfg.StreamURL == "" {
			return // the node that carries the stream reports it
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
	if !r.n.tendsTopics() {
		return
	}
	parts, err := r.n.topics.Parts(ctx)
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
	for _, t := range diskspace.Topics(large) {
		gauge(topicStays, t.Stay, t.Topic, t.Job)
	}
}
