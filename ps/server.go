package ps

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/ps/core"
)

// Config configures a Server.
type Config struct {
	Member string       // this process's id in assignments
	Bucket *blob.Bucket // object store that holds the snapshots; the caller closes it
	Logger *slog.Logger
	// Peer connects to another parameter server, from which shards are taken over. The caller owns the connection. If
	// Peer is nil, shards can only be loaded from snapshots.
	Peer func(ctx context.Context, m tidemill.Member) (wire.PS, error)
	// Alive reports whether this process still holds its session lease, according to its own clock. A server that has
	// lost the lease refuses to apply gradients or write snapshots.
	Alive func() bool
	// Record, if set, is called with every event of a job's Core and the resulting effects, in order. Replaying the
	// events on a new Core gives the same effects. Record must not block or retain the slices.
	Record func(job string, ev *core.Event, effects []core.Effect)
}

// Server owns the shards that assignments give to its member. It implements wire.PS in process, and Register exposes it
// over gRPC.
type Server struct {
	cfg Config

	mu   sync.Mutex
	jobs map[string]*job

	background sync.WaitGroup // counts the running restores and shard fetches
}

// New returns a server without jobs.
func New(cfg Config) *Server {
	if cfg.Alive == nil {
		cfg.Alive = func() bool { return true }
	}
	return &Server{cfg: cfg, jobs: map[string]*job{}}
}

// Run follows assignments until ctx ends or the channel is closed. It returns once all restores and handovers have
// ended. A job in a terminal state is dropped. The assignment of a job without shards on this server is kept, because a
// shard may be handed over later.
func (s *Server) Run(ctx context.Context, assignments <-chan tidemill.Assignment) error {
	defer s.background.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case a, ok := <-assignments:
			if !ok {
				return nil
			}
			s.applyAssignment(ctx, a)
		}
	}
}

