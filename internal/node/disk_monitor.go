package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file keeps the disk of the embedded stream from filling up, and applies the retention of topics.

const (
	fastCheckEvery   = 500 * time.Millisecond // check interval while the disk could fill up quickly
	slowCheckEvery   = 2 * time.Second        // check interval while less than half of the space is used
	expireEvery      = 10 * time.Second
	findLargestEvery = 5 * time.Second  // interval between searches for the topic that fills the stream
	warnEvery        = 10 * time.Minute // interval between warnings while the disk's fill level stays the same
	repeatEvery      = time.Minute      // minimum interval between warnings when the disk returns to an earlier fill level
)

// diskMonitor keeps free space on the disk of a node's stream. It belongs to the goroutine of run.
type diskMonitor struct {
	n       *Node
	reserve *diskspace.EmergencyReserve

	logged      diskspace.Level               // fill level of the disk that was last logged
	warned      [diskspace.Full + 1]time.Time // time at which each fill level was last logged
	searchedAt  time.Time                     // time of the last search for the topic that fills the stream
	reportedJob string                        // job last reported as filling the stream; "" if there was none
	expired     time.Time
	settled     time.Time // last time at which Stream.Settle found no unused reservation to release
	lastError   string    // last error that was logged

	outlook        streamOutlook
	shared         time.Time // time of the last call of shareSpace, which lists all partitions
	jam            diskspace.Jam
	forecaster     diskspace.Forecaster
	sampled        time.Time        // time of the forecaster's last sample
	sampledParts   []diskspace.Part // the partitions at that time
	forecastLogged time.Time
	bound          int64 // the last diskspace.Plan.Bound
}

// run checks the disk and applies retention until ctx ends.
func (s *diskMonitor) run(ctx context.Context) error {
	for ctx.Err() == nil {
		wait := slowCheckEvery
		if s.n.broker != nil {
			wait = s.check(ctx)
		}
		if time.Since(s.expired) > expireEvery && s.n.managesRetention() {
			s.expired = time.Now()
			s.logErrorIfChanged(ctx, s.n.topics.DropExpiredRows(ctx, time.Now()))
		}
		s.publishOutlook(ctx)
		retry.Sleep(ctx, min(wait, max(diskspace.SampleEvery-time.Since(s.sampled), fastCheckEvery)))
	}
	return nil
}

// publishOutlook updates the forecast if that is due, and passes the outlook to the node's lease and metrics.
func (s *diskMonitor) publishOutlook(ctx context.Context) {
	due := time.Since(s.sampled) >= diskspace.SampleEvery
	if due {
		s.sampled = time.Now()
	}
	if !s.n.managesRetention() {
		s.n.outlook.Store(nil)
		return
	}
	var err error
	if due && s.n.broker == nil {
		s.bound, err = s.shareExternalSpace(ctx)
	}
	if due && err == nil && s.bound > 0 {
		err = s.updateForecast(ctx, s.bound)
	}
	if err != nil {
		s.n.log.Debug("the use of the stream could not be sampled", "err", err)
	}
	s.n.outlook.Store(new(s.outlook))
}

// managesRetention reports whether this node applies the retention of topics and reports their sizes. That is the node
// that hosts the stream, or the leading trainer if the stream is external.
func (n *Node) managesRetention() bool {
	t := n.local.trainer.Load()
	return n.broker != nil || t != nil && t.Leads()
}

// logErrorIfChanged logs an error unless it repeats the previous one.
func (s *diskMonitor) logErrorIfChanged(ctx context.Context, err error) {
	switch {
	case err == nil:
		s.lastError = ""
	case ctx.Err() == nil && err.Error() != s.lastError:
		s.lastError = err.Error()
		s.n.log.Warn("old rows could not be dropped", "err", err)
	}
}

// measureStreamDisk measures the disk usage of the embedded stream and the free space on its disk.
func (n *Node) measureStreamDisk() (diskspace.DiskMeasurement, error) {
	use, err := n.broker.Use()
	n.streamBytes.Store(use.Stored)
	free, total, _ := n.disk.Disk(use.Stored)
	st := diskspace.DiskMeasurement{Limit: n.broker.StorageLimit(), Stored: use.Stored, Reserved: use.Reserved, Free: free, Total: total}
	if o := n.outlook.Load(); o != nil {
		st.Spare = o.spare
	}
	return st, err
}

