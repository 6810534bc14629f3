package worker

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/worker/core"
)

// trainingLoop trains one partition in one generation and under one shard map. It carries out the effects of its Core
// (effects.go). A single goroutine owns all fields, unless their comments state otherwise.
type trainingLoop struct {
	w          *Worker
	job        string
	partition  int
	generation uint64
	epoch      uint64
	routes     uint64
	log        *mergedLog // source of a lane's rows; nil if the loop reads a partition directly
	source     int        // number of the job's partition that the loop reads; negative for a lane
	origin     tidemill.Origin
	final      int64        // offset (for a lane, position in the merged log) after the job's last row; -1 if the job has no end
	identity   string       // identity of the topic that the loop reads; empty if unknown
	end        atomic.Int64 // offset at which reading ends, or -1 if there is no end; any goroutine may set it
	linger     time.Duration
	first      int64 // offset (for a lane, position in the merged log) at which the job begins
	step       int64 // maximum number of rows per batch
	partitions int   // number of the job's partitions on this worker

	core   *core.Core
	calls  pendingEffects
	peers  []tidemill.Member
	ps     []wire.PS
	remote bool                // at least one parameter server is in another process
	shared []*laneCallCombiner // combined calls, indexed by parameter server; an element is nil if calls to that server are not shared
	m      *model.Model
	batch  *batchProcessor

	watch    *activityStopwatch // shared by the job's loops; nil in an Inline worker
	activity loopActivity
	busy     atomic.Bool // the loop is joining or has a granted batch; any goroutine may read it

	grants   grantQueue    // grants queued by the link's goroutine
	relinked chan struct{} // signals that the link to the trainer was re-established; capacity 1
	link     atomic.Pointer[trainerLink]

	survey     *topicInfoCache
	reader     *partitionReader // the partition's reader; nil until the loop has opened it
	offers     []wire.Offer
	upTo       int64 // offset after the last batch that was offered to the trainer
	gotGrant   bool  // the trainer has sent this loop its first grant message
	joined     bool
	torn       bool
	pending    time.Time // time at which the incomplete batch at the log's end was first seen; zero if none
	reported   int64     // acknowledged offset in the last report
	fresh      bool      // there are changes to report to the trainer
	unreported int       // number of batches acknowledged since the last report
	started    time.Time // time at which the oldest unacknowledged batch started, or at which the batch before it was acknowledged
	computed   time.Duration
	trained    int // number of rows in the last computed batch
}

func newTrainingLoop(w *Worker, a *tidemill.Assignment, partition int, m *model.Model, l *trainerLink, s *topicInfoCache, log *mergedLog) *trainingLoop {
	o := &trainingLoop{
		w: w, job: a.Job, partition: partition, generation: a.Generation, epoch: a.Partitions[partition].Epoch, routes: a.Routes(),
		source: order.NewPartitionLaneMap(a).Partition(partition), final: -1, linger: a.Spec.Train.Linger, step: int64(a.Spec.Train.BatchRows()), m: m,
		grants: grantQueue{wake: make(chan struct{}, 1)}, relinked: make(chan struct{}, 1), survey: s,
	}
	if o.source < 0 {
		o.configureForLane(a, log)
	} else {
		o.configureForPartition(a)
	}
	o.end.Store(partitionEndOffset(a, partition))
	for _, p := range a.Partitions {
		if p.Member == w.cfg.Member {
			o.partitions++
		}
	}
	for _, id := range a.PSes() {
		o.peers = append(o.peers, a.Members[id])
		o.remote = o.remote || id != w.cfg.Member
	}
	o.calls.answers = make(chan core.Event, 2*len(o.peers))
	o.core = core.New(core.Config{
		Partition: partition, Staleness: a.Spec.Train.Staleness, PS: len(o.peers), Keep: core.Keeps(&a.Spec.Train), Pages: m.Memory != nil, Overlap: true,
	})
	o.batch = newBatchProcessor(o, a)
	o.link.Store(l)
	return o
}

