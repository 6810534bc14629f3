package worker

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/cores"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/worker/core"
)

// Config configures a Worker.
type Config struct {
	Member string        // this process's id in assignments
	Slots  int           // number of batches computed concurrently; 0 means one for each core (GOMAXPROCS)
	GPUs   int           // number of GPUs, where 0 counts as 1; each runs several batches in addition to Slots
	Source source.Stream // stream that holds the topics; the caller closes it
	// PS and Trainer connect to a parameter server and to the trainer. The caller owns the connections and closes them.
	PS      func(ctx context.Context, m tidemill.Member) (wire.PS, error)
	Trainer func(ctx context.Context, m tidemill.Member) (wire.Coordinator, error)
	// Graph returns the graph file with the given SHA-256 sum. It is nil if no graph files are available.
	Graph func(ctx context.Context, sum string) ([]byte, error)
	// Sequenced caches the rows that a trainer in this process has read for its jobs. It is nil if the process has no
	// trainer.
	Sequenced *merged.Caches
	// Alive reports whether this process still holds its session lease, according to its own clock.
	Alive  func() bool
	Logger *slog.Logger
	Events Events
	// Record, if set, is called with every event of a partition's Core and the resulting effects. Replaying the events
	// on a new Core gives the same effects. Calls for different partitions are concurrent, and calls for one partition
	// are in order. The first argument identifies the Core by job, partition, generation, epoch and shard map.
	Record func(of string, cfg core.Config, ev *core.Event, effects []core.Effect)
}

// Events holds optional callbacks for notable events. They must not block.
type Events struct {
	// Batch is called when every parameter server has accepted a batch. took is the batch's total time, and compute is
	// the part spent computing.
	Batch func(job string, partition, rows int, took, compute time.Duration)
	// Bad is called when rows are skipped for a cause such as tidemill.BadValue. If a batch is computed again, its rows
	// are reported again.
	Bad func(job, cause string, rows int)
	// Device is called when the device that computes a job's gradients fails. The job then continues on the CPU, or on
	// another worker that the trainer chooses.
	Device func(job string, err error)
	// Kept is called with the number of rows that a batch took from the worker's cache (train.hot_rows).
	Kept func(job string, rows int)
	// Scored is called with each batch of a job without a label, once the batch has been computed. A batch may be computed again.
	Scored func(job string, batch ScoredBatch)
}

// A ScoredBatch is a batch whose scores its stepper still has. It is valid only during the callback.
type ScoredBatch struct {
	Plan    *feature.Plan
	Stepper engine.Stepper
	Rows    arrow.RecordBatch
	Ranks   []int64 // position of each row in the job's log
}

// Worker trains the partitions that assignments give to it.
type Worker struct {
	cfg   Config
	slots slotPools
	cores *engine.Cores // processor cores shared by all slots
}

// New returns a worker without partitions.
func New(cfg Config) *Worker {
	if cfg.Alive == nil {
		cfg.Alive = func() bool { return true }
	}
	n := cores.Count()
	return &Worker{cfg: cfg, slots: newSlotPools(&cfg, n), cores: engine.NewCoreBudget(n)}
}

// Run follows assignments until ctx ends or the channel is closed. When it returns, all loops have stopped. Another
// worker trains the batches that they had not pushed.
func (w *Worker) Run(ctx context.Context, assignments <-chan tidemill.Assignment) error {
	jobs := map[string]*job{}
	defer func() {
		for _, j := range jobs {
			j.stop()
		}
	}()
	later := map[string]tidemill.Assignment{} // assignments to retry, by job
	for {
		var again <-chan time.Time
		if len(later) > 0 {
			again = time.After(retryMax)
		}
		select {
		case <-ctx.Done():
			return nil
		case a, ok := <-assignments:
			if !ok {
				return nil
			}
			j := jobs[a.Job]
			if a.State != tidemill.JobRunning && a.State != tidemill.JobPaused {
				if j != nil {
					j.stop()
					delete(jobs, a.Job)
					delete(later, a.Job)
				}
				continue
			}
			if j == nil {
				j = &job{w: w, loops: map[int]*runningLoop{}}
				jobs[a.Job] = j
			}
			delete(later, a.Job)
			if !j.applyAssignment(ctx, a) {
				later[a.Job] = a
			}
		case <-again:
			for name, a := range later {
				if jobs[name].applyAssignment(ctx, a) {
					delete(later, name)
				}
			}
		}
	}
}