// spareDiskBytes returns the disk space that further mapped files may take. They leave the headroom to snapshots and versions.
func (n *Node) spareDiskBytes() int64 {
	free, total, _ := n.disk.Disk(n.streamBytes.Load())
	return free - diskspace.HeadroomBytes(total, free)
}

// isStoreNearlyFull reports whether the disk of this node's store is so full that old versions should be deleted.
func (n *Node) isStoreNearlyFull() bool {
	if n.broker == nil {
		free, total, _ := n.disk.Disk(0)
		return diskspace.DiskMeasurement{Free: free, Total: total}.MustDeleteVersions(diskspace.Roomy)
	}
	level := diskspace.Level(n.level.Load())
	if level == diskspace.Roomy {
		return false // skip the measurement: it takes time for each topic, and every store listing calls this
	}
	st, err := n.measureStreamDisk()
	return err == nil && st.MustDeleteVersions(level)
}

// check measures the disk once, and frees space or warns as needed. It returns the time to wait before the next check.
func (s *diskMonitor) check(ctx context.Context) time.Duration {
	if s.reserve.ReleaseIfNearlyFull() {
		s.n.log.Warn("the disk is nearly full; the space reserved for clean-up is now in use")
	}
	st, err := s.n.measureStreamDisk()
	if err != nil {
		s.logErrorIfChanged(ctx, err)
		return slowCheckEvery
	}
	plan := diskspace.PlanRetention(st)
	s.bound = plan.Bound
	if err := s.n.broker.SetStorageLimit(plan.Bound); err != nil {
		s.logErrorIfChanged(ctx, err)
	}
	freed := int64(0)
	if plan.Drop > 0 {
		freed, err = s.n.topics.DropRowsToFreeSpace(ctx, plan.Drop, false)
		s.logErrorIfChanged(ctx, err)
	}
	switch {
	case max(st.Stored, st.Reserved) <= plan.Bound/2: // every partition can reserve what it needs
		s.outlook.spare, s.jam = 0, diskspace.Jam{}
	case plan.Level > diskspace.Roomy, s.isSettleDue(plan, freed), time.Since(s.shared) >= diskspace.SampleEvery:
		s.shared = time.Now()
		s.outlook.spare, err = s.shareSpace(ctx, st, plan, freed)
		s.logErrorIfChanged(ctx, err)
	}
	s.logFullStreamChange(ctx, st, plan, freed)
	if plan.Level == diskspace.Roomy {
		if err := s.reserve.Take(); err != nil {
			s.logErrorIfChanged(ctx, err)
		}
		if st.Stored < plan.Bound/2 {
			return slowCheckEvery
		}
	}
	if plan.Drop > 0 && freed == 0 {
		return slowCheckEvery
	}
	return fastCheckEvery
}

// logFullStreamChange logs when the stream fills up and no rows can be dropped, and again when space is available.
func (s *diskMonitor) logFullStreamChange(ctx context.Context, st diskspace.DiskMeasurement, plan diskspace.Plan, freed int64) {
	level := plan.Level
	if freed > 0 && level == diskspace.Tight {
		level = diskspace.Roomy // dropping old rows to make space is normal operation
	}
	s.n.level.Store(int32(level))
	now := time.Now()
	due := s.isLogDue(level, now)
	args := []any{"stored", formatMiB(st.Stored), "most", formatMiB(plan.Bound), "disk_free", formatMiB(st.Free)}
	if level < diskspace.Full {
		s.outlook.full = nil
	}
	if level > diskspace.Roomy && (due || now.Sub(s.searchedAt) >= findLargestEvery) {
		s.searchedAt = now
		t := s.largestUndroppableTopic(ctx)
		if level == diskspace.Full && freed == 0 {
			s.outlook.full = fullStreamWarning(&t)
		}
		// a newly identified job is always reported, even if the stream was recently full
		if due = due || t.Job != "" && t.Job != s.reportedJob; due {
			s.reportedJob = t.Job
			s.addJobEvent(ctx, &t)
			args = append(args, fullStreamLogAttrs(&t)...)
		}
	}
	if !due {
		return
	}
	was := s.logged
	s.logged, s.warned[level] = level, now
	switch level {
	case diskspace.Full:
		s.n.log.Error("the stream is full: new rows are refused, and everything else keeps running", args...)
	case diskspace.Tight:
		s.n.log.Warn("the stream is filling, and its rows are still to be trained or were never read", args...)
	default:
		if was > diskspace.Roomy {
			s.n.log.Info("the stream has room again", args...)
		}
	}
}