// configureForPartition configures the loop to read one of the job's partitions.
func (o *trainingLoop) configureForPartition(a *tidemill.Assignment) {
	t := &a.Spec.Train
	o.origin = a.Origin(o.source)
	o.first = o.origin.First
	if o.source < len(t.Begun) {
		o.first = t.Begun[o.source]
	}
	own := o.origin.Topic == a.Spec.Stream.Topic
	o.identity = o.origin.Identity
	if own {
		o.identity = a.Identity
	}
	if o.source < len(t.End) && (own || t.Lanes == 0) {
		o.final = t.End[o.source]
	}
}

// configureForLane configures the loop to read its share of the merged log.
func (o *trainingLoop) configureForLane(a *tidemill.Assignment, log *mergedLog) {
	o.log, o.first = log, order.JobFirstRank(a)
	if a.Spec.Train.End != nil {
		o.final = order.JobEndRank(a)
	}
}

// rankOfOffset converts a lane's offset in the current batch to its position in the merged log. For a directly read partition
// it returns the offset unchanged.
func (o *trainingLoop) rankOfOffset(offset int64) int64 {
	if o.log == nil {
		return offset
	}
	return o.reader.lane.rankOfOffset(offset)
}

// partitionEndOffset returns the offset at which the job stops reading a partition, or -1 if there is no end. It returns -1 for a
// lane, which has no end of its own.
func partitionEndOffset(a *tidemill.Assignment, part int) int64 {
	partition := order.NewPartitionLaneMap(a).Partition(part)
	if partition < 0 {
		return -1
	}
	if e := a.Spec.Train.End; partition < len(e) {
		return e[partition]
	}
	if end := a.Origin(partition).End; end > 0 {
		return end
	}
	return -1
}

// setLink makes l the link for all further reports. Any goroutine may call it.
func (o *trainingLoop) setLink(l *trainerLink) {
	if o.link.Swap(l) != l {
		l.addTrainingLoop(o)
		o.notifyReconnected()
	}
}

// notifyReconnected notifies the loop that the trainer may have missed its reports, so that it reports again. Any goroutine may
// call it.
func (o *trainingLoop) notifyReconnected() {
	select {
	case o.relinked <- struct{}{}:
	default:
	}
}

// grantQueue is an unbounded queue of grants; the trainer's window limits its size. Adding to it must not block. Otherwise
// a loop that waits for another partition of its round could keep the link from delivering that partition's grants.
type grantQueue struct {
	wake chan struct{} // signals that a grant was queued; capacity 1

	mu    sync.Mutex
	queue []wire.Grant // guarded by mu
}