func (s *Server) applyAssignment(ctx context.Context, a tidemill.Assignment) {
	s.mu.Lock()
	j := s.jobs[a.Job]
	if a.State != tidemill.JobRunning && a.State != tidemill.JobPaused {
		delete(s.jobs, a.Job)
		s.mu.Unlock()
		if j != nil { // fail the requests that wait for a round that will never come
			j.mu.Lock()
			j.restore = func(uint64) {}
			j.step(&core.Event{Kind: core.Assign, Seq: a.Seq, Generation: a.Generation + 1})
			j.mu.Unlock()
		}
		return
	}
	if j == nil {
		j = &job{
			name: a.Job, log: s.cfg.Logger, record: s.cfg.Record, calls: map[uint64]*waitingCall{}, core: core.New(a.Spec.Train.Staleness),
			arrivals: map[int]*incomingShard{}, handouts: map[int]*outgoingShard{},
		}
		s.jobs[a.Job] = j
	}
	s.mu.Unlock()

	epochs := make([]uint64, len(a.Partitions))
	for p, o := range a.Partitions {
		epochs[p] = o.Epoch
	}
	mine := make([]bool, len(a.Shards))
	for i, o := range a.Shards {
		mine[i] = o.Member == s.cfg.Member
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if a.Seq <= j.assigned.Seq {
		return
	}
	j.assigned = a
	j.fetch = func(e core.Effect) { s.startShardFetch(ctx, j, &a, e) }
	j.restore = func(uint64) { s.reloadShards(ctx, j, &a, slices.Contains(mine, true)) }
	had := len(j.owned)
	j.step(&core.Event{
		Kind: core.Assign, Seq: a.Seq, Generation: a.Generation, Epochs: epochs, Routes: a.Routes(), Shards: mine, Cut: order.Start(&a),
	})
	if n := len(j.owned); n != had {
		s.cfg.Logger.Info("shard ownership changed", "job", a.Job, "shards", n, "before", had, "assignment", a.Seq)
	}
}

// reloadShards drops the job's shards and, if the argument loads is true, starts to restore the shards of an assignment. No
// request is answered from the old shards. Their memory, and that of an unfinished restore, is freed first, so that the
// server never holds two states. The caller holds the job's mu.
func (s *Server) reloadShards(ctx context.Context, j *job, a *tidemill.Assignment, loads bool) {
	large, stopEarlier := j.tableBytes() >= largeTables, j.stopRestore
	j.shards, j.owned = nil, nil
	j.shape.Store(nil)
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	j.stopRestore = func() (interrupted bool) {
		select {
		case <-done:
			return false
		default:
			cancel()
			<-done
			return true
		}
	}
	s.background.Go(func() {
		defer cancel()
		defer close(done)
		if stopEarlier != nil && stopEarlier() {
			large = true
		}
		switch {
		case large && loads:
			runtime.GC()
		case large:
			debug.FreeOSMemory()
		}
		if loads {
			s.restoreAndInstallShards(ctx, j, *a)
		}
	})
}

// restoreAndInstallShards loads this member's shards as of the assignment's snapshot and installs them,
// unless a newer generation has begun meanwhile.
func (s *Server) restoreAndInstallShards(ctx context.Context, j *job, a tidemill.Assignment) {
	log := s.cfg.Logger.With("job", a.Job, "generation", a.Generation)
	var m *model.Model
	var shards []*shard
	for wait := (retry.Backoff{First: 50 * time.Millisecond, Most: 2 * time.Second}); ; {
		var err error
		if m, shards, err = s.loadShards(ctx, a); err == nil {
			break
		}
		if ctx.Err() != nil {
			return
		}
		log.Error("cannot restore shards", "snapshot", a.Snapshot, "err", err)
		j.mu.Lock()
		g, _ := j.core.Generation()
		if g == a.Generation && !wire.IsTransient(err) {
			// The error is permanent. Requests receive it from now on, which fails the job.
			j.fault = fmt.Errorf("ps: restore snapshot %d: %w", a.Snapshot, err)
			g = 0
		}
		j.mu.Unlock()
		if g != a.Generation {
			return
		}
		if !wait.Wait(ctx) {
			return
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if g, ready := j.core.Generation(); g != a.Generation || ready {
		return
	}
	j.fault = nil
	j.model, j.shards, j.owned = m, shards, j.owned[:0]
	j.shape.Store(&jobShape{len(shards), m})
	for _, sh := range shards {
		if sh != nil {
			j.owned = append(j.owned, sh)
		}
	}
	j.step(&core.Event{Kind: core.Restored, Generation: a.Generation, Number: a.Snapshot, Cut: order.Start(&a), Round: a.Round, Examples: a.Examples})
	log.Info("shards restored", "shards", len(j.owned), "snapshot", a.Snapshot, "examples", a.Examples)
}

func (s *Server) loadShards(ctx context.Context, a tidemill.Assignment) (*model.Model, []*shard, error) {
	schema, err := model.DecodeSchema(a.Schema)
	if err != nil {
		return nil, nil, err
	}
	m, err := model.CompileFromStore(ctx, s.cfg.Bucket, &a.Spec, schema, engine.Options{Profile: a.Profile})
	if err != nil {
		return nil, nil, err
	}
	shards := make([]*shard, len(a.Shards))
	for i, o := range a.Shards {
		if o.Member == s.cfg.Member {
			shards[i] = newShard(m, i, len(shards))
		}
	}
	if a.Snapshot == 0 {
		return m, shards, nil
	}
	chain, err := snapshot.ManifestChain(s.cfg.Bucket, a.Job)
	if err != nil {
		return nil, nil, err
	}
	man, err := snapshot.ReadManifest(ctx, chain, a.Snapshot)
	if err != nil {
		return nil, nil, err
	}
	want := func(shard int) bool { return shard < len(shards) && shards[shard] != nil }
	l := newSnapshotLoader(m, shards)
	l.reserve(man.Parts)
	if err := snapshot.ReadShards(ctx, s.cfg.Bucket, man.Parts, m.Layout, want, l); err != nil {
		return nil, nil, err
	}
	return m, shards, l.verifyDigests(man)
}

func (s *Server) job(name string) (*job, error) {
	s.mu.Lock()
	j := s.jobs[name]
	s.mu.Unlock()
	if j == nil {
		return nil, fmt.Errorf("ps: job %q has no shard on this server: %w", name, tidemill.ErrNotReady)
	}
	return j, nil
}

// jobIfLeaseHeld returns the named job, or an error if this process has lost its session lease.
func (s *Server) jobIfLeaseHeld(name string) (*job, error) {
	if !s.cfg.Alive() {
		return nil, fmt.Errorf("ps: this process has lost its session lease: %w", tidemill.ErrFenced)
	}
	return s.job(name)
}

// Pull implements wire.PS.
func (s *Server) Pull(ctx context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	j, err := s.jobIfLeaseHeld(req.Job)
	if err != nil {
		return err
	}
	c := calls.Get().(*waitingCall)
	c.pull, c.reply, c.ids = req, into, j.splitRequest(c.ids[:0], req.IDs, false)
	err = j.runRequestAndWait(ctx, &core.Event{
		Kind: core.Pull, Generation: req.Generation, Routes: req.Routes, Partition: req.Partition, Epoch: req.Epoch, Round: req.Round, After: req.After,
	}, c)
	c.pull, c.reply = nil, nil
	calls.Put(c)
	return err
}

// Push implements wire.PS.
func (s *Server) Push(ctx context.Context, req *wire.PushRequest) error {
	j, err := s.jobIfLeaseHeld(req.Job)
	if err != nil {
		return err
	}
	c := calls.Get().(*waitingCall)
	c.push = req
	err = j.runRequestAndWait(ctx, &core.Event{
		Kind: core.Push, Generation: req.Generation, Routes: req.Routes, Partition: req.Partition, Epoch: req.Epoch, Round: req.Round,
		Range: req.Range, Floor: req.Floor, Members: req.Members, Examples: req.Examples, Payload: &Pushed{req, j.splitRequest(make([]parallelIDRanges, 0, len(req.IDs)), req.IDs, true)},
	}, c)
	c.push = nil
	calls.Put(c)
	return err
}

// Fence implements wire.PS.
func (s *Server) Fence(ctx context.Context, req *wire.FenceRequest) (wire.Held, error) {
	j, err := s.jobIfLeaseHeld(req.Job)
	if err != nil {
		return wire.Held{}, err
	}
	c := calls.Get().(*waitingCall)
	err = j.runRequestAndWait(ctx, &core.Event{Kind: core.Fence, Generation: req.Generation, Routes: req.Routes, Partition: req.Partition, Epoch: req.Epoch}, c)
	held := c.held
	calls.Put(c)
	return held, err
}

// Snapshot implements wire.PS.
func (s *Server) Snapshot(ctx context.Context, req *wire.SnapshotRequest, marked func()) (wire.Written, error) {
	j, err := s.jobIfLeaseHeld(req.Job)
	if err != nil {
		return wire.Written{}, err
	}
	c := &waitingCall{done: make(chan error, 1), snap: req}
	if err := j.runRequestAndWait(ctx, &core.Event{
		Kind: core.Snapshot, Generation: req.Generation, Routes: req.Routes, Number: req.Number, Base: req.Base, Round: req.Round, Cut: req.Cut,
	}, c); err != nil {
		return wire.Written{}, err
	}
	defer j.releaseSnapshotCapture(c.image)
	marked()
	j.mu.Lock()
	epoch := j.assigned.Seq
	j.mu.Unlock()
	prefix, err := snapshot.PartBlobNaming{
		Job: req.Job, Number: req.Number, Generation: req.Generation, Epoch: epoch, Attempt: c.image.attempt, Member: s.cfg.Member,
	}.Prefix()
	if err != nil {
		return wire.Written{}, err
	}
	if !s.cfg.Alive() {
		return wire.Written{}, fmt.Errorf("ps: this process has lost its session lease: %w", tidemill.ErrFenced)
	}
	part, err := snapshot.WritePart(ctx, s.cfg.Bucket, prefix, c.image.layout, c.image.shards)
	if err != nil {
		return wire.Written{}, err
	}
	j.recordWrittenBlobs(c.image, &part)
	return wire.Written{Part: part, Examples: c.image.examples, Home: c.image.home}, nil
}

// Status implements wire.PS.
func (s *Server) Status(_ context.Context, name string) (wire.Status, error) {
	return s.status(name, true)
}

// Counts implements wire.PS.
func (s *Server) Counts(_ context.Context, name string) (wire.Status, error) {
	return s.status(name, false)
}

func (s *Server) status(name string, withProgress bool) (wire.Status, error) {
	j, err := s.job(name)
	if err != nil {
		return wire.Status{}, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	st := wire.Status{Round: j.core.Round(), Examples: j.core.Examples(), Cut: j.core.Cut(), Shards: len(j.owned), Pulled: j.pulled, Pushed: j.pushed, Serial: j.serial}
	st.Generation, st.Ready = j.core.Generation()
	if !st.Ready {
		return st, nil
	}
	st.Load = slices.Grow(st.Load, len(j.owned))
	for _, sh := range j.owned {
		l := wire.ShardLoad{Shard: sh.number, Pulled: sh.pulled.Load(), Pushed: sh.pushed}
		for _, t := range sh.tables {
			l.Rows += int64(t.rowCount())
			st.Overflow += t.overflow
			if t.admission != nil {
				st.Declined += t.admission.declined
			}
		}
		st.Load = append(st.Load, l)
		st.Rows += l.Rows
		if sh.home == nil {
			continue
		}
		st.BadCounts = maps.Clone(sh.home.notes.BadCounts)
		if withProgress {
			if st.Progress, err = sh.home.progress.AppendBinary(nil); err != nil {
				return st, err
			}
		}
	}
	return st, nil
}

// Jobs lists the jobs that have shards on this server.
func (s *Server) Jobs() []string {
	s.mu.Lock()
	jobs := maps.Clone(s.jobs)
	s.mu.Unlock()
	var names []string
	for name, j := range jobs {
		j.mu.Lock()
		if len(j.owned) > 0 {
			names = append(names, name)
		}
		j.mu.Unlock()
	}
	slices.Sort(names)
	return names
}

// largeTables is a size threshold in bytes. Dropping a job's tables of at least this size is worth a garbage
// collection.
const largeTables = 32 << 20

// TableBytes returns the memory in bytes of each job's table rows on this server, not counting the indexes.
func (s *Server) TableBytes() map[string]int64 {
	s.mu.Lock()
	jobs := maps.Clone(s.jobs)
	s.mu.Unlock()
	bytes := make(map[string]int64, len(jobs))
	for name, j := range jobs {
		j.mu.Lock()
		bytes[name] = j.tableBytes()
		j.mu.Unlock()
	}
	return bytes
}

// tableBytes returns the memory in bytes of the job's table rows. The caller holds mu.
func (j *job) tableBytes() (bytes int64) {
	for _, s := range j.owned {
		for _, t := range s.tables {
			bytes += int64(t.n) * int64(t.Bytes)
		}
	}
	return bytes
}

// Release frees the shards of all jobs. Call it only after Run has returned, when the server receives no more requests.
func (s *Server) Release() {
	var bytes int64
	for _, n := range s.TableBytes() {
		bytes += n
	}
	s.mu.Lock()
	clear(s.jobs)
	s.mu.Unlock()
	if bytes >= largeTables {
		runtime.GC()
	}
}