// isLogDue reports whether the disk's fill level should be logged now. A level that persists is logged at the interval
// warnEvery. A level that keeps recurring is logged at most once a minute, so a lasting change is logged within a
// minute.
func (s *diskMonitor) isLogDue(level diskspace.Level, now time.Time) bool {
	quiet := now.Sub(s.warned[level])
	if level == s.logged {
		return level > diskspace.Roomy && quiet >= warnEvery
	}
	return quiet >= repeatEvery
}

// largestUndroppableTopic returns the topic with the most bytes that cannot be dropped. It returns the zero Topic if all rows can be
// dropped.
func (s *diskMonitor) largestUndroppableTopic(ctx context.Context) diskspace.TopicUsage {
	parts, err := s.n.topics.Use(ctx, 0)
	all := diskspace.UsageByTopic(parts)
	if err != nil || len(all) == 0 || all[0].Stay == 0 {
		return diskspace.TopicUsage{}
	}
	return all[0]
}

// addJobEvent adds an event to the history of the job whose rows fill the stream, if there is such a job.
func (s *diskMonitor) addJobEvent(ctx context.Context, t *diskspace.TopicUsage) {
	if t.Job == "" {
		return
	}
	what := fmt.Sprintf("its rows fill the stream: %s of topic %s are retained until the job has used them for training and evaluation", formatMiB(t.Stay), t.Topic)
	if err := jobrecord.AppendEvent(ctx, s.n.bucket, t.Job, "room", what); err != nil && ctx.Err() == nil {
		s.n.log.Debug("could not store a job's event", "job", t.Job, "err", err)
	}
}

const moreRoomAdvice = "give the stream more room (--max-store, --max-disk, a larger disk)"

// fullStreamLogAttrs returns log attributes that name the topic which fills the stream, and the remedy.
func fullStreamLogAttrs(t *diskspace.TopicUsage) []any {
	if t.Topic == "" {
		return []any{"remedy", moreRoomAdvice}
	}
	return []any{"topic", t.Topic, "takes", formatMiB(t.Bytes), "stay", formatMiB(t.Stay), "since", t.Why(), "remedy", t.AdviceToFreeSpace() + ", or " + moreRoomAdvice}
}

func formatMiB(bytes int64) string { return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20)) }

// errStillOpen means that a broker could not be closed, so that no other can start in this process.
var errStillOpen = errors.New("the stream could not be closed")

// dropUnneededRowsAtStart drops rows that no job needs, before the stream accepts connections. It is used when the disk is too
// full for the node to start.
func (n *Node) dropUnneededRowsAtStart(ctx context.Context, cfg broker.Config) (err error) {
	cfg.Listen, cfg.TLS, cfg.Allow = "", nil, nil
	b, err := broker.Start(cfg)
	if err != nil {
		return err
	}
	defer func() {
		if hung := b.Close(); hung != nil {
			err = fmt.Errorf("%w: %w", hung, errStillOpen)
		}
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // after a failed write, each further request would wait for its timeout
		_ = b.AwaitFailure(ctx)
		cancel()
	}()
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
	if n.cfg.hostsStore() && !n.cfg.hasStoreURL() {
		closeStore, err := useStoreInDataDir(ctx, s, n.cfg.DataDir)
		if err != nil {
			return err
		}
		defer closeStore()
	}
	free, total, _ := diskspace.NewQuota(n.cfg.DataDir, n.cfg.MaxDisk).Disk(0)
	freed, err := s.DropRowsToFreeSpace(ctx, 2*diskspace.HeadroomBytes(total, free)-free, true)
	n.log.Warn("the disk was nearly full; rows that no job needs were dropped", "dropped", formatMiB(freed), "disk_free", formatMiB(free))
	return err
}