// put queues a grant without blocking. The link's goroutine calls it.
func (q *grantQueue) put(g wire.Grant) {
	q.mu.Lock()
	q.queue = append(q.queue, g)
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take removes and returns all queued grants.
func (q *grantQueue) take() []wire.Grant {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := q.queue
	q.queue = nil
	return all
}

// connectServersAndTopic connects to the parameter servers, and opens the topic unless it is already open.
func (o *trainingLoop) connectServersAndTopic(ctx context.Context) error {
	return o.retryTransient(ctx, func() error {
		o.ps = o.ps[:0]
		for _, m := range o.peers {
			ps, err := o.w.cfg.PS(ctx, m)
			if err != nil {
				return err
			}
			if remote, ok := ps.(wire.RemotePS); ok {
				ps = remote.Exchanges(ctx, o.busy.Load)
			}
			o.ps = append(o.ps, ps)
		}
		if o.reader == nil && o.log != nil {
			o.reader = &partitionReader{}
		}
		if o.reader != nil {
			return nil
		}
		topic, err := source.OpenJobTopic(ctx, o.w.cfg.Source, &o.m.Spec.Stream, o.origin.Topic)
		if err != nil {
			return err
		}
		info, err := o.survey.info(ctx, o.origin.Topic, topic, func(i *source.Info) bool {
			return (o.identity == "" || i.Identity == o.identity) && o.origin.Partition < i.Partitions
		})
		if err == nil {
			err = checkTopicIDAndPartition(&info, o.identity, o.origin.Partition)
		}
		if err != nil {
			topic.Close()
			return err
		}
		o.reader = &partitionReader{topic: topic}
		return nil
	})
}

// checkTopicIDAndPartition returns an error if the topic lacks the given partition, or if identity is not empty and differs from the
// topic's.
func checkTopicIDAndPartition(info *source.Info, identity string, partition int) error {
	switch {
	case identity != "" && info.Identity != identity:
		return fmt.Errorf("topic %q was deleted and created again after the job began: %w", info.Name, tidemill.ErrInvalid)
	case partition >= info.Partitions:
		return fmt.Errorf("partition %d of topic %q is not visible to this worker yet: %w", partition, info.Name, tidemill.ErrNotReady)
	}
	return nil
}

// retryTransient repeats try until it succeeds, fails with an error that is not transient, or ctx ends.
func (o *trainingLoop) retryTransient(ctx context.Context, try func() error) error {
	return retry.Backoff{First: retryFirst, Most: retryMax}.While(ctx, func(err error) bool {
		if wire.IsTransient(err) {
			o.w.cfg.Logger.Warn("will try again", "what", "begin a partition", "job", o.job, "partition", o.partition, "err", err)
		}
		return wire.IsTransient(err)
	}, try)
}

func (o *trainingLoop) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		o.calls.wait()
		o.setActivity(awaitsRows)
		o.leaveLaneCallCombiners()
	}()
	if err := o.connectServersAndTopic(ctx); err != nil {
		return o.reportFatalError(ctx, err)
	}
	o.stepCore(&core.Event{Kind: core.Begin})
	if err := o.runEffects(ctx); err != nil {
		return err
	}
	if !o.joined {
		return o.finalReport(ctx, nil)
	}
	if err := o.retryTransient(ctx, func() error { return o.seekToResumeOffset(ctx) }); err != nil {
		return o.reportFatalError(ctx, err)
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		wait, err := o.offerReadableBatches()
		if err != nil {
			return o.reportFatalError(ctx, err)
		}
		o.reportChanges()
		timer.Reset(wait)
		o.setActivity(awaitsRows)
		select {
		case <-ctx.Done():
			return nil
		case <-o.grants.wake:
			o.passGrantsToCore()
			err = o.runEffects(ctx)
		case <-o.relinked:
			o.reportProgress(true)
		case p := <-o.reader.rows.resultChannel():
			o.reader.rows.addResult(p)
		case <-timer.C:
		}
		if err != nil {
			return err
		}
	}
}

// leaveLaneCallCombiners tells the job's other lanes on this worker not to wait for this one.
func (o *trainingLoop) leaveLaneCallCombiners() {
	for _, s := range o.shared {
		s.removeLane(o.partition)
	}
}

// passGrantsToCore passes the grants that have arrived to the core.
func (o *trainingLoop) passGrantsToCore() {
	for _, g := range o.grants.take() {
		if ev, ok := o.recordGrant(g); ok {
			o.stepCore(&ev)
		}
	}
}

// recordGrant records a grant message. If the message grants any batches, it returns the event for the core and true.
func (o *trainingLoop) recordGrant(g wire.Grant) (core.Event, bool) {
	o.gotGrant = true
	if g.Next > o.upTo {
		o.offers, o.upTo = o.offers[:0], g.Next
	}
	// Remove the granted batches from the offers.
	for len(o.offers) > 0 {
		f := &o.offers[0]
		n := min(f.Count, max(0, g.Next-f.First)/f.Step)
		f.First, f.Count = f.First+n*f.Step, f.Count-n
		if f.Count > 0 {
			break
		}
		o.offers = o.offers[1:]
	}
	if g.Run.Count == 0 {
		o.fresh = true
		return core.Event{}, false
	}
	if o.log != nil {
		if err := o.reader.lane.addGrant(&g, o.core.Next()); err != nil {
			o.reader.rows.err = err // the next call of trainingLoop.offerReadableBatches returns this error
			return core.Event{}, false
		}
	}
	return core.Event{Kind: core.Granted, Run: g.Run}, true
}

