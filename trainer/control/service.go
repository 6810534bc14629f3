package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/model/upload"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// Leader is the trainer of this process, which runs the jobs while it leads. For a job that it does not run, its
// methods return immediately or with zero values.
type Leader interface {
	Leads() bool
	// Changed returns a channel that is closed when any job next changes.
	Changed() <-chan struct{}
	// Busy reports whether a job is running or its last versions await a decision. It also returns true while the job's
	// state is not yet known.
	Busy(job string) bool
	// Idle waits up to patience for an ended job to stop being busy, and reports whether it has.
	Idle(ctx context.Context, job string, patience time.Duration) bool
	// TakeUp waits until the leader has seen the given revision of the job's record.
	TakeUp(ctx context.Context, job string, revision uint64)
	// Tell passes an order to a job. It returns once the order is queued, before the order takes effect.
	Tell(ctx context.Context, job string, o wire.JobOrder) error
	// Between calls f, and keeps the job from committing a snapshot until f returns.
	Between(ctx context.Context, job string, f func(context.Context) error) error
	// Wrote returns a job's record from memory if the leading trainer wrote that revision itself. This avoids decoding
	// the stored record when jobs are listed.
	Wrote(job string, revision uint64) (a tidemill.Assignment, ok bool)
	// Live returns the job state that exists only in the leader's memory, or nil if the leader does not run the job. If
	// the leader cannot run the job, unknown gives the reason.
	Live(job string) (live *wire.JobLive, unknown string)
}

// Judge decides which versions serve.
type Judge interface {
	// Offered notifies the judge that a version of the model is in the store. It does not block.
	Offered(model string)
}

// Config configures a Service.
type Config struct {
	Member   string      // member name of this process, stored in the records that it writes
	Records  lease.Store // durable store for job records
	Sessions lease.Store // store for session leases, whose entries have a TTL
	Bucket   *blob.Bucket
	Source   source.Stream
	// Lookups shares joined tables with the other roles of the process. It may be nil.
	Lookups *tables.Cache
	PS      func(ctx context.Context, m tidemill.Member) (wire.PS, error)
	Leader  Leader
	Logger  *slog.Logger
	// Judge is told of new and deleted versions. It is nil if this process has no judge.
	Judge Judge
	// Pipes manages the jobs without a model. It is nil if this process runs no pipes.
	Pipes Pipes
	// TryGraph test-runs a job's graph in a separate process, before this process loads it. schema is the topic's
	// encoded schema. If s is nil, graph is another library's model file. If TryGraph is nil, files are not test-run.
	TryGraph func(ctx context.Context, s *tidemill.Spec, schema, graph []byte) error
	// Replayed is called with the number of dead letters that a replay has queued for training. It may be nil.
	Replayed func(job string, rows int)
	// ModelDeleted is called after the deletion of a model, to notify the replicas. It may be nil.
	ModelDeleted func(model string)
	// Replicas returns the serving nodes that are alive according to gossip. It may be nil.
	Replicas func() []tidemill.Member
	// AwaitUpgrade returns nil once all nodes run this release. Commands that change jobs, pipes or models call it first. It may be nil.
	AwaitUpgrade func(ctx context.Context) error
}

// Service handles users' commands and queries on jobs while its process is the leading trainer. Its methods are safe
// for concurrent use.
type Service struct {
	cfg     Config
	log     *slog.Logger
	uploads *upload.Desk
	inputs  *skew.Monitor

	submits sync.Mutex // held while a job is created or deleted
	// lateSubmits has one lock per pipe, held while a job with delayed labels is submitted. Take it before the submits
	// mutex.
	lateSubmits namedLocks
	replays     namedLocks // one lock per job, held while the job's dead letters are replayed
}