// job is this worker's state for one job.
type job struct {
	w     *Worker
	seq   uint64
	model *model.Model
	spec  string // hash of the spec from which the model was compiled
	link  *trainerLink
	log   *mergedLog // merged log that the lanes read; nil if the job has no lanes
	// combined calls, indexed by parameter server; the loops share them, since all have the same generation and shard
	// map
	shared   []*laneCallCombiner
	watch    activityStopwatch
	loops    map[int]*runningLoop
	warnedAt time.Time // time of the last warning that the job waits for a graph file
}

// runningLoop is a started loop and the means to stop it.
type runningLoop struct {
	owner      tidemill.Owner
	generation uint64
	routes     uint64
	loop       *trainingLoop
	cancel     context.CancelFunc
	done       chan struct{}
}

// stop ends the loop and returns its reader, or nil if it had none.
func (r *runningLoop) stop() *partitionReader {
	r.cancel()
	<-r.done
	return r.loop.reader
}

func (j *job) stop() {
	stopLoops(slices.Collect(maps.Values(j.loops)))
	clear(j.loops)
	j.log.close()
	j.log = nil
	if j.link != nil {
		j.link.stop()
		j.link = nil
	}
}

// stopLoops stops loops and closes their readers. It does so concurrently, because closing a reader takes a request to the
// stream.
func stopLoops(loops []*runningLoop) {
	var all sync.WaitGroup
	for _, r := range loops {
		all.Go(func() { r.stop().close() })
	}
	all.Wait()
}

// applyAssignment applies an assignment, unless a newer one was already applied. It returns false if the assignment must be
// retried later.
func (j *job) applyAssignment(ctx context.Context, a tidemill.Assignment) bool {
	if a.Seq <= j.seq {
		return true
	}
	j.seq = a.Seq
	log := j.w.cfg.Logger.With("job", a.Job)
	kept := map[int]*partitionReader{}
	defer func() {
		for _, in := range kept {
			in.close()
		}
	}()
	routes := a.Routes()
	var over []*runningLoop
	for p, r := range j.loops {
		switch {
		case p >= len(a.Partitions) || a.Partitions[p] != r.owner || a.Generation != r.generation:
			over = append(over, r)
		case routes != r.routes:
			// Only the shard map has changed, so a new loop takes over the reader.
			kept[p] = r.stop()
		default:
			continue
		}
		delete(j.loops, p)
	}
	stopLoops(over)
	// Close the merged log if the generation has changed or the topic has new partitions. In both cases all lanes have
	// new epochs, so none still reads the old log.
	if g := j.log; g != nil && (g.generation != a.Generation || len(g.parts.Topic) != len(order.NewPartitionLaneMap(&a).Topic)) {
		g.close()
		j.log = nil
	}
	// A worker without a partition of the job needs neither the model nor a link. Keeping them would cost one of each
	// per worker and job.
	if !slices.ContainsFunc(a.Partitions, func(o tidemill.Owner) bool { return o.Member == j.w.cfg.Member }) {
		j.stop()
		return true
	}
	if h := a.Spec.Hash() + a.Profile + string(a.Schema); j.model == nil || j.spec != h {
		schema, err := model.DecodeSchema(a.Schema)
		if err == nil {
			j.model, err = j.w.compileJob(ctx, &a, schema)
		}
		if errors.Is(err, errLater) || wire.IsTransient(err) {
			if time.Since(j.warnedAt) > time.Minute {
				j.warnedAt = time.Now()
				log.Warn("the job waits for its graph file", "err", err)
			}
			j.seq = 0 // allows the same assignment to be retried
			return false
		}
		if err != nil {
			// This is unexpected, because the trainer compiled the same spec before it wrote the assignment.
			log.Error("cannot compile the job", "err", err)
			return true
		}
		j.spec = h
	}
	if j.link == nil || j.link.leader != a.Leader {
		if j.link != nil {
			j.link.stop()
		}
		j.link = newTrainerLink(ctx, j.w, a.Job, a.Leader)
	}
	if j.log == nil && len(a.Lanes) > 0 {
		j.log = newMergedLog(j.w, &a)
	}
	if len(j.loops) == 0 {
		j.shared = newLaneCallCombiners(&a, j.w.cfg.Member)
	}
	survey := newTopicInfoCache()
	for p, o := range a.Partitions {
		if o.Member != j.w.cfg.Member || j.loops[p] != nil {
			continue
		}
		lctx, cancel := context.WithCancel(ctx)
		r := &runningLoop{owner: o, generation: a.Generation, routes: routes, cancel: cancel, done: make(chan struct{})}
		r.loop = newTrainingLoop(j.w, &a, p, j.model, j.link, survey, j.log)
		r.loop.reader, r.loop.shared, r.loop.watch = kept[p], j.shared, &j.watch
		delete(kept, p)
		j.loops[p] = r
		j.link.addTrainingLoop(r.loop)
		go func() {
			defer close(r.done)
			defer j.link.removeTrainingLoop(r.loop)
			defer cancel()
			if err := r.loop.run(lctx); err != nil && lctx.Err() == nil {
				log.Error("partition stopped", "partition", p, "generation", a.Generation, "err", err)
			}
		}()
	}
	// Loops that keep running may have a new link to the trainer, or a new end offset.
	for p, r := range j.loops {
		r.loop.setLink(j.link)
		if end := partitionEndOffset(&a, p); r.loop.end.Swap(end) != end {
			r.loop.notifyReconnected()
		}
	}
	return true
}