// offerReadableBatches adds the batches that can be read now to those that the loop offers to the trainer. It returns the time to wait
// before the next call.
func (o *trainingLoop) offerReadableBatches() (time.Duration, error) {
	const idle = 15 * time.Second // the interval can be long, because any new work wakes the loop
	if !o.gotGrant {
		return idle, nil
	}
	end, err := o.reader.rows.logEndOffset()
	if err != nil || o.log != nil { // a lane offers no batches, because the trainer has merged its rows and already knows them
		return idle, err
	}
	last := o.end.Load()
	bounded := last >= 0
	if bounded {
		end = min(end, last)
	}
	for {
		size, most := order.NextAlignedBatchSizes(&o.m.Spec.Train, o.upTo-o.first)
		n := min((end-o.upTo)/size, most)
		if n <= 0 {
			break
		}
		o.extendOffers(wire.Offer{First: o.upTo, Step: size, Count: n})
		o.pending = time.Time{}
	}
	rest := end - o.upTo
	if rest <= 0 {
		o.pending = time.Time{}
		return idle, nil
	}
	if bounded && end == last {
		o.extendOffers(wire.Offer{First: o.upTo, Step: rest, Count: 1})
		return idle, nil
	}
	if o.pending.IsZero() {
		o.pending = time.Now()
		o.fresh = true // report that the loop has reached the current end of the log
	}
	wait := o.linger
	if t := &o.m.Spec.Train; rest < int64(t.MinBatch) {
		wait = t.SmallBatchWait()
	}
	left := wait - time.Since(o.pending)
	if left > 0 {
		return left, nil
	}
	o.extendOffers(wire.Offer{First: o.upTo, Step: rest, Count: 1})
	o.pending = time.Time{}
	return idle, nil
}

func (o *trainingLoop) extendOffers(f wire.Offer) {
	o.fresh = true
	o.upTo = f.First + f.Step*f.Count
	if n := len(o.offers); n > 0 {
		if last := &o.offers[n-1]; last.Step == f.Step && last.First+last.Step*last.Count == f.First {
			last.Count += f.Count
			return
		}
	}
	o.offers = append(o.offers, f)
}

// reportChanges sends a report to the trainer if anything has changed since the last one.
func (o *trainingLoop) reportChanges() {
	if o.fresh || o.core.Next() > o.reported {
		o.reportProgress(false)
	}
}

func (o *trainingLoop) reportProgress(joined bool) {
	o.fresh, o.unreported = false, 0
	o.reported = o.core.Next()
	r := &wire.Report{Joined: joined, Next: o.core.Next(), Acked: o.core.Next(), Offers: append([]wire.Offer(nil), o.offers...)}
	r.AtEnd, r.End = o.gotGrant, o.upTo
	if o.watch != nil {
		r.Spent = o.watch.recentTimes()
	}
	o.sendReport(r)
}

func (o *trainingLoop) sendReport(r *wire.Report) {
	r.Generation, r.Partition, r.Epoch, r.Routes = o.generation, o.partition, o.epoch, o.routes
	o.link.Load().send(r)
}

// reportFatalError reports an error that ends the loop. The trainer fails the job, or rewinds it if the error is transient.
func (o *trainingLoop) reportFatalError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	if wire.IsTransient(err) {
		o.w.cfg.Logger.Warn("the job has to rewind", "job", o.job, "partition", o.partition, "err", err)
		retry.Sleep(ctx, retryMax) // limits the rate of rewinds while the cause lasts
		return o.finalReport(ctx, &wire.Report{Torn: true})
	}
	return o.finalReport(ctx, &wire.Report{Fault: err.Error()})
}

// finalReport sends the loop's final report, and repeats it on every new link until an assignment ends the loop. A
// report without Torn or Fault is not sent.
func (o *trainingLoop) finalReport(ctx context.Context, r *wire.Report) error {
	o.leaveLaneCallCombiners()
	o.setActivity(awaitsRows)
	o.busy.Store(false)
	if r == nil {
		r = &wire.Report{Torn: o.torn}
	}
	for {
		if r.Torn || r.Fault != "" {
			o.sendReport(r)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-o.relinked:
		case <-o.grants.wake:
			o.grants.take()
		}
	}
}
