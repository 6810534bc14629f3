package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/ps"
	"github.com/tidemill/tidemill/worker"
)

// self is the id of the only member in the replayed job.
const self = "rebuild"

// The replayed job's generation and shard map version are constant, because a replay has no rewinds or handovers.
const (
	generation = 1
	routes     = 1
)

// retrainRounds retrains the rounds of a path and returns the manifest of the resulting state. Its parts are in the scratch
// bucket.
func retrainRounds(ctx context.Context, cfg *Config, p *snapshotRange) (*snapshot.Manifest, error) {
	last := p.lastManifest()
	from, err := p.trainingStartOffsets()
	if err != nil {
		return nil, err
	}
	me := tidemill.Member{ID: self}
	a := tidemill.Assignment{
		Job: last.Job, Spec: last.Spec, Schema: last.Schema, Seq: 1, Generation: generation, State: tidemill.JobRunning, Lineage: last.Lineage,
		Leader: me, Cut: from, Identity: last.StreamIdentity, Origins: last.Origins, Profile: last.Profile, Members: map[string]tidemill.Member{self: me},
	}
	if p.base != nil {
		a.Snapshot, a.Round, a.Examples = p.base.Number, p.base.Round, p.base.Examples
	}
	if p.order != nil {
		begin := p.startAssignment()
		a.Cut, a.Lanes = begin.Cut, begin.Lanes
	}
	for range from {
		a.Partitions = append(a.Partitions, tidemill.Owner{Member: self, Epoch: 1})
	}
	v := cmp.Or(last.Spec.Shards, tidemill.DefaultShards)
	for range v {
		a.Shards = append(a.Shards, tidemill.Owner{Member: self, Epoch: 1})
	}
	server := ps.New(ps.Config{Member: self, Bucket: cfg.Scratch, Logger: cfg.Logger})
	graph := func(ctx context.Context, sum string) ([]byte, error) {
		return snapshot.ReadGraphFile(ctx, cfg.Store, sum)
	}
	if err := copyStoredFiles(ctx, cfg, &last.Spec); err != nil {
		return nil, err
	}
	c := newStandInTrainer(p, from, cfg.Progress)
	w := worker.New(worker.Config{
		Member: self, Slots: cfg.Slots, Source: cfg.Source, Graph: graph, Logger: cfg.Logger,
		PS:      func(context.Context, tidemill.Member) (wire.PS, error) { return server, nil },
		Trainer: func(context.Context, tidemill.Member) (wire.Coordinator, error) { return c, nil },
	})
	toServer, toWorker := make(chan tidemill.Assignment, 1), make(chan tidemill.Assignment, 1)
	toServer <- a
	toWorker <- a

	// The worker stops before the server that it pushes to.
	sctx, stopServer := context.WithCancel(ctx)
	defer stopServer()
	var servers errgroup.Group
	servers.Go(func() error { return server.Run(sctx, toServer) })
	wctx, stopWorker := context.WithCancel(ctx)
	defer stopWorker()
	var workers errgroup.Group
	workers.Go(func() error { return w.Run(wctx, toWorker) })

	var made *snapshot.Manifest
	select {
	case err = <-c.done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err == nil {
		made, err = takeFinalSnapshot(ctx, server, last)
	}
	stopWorker()
	err = errors.Join(err, workers.Wait())
	stopServer()
	return made, errors.Join(err, servers.Wait())
}

// takeFinalSnapshot takes the snapshot of the state at the version's cut.
func takeFinalSnapshot(ctx context.Context, server *ps.Server, last *snapshot.Manifest) (*snapshot.Manifest, error) {
	req := &wire.SnapshotRequest{Job: last.Job, Generation: generation, Routes: routes, Number: last.Number, Round: last.Round, Cut: order.Start(assignmentAtSnapshot(last))}
	for {
		w, err := server.Snapshot(ctx, req, func() {})
		if errors.Is(err, tidemill.ErrNotReady) { // with no rounds to train, the server may still be restoring
			if !retry.Sleep(ctx, 10*time.Millisecond) {
				return nil, ctx.Err()
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		m := *last
		m.Parts = []snapshot.Part{w.Part}
		m.Digest, m.Examples = w.Part.Digest, w.Examples
		return &m, nil
	}
}

// A standInTrainer takes the place of the trainer. It tells the worker to train the recorded runs (sequences of training
// rounds), a few at a time.
type standInTrainer struct {
	runs     []tidemill.Run
	spans    []order.Span // for each entry of runs, its section of the merged log
	lanes    int
	end      tidemill.Cut
	all      int64
	progress func(done, all int64)
	done     chan error // receives an error, or nil once all rows are acknowledged; capacity 1

	mu       sync.Mutex
	parts    []partitionProgress
	rows     int64 // number of rows acknowledged so far
	finished int   // index of the oldest run that a lane may still be working on
	link     *inProcessWorkerLink
	over     bool
}

// partitionProgress is the replay progress of one partition.
type partitionProgress struct {
	joined bool
	run    int   // index of the next run to consider for this partition
	next   int64 // offset below which rows are granted
	acked  int64
	out    []int64 // end offsets of the runs that are granted but not acknowledged
}

// maxOutstanding is the maximum number of granted but unacknowledged runs per partition.
const maxOutstanding = 64

func newStandInTrainer(p *snapshotRange, from tidemill.Cut, progress func(done, all int64)) *standInTrainer {
	c := &standInTrainer{end: order.Start(assignmentAtSnapshot(p.lastManifest())), lanes: len(p.lastManifest().Lanes), done: make(chan error, 1), progress: progress, parts: make([]partitionProgress, len(from))}
	_, c.all = p.countRoundsAndRows()
	for i, o := range from {
		c.parts[i].next, c.parts[i].acked = o, o
	}
	for _, m := range p.manifests {
		for _, r := range m.Schedule {
			run := tidemill.Run{Round: r.Round, Count: r.Rounds}
			for _, s := range r.Steps {
				run.Parts = append(run.Parts, tidemill.PartRun{Partition: s.Partition, First: s.First, Step: s.Rows})
			}
			c.addRecordedRun(run, p.order)
		}
	}
	c.finishIfAllAcked()
	return c
}

// spanRows is the number of rows above which a run of training rounds is split into smaller runs, because the worker
// holds all rows of a run in memory.
const spanRows = 1 << 13

// addRecordedRun appends a recorded run of training rounds. If the run reads the merged log, the order of its rows is taken from
// the argument log.
func (c *standInTrainer) addRecordedRun(run tidemill.Run, log *order.SpanQueue) {
	rows := order.LaneShareOf(&run, 0, c.lanes).Every
	if rows == 0 {
		c.runs, c.spans = append(c.runs, run), append(c.spans, order.Span{})
		return
	}
	for done := int64(0); done < run.Count; {
		piece := tidemill.Run{Round: run.Round + done, Count: min(run.Count-done, max(1, spanRows/rows))}
		for _, p := range run.Parts {
			piece.Parts = append(piece.Parts, tidemill.PartRun{Partition: p.Partition, First: p.Batch(done).First, Step: p.Step})
		}
		c.runs, c.spans, done = append(c.runs, piece), append(c.spans, log.Take(rows*piece.Count)), done+piece.Count
	}
}

// oldestUnfinishedRank returns the position in the merged log at which the oldest unfinished run of training rounds begins.
func (c *standInTrainer) oldestUnfinishedRank() int64 {
	for ; c.finished < len(c.runs); c.finished++ {
		run, span := &c.runs[c.finished], &c.spans[c.finished]
		open := func(p tidemill.PartRun) bool { return c.parts[p.Partition].acked < p.Batch(run.Count-1).Next }
		if span.Rows > 0 && slices.ContainsFunc(run.Parts, open) {
			return span.Rank
		}
	}
	return 0
}

// Connect implements wire.Coordinator. There is one worker in this process, and one link.
func (c *standInTrainer) Connect(ctx context.Context, _ string) (wire.Link, error) {
	l := &inProcessWorkerLink{c: c, wake: make(chan struct{}, 1), closed: make(chan struct{})}
	context.AfterFunc(ctx, l.Close)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.link = l
	return l, nil
}

// handleReport handles the worker's report about a partition.
func (c *standInTrainer) handleReport(r *wire.Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Generation != generation || r.Partition < 0 || r.Partition >= len(c.parts) {
		return
	}
	p := &c.parts[r.Partition]
	switch {
	case r.Fault != "":
		c.signalDone(fmt.Errorf("retraining failed: %s", r.Fault))
		return
	case r.Torn:
		c.signalDone(fmt.Errorf("a round was only partly applied, although there is a single parameter server: %w", tidemill.ErrCorrupt))
		return
	case r.Joined:
		// The worker also reports Joined after a lost grant, so grant again from r.Next.
		p.run, p.next, p.out = 0, r.Next, nil
		c.recordAck(p, r.Next)
		p.joined = true
		c.sendGrant(r.Partition, tidemill.Run{}, order.Span{})
	}
	c.recordAck(p, r.Acked)
	c.grantNext(r.Partition)
	for lane := range c.lanes { // other lanes may have been waiting for this partition's progress
		c.grantNext(lane)
	}
	c.finishIfAllAcked()
}

// grantNext lets the worker train the next runs of rounds for a partition or lane. A lane gets no runs far beyond the
// oldest unfinished run, because their rows would have to wait in memory.
func (c *standInTrainer) grantNext(partition int) {
	p := &c.parts[partition]
	for p.joined && p.run < len(c.runs) && len(p.out) < maxOutstanding {
		run, span := c.runs[p.run], c.spans[p.run]
		if partition >= c.lanes {
			span = order.Span{}
		} else if span.Rank > c.oldestUnfinishedRank()+4*spanRows {
			return
		}
		p.run++
		part, ok := run.Part(partition)
		if !ok {
			continue
		}
		end := part.First + run.Count*part.Step
		if end <= p.acked {
			continue
		}
		p.next, p.out = end, append(p.out, end)
		c.sendGrant(partition, run, span)
	}
}

func (c *standInTrainer) recordAck(p *partitionProgress, below int64) {
	if below <= p.acked {
		return
	}
	c.rows += below - p.acked
	p.acked = below
	for len(p.out) > 0 && p.out[0] <= below {
		p.out = p.out[1:]
	}
	if c.progress != nil {
		c.progress(c.rows, c.all)
	}
}

func (c *standInTrainer) sendGrant(partition int, run tidemill.Run, span order.Span) {
	if c.link != nil {
		c.link.enqueueGrant(wire.Grant{Generation: generation, Partition: partition, Epoch: 1, Routes: routes, Run: run, Next: c.parts[partition].next, Order: span, Floor: c.oldestUnfinishedRank()})
	}
}

// finishIfAllAcked ends the replay once every partition is acknowledged to its end.
func (c *standInTrainer) finishIfAllAcked() {
	for i := range c.parts {
		if c.parts[i].acked < c.end[i] {
			return
		}
	}
	c.signalDone(nil)
}

func (c *standInTrainer) signalDone(err error) {
	if !c.over {
		c.over = true
		c.done <- err
	}
}

// inProcessWorkerLink is the worker's in-process connection to the standInTrainer. Grants wait in a queue, whose length grantNext limits.
type inProcessWorkerLink struct {
	c      *standInTrainer
	job    string
	once   sync.Once
	wake   chan struct{} // signals that a grant was queued; capacity 1
	closed chan struct{}

	mu    sync.Mutex
	queue []wire.Grant // grants not yet received by the worker; guarded by mu
}

func (l *inProcessWorkerLink) enqueueGrant(g wire.Grant) {
	l.mu.Lock()
	g.Job = l.job
	l.queue = append(l.queue, g)
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Send implements wire.Link.
func (l *inProcessWorkerLink) Send(job string, r *wire.Report) error {
	l.mu.Lock()
	l.job = job
	l.mu.Unlock()
	l.c.handleReport(r)
	return nil
}

// Recv implements wire.Link.
func (l *inProcessWorkerLink) Recv() (wire.Grant, error) {
	for {
		l.mu.Lock()
		if len(l.queue) > 0 {
			g := l.queue[0]
			l.queue = l.queue[1:]
			l.mu.Unlock()
			return g, nil
		}
		l.mu.Unlock()
		select {
		case <-l.wake:
		case <-l.closed:
			return wire.Grant{}, fmt.Errorf("rebuild: the link is closed: %w", tidemill.ErrUnavailable)
		}
	}
}

// Close implements wire.Link.
func (l *inProcessWorkerLink) Close() { l.once.Do(func() { close(l.closed) }) }