// trainerLink is the connection to the leading trainer. It reconnects whenever the connection breaks.
type trainerLink struct {
	w      *Worker
	job    string
	leader tidemill.Member
	cancel context.CancelFunc
	done   chan struct{}

	mu    sync.Mutex
	conn  wire.Link // current connection; nil while disconnected
	loops map[int]*trainingLoop
}

func newTrainerLink(ctx context.Context, w *Worker, job string, leader tidemill.Member) *trainerLink {
	ctx, cancel := context.WithCancel(ctx)
	l := &trainerLink{w: w, job: job, leader: leader, cancel: cancel, done: make(chan struct{}), loops: map[int]*trainingLoop{}}
	go func() {
		defer close(l.done)
		l.run(ctx)
	}()
	return l
}

func (l *trainerLink) stop() {
	l.cancel()
	<-l.done
}

func (l *trainerLink) addTrainingLoop(o *trainingLoop) {
	l.mu.Lock()
	l.loops[o.partition] = o
	l.mu.Unlock()
}

func (l *trainerLink) removeTrainingLoop(o *trainingLoop) {
	l.mu.Lock()
	if l.loops[o.partition] == o {
		delete(l.loops, o.partition)
	}
	l.mu.Unlock()
}

const (
	retryFirst = 20 * time.Millisecond
	retryMax   = time.Second
)

func (l *trainerLink) run(ctx context.Context) {
	wait := retry.Backoff{First: retryFirst, Most: retryMax}
	for ctx.Err() == nil {
		conn, err := l.connect(ctx)
		if err != nil {
			l.w.cfg.Logger.Debug("no link to the trainer", "job", l.job, "err", err)
			if !wait.Wait(ctx) {
				return
			}
			continue
		}
		wait.Reset()
		l.mu.Lock()
		l.conn = conn
		for _, o := range l.loops {
			o.notifyReconnected()
		}
		l.mu.Unlock()
		for {
			g, err := conn.Recv()
			if err != nil {
				break
			}
			l.mu.Lock()
			o := l.loops[g.Partition]
			l.mu.Unlock()
			if o != nil && g.Job == l.job && o.generation == g.Generation && o.epoch == g.Epoch && o.routes == g.Routes {
				o.grants.put(g)
			}
		}
		l.mu.Lock()
		l.conn = nil
		l.mu.Unlock()
		conn.Close()
		if !retry.Sleep(ctx, retryFirst) {
			return
		}
	}
}

func (l *trainerLink) connect(ctx context.Context) (wire.Link, error) {
	c, err := l.w.cfg.Trainer(ctx, l.leader)
	if err != nil {
		return nil, err
	}
	return c.Connect(ctx, l.w.cfg.Member)
}

// send delivers a report, or drops it while the link is disconnected. The loop reports its full state again after a
// reconnect.
func (l *trainerLink) send(r *wire.Report) {
	l.mu.Lock()
	conn := l.conn
	l.mu.Unlock()
	if conn != nil {
		_ = conn.Send(l.job, r)
	}
}