// New returns a Service. It starts no background work.
func New(cfg Config) *Service {
	svc := &Service{cfg: cfg, log: cfg.Logger}
	svc.inputs = &skew.Monitor{Stream: cfg.Source, Tables: cfg.Lookups, Reports: &skew.ReportReader{Sessions: cfg.Sessions}, Pipes: svc.listPipes, Logger: cfg.Logger}
	uploads := upload.Config{Bucket: cfg.Bucket, Logger: cfg.Logger, Member: cfg.Member, Named: svc.referencedChecksums}
	if cfg.TryGraph != nil {
		uploads.TryModel = func(ctx context.Context, file []byte) error { return cfg.TryGraph(ctx, nil, nil, file) }
	}
	svc.uploads = upload.New(uploads)
	return svc
}

// awaitUpgrade keeps a command from storing what older nodes cannot read.
func (svc *Service) awaitUpgrade(ctx context.Context) error {
	if svc.cfg.AwaitUpgrade == nil {
		return nil
	}
	return svc.cfg.AwaitUpgrade(ctx)
}

// Leads reports whether the trainer of this process is the leader. If not, requests must go to another trainer.
func (svc *Service) Leads() bool { return svc.cfg.Leader.Leads() }

// Busy reports whether a job is running or its cleanup is still in progress.
func (svc *Service) Busy(job string) bool { return svc.cfg.Leader.Busy(job) }

// Names lists all jobs, sorted.
func (svc *Service) Names(ctx context.Context) ([]string, error) {
	return jobrecord.JobNames(ctx, svc.cfg.Records)
}

// Members lists the processes that hold a session, sorted by name.
func (svc *Service) Members(ctx context.Context) ([]wire.Session, error) {
	return jobrecord.Members(ctx, svc.cfg.Sessions)
}

// readJobRecord reads the record of a job that is expected to exist. If it does not, record lists all jobs to suggest a
// similar name in the error.
func (svc *Service) readJobRecord(ctx context.Context, job string) (tidemill.Assignment, error) {
	a, err := jobrecord.Read(ctx, svc.cfg.Records, job)
	if !errors.Is(err, tidemill.ErrNotFound) {
		return a, err
	}
	names, _ := svc.Names(ctx)
	if svc.cfg.Pipes != nil {
		pipes, _ := svc.cfg.Pipes.List(ctx)
		for i := range pipes {
			names = append(names, pipes[i].Name)
		}
	}
	hint := ""
	if n := tidemill.Nearest(job, names); n != "" {
		hint = fmt.Sprintf("; did you mean %q?", n)
	}
	return a, fmt.Errorf("no job %q%s: %w", job, hint, tidemill.ErrNotFound)
}

// logEvent logs an event of a job and stores it in the job's history.
func (svc *Service) logEvent(ctx context.Context, job, kind, what string) {
	jobrecord.LogAndAppendEvent(ctx, svc.log, svc.cfg.Bucket, job, kind, what)
}

// pollInterval is how often waitUntil checks its condition without a change notification. Another trainer may have
// become the leader, and this trainer is not notified of its changes.
const pollInterval = time.Second

// waitUntil blocks until done returns true or an error, or ctx ends. It calls done after each change that this trainer
// sees, and every pollInterval.
func (svc *Service) waitUntil(ctx context.Context, done func() (bool, error)) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		changed := svc.cfg.Leader.Changed() // subscribe before calling done, so that no change is missed
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// namedLocks is a set of mutexes, one per name. The zero value is ready to use.
type namedLocks struct {
	mu  sync.Mutex
	all map[string]*sync.Mutex // guarded by mu
}

// lock acquires the mutex for name and returns the function that releases it.
func (k *namedLocks) lock(name string) (unlock func()) {
	k.mu.Lock()
	if k.all == nil {
		k.all = map[string]*sync.Mutex{}
	}
	l := k.all[name]
	if l == nil {
		l = new(sync.Mutex)
		k.all[name] = l
	}
	k.mu.Unlock()
	l.Lock()
	return l.Unlock
}
