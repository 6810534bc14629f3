package jobs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/upload"
	"github.com/tidemill/tidemill/internal/wire"
)

// Leader is the trainer of this process, which runs the jobs while it leads. What it is asked about jobs that it does not run it answers with
// nothing, or at once.
type Leader interface {
	Leads() bool
	// Changed returns a channel that is closed with the next change of a job.
	Changed() <-chan struct{}
	// Busy reports whether a job runs, its last versions wait for a decision, or that is not known yet.
	Busy(job string) bool
	// Idle waits up to patience until a job that is over is no longer busy, and reports whether that is so.
	Idle(ctx context.Context, job string, patience time.Duration) bool
	// TakeUp waits until the leader has seen a record.
	TakeUp(ctx context.Context, job string, revision uint64)
	// Tell passes an order on to a job. It returns once the job will hear it, before anything has changed.
	Tell(ctx context.Context, job string, o wire.JobOrder) error
	// Between calls f while no snapshot of a job is committed.
	Between(ctx context.Context, job string, f func(context.Context) error) error
	// Wrote returns a job's record if the leader wrote it at that revision. It spares a listing the decoding.
	Wrote(job string, revision uint64) (a tidemill.Assignment, ok bool)
	// Live returns what the leader alone knows of a job; nil: it does not run it. unknown says why it leaves the job alone, if it does.
	Live(job string) (live *wire.JobLive, unknown string)
}

// Judge answers what is about versions.
type Judge interface {
	// Offered tells that a version of a model is in the store. It waits for nothing.
	Offered(model string)
	// Answer carries out a verb, for programs that say it by Command.
	Answer(ctx context.Context, verb string, args map[string]string) (any, error)
}

// Config of a Service.
type Config struct {
	Member   string      // this process, for what it writes
	Records  lease.Store // durable
	Sessions lease.Store // with a TTL
	Bucket   *blob.Bucket
	Source   source.Stream
	PS       func(ctx context.Context, m tidemill.Member) (wire.PS, error)
	Leader   Leader
	Logger   *slog.Logger
	// Judge answers what is about versions; nil: nobody does here.
	Judge Judge
	// Pipes are the jobs without a model; nil: there are none here.
	Pipes Pipes
	// TryGraph computes something with a job's graph in a process of its own, before this one does;
	// schema is the topic's. Without a spec, graph is a model file of another library. Nil: nothing is tried.
	TryGraph func(ctx context.Context, s *tidemill.Spec, schema, graph []byte) error
	// Replayed is told how many rows of a job's dead letters are trained again; nil: nobody is.
	Replayed func(job string, rows int)
}

// Service answers people about jobs, and does with them what they say, where its process leads. Its methods are safe for concurrent use.
type Service struct {
	cfg     Config
	log     *slog.Logger
	uploads *upload.Desk

	submits sync.Mutex // held while a job is made, or deleted
	settles keyed      // by pipe: held while a job with late labels is submitted, and taken before submits
	replays keyed      // by job: held while its dead letters are replayed
}

// New returns a service that begins nothing by itself.
func New(cfg Config) *Service {
	svc := &Service{cfg: cfg, log: cfg.Logger}
	uploads := upload.Config{Bucket: cfg.Bucket, Logger: cfg.Logger, Member: cfg.Member, Named: svc.graphs}
	if cfg.TryGraph != nil {
		uploads.TryModel = func(ctx context.Context, file []byte) error { return cfg.TryGraph(ctx, nil, nil, file) }
	}
	svc.uploads = upload.New(uploads)
	return svc
}

// Leads reports whether the trainer of this process leads: else another one answers.
func (svc *Service) Leads() bool { return svc.cfg.Leader.Leads() }

// Busy reports whether a job runs, or something is left to do of it.
func (svc *Service) Busy(job string) bool { return svc.cfg.Leader.Busy(job) }

// Names lists all jobs, sorted.
func (svc *Service) Names(ctx context.Context) ([]string, error) {
	return jobrecord.Names(ctx, svc.cfg.Records)
}

// Members lists the processes that hold a session, by name.
func (svc *Service) Members(ctx context.Context) ([]wire.Session, error) {
	return jobrecord.Members(ctx, svc.cfg.Sessions)
}

// record reads a job's record for somebody who expects one: if there is none, it reads all records to suggest a name.
func (svc *Service) record(ctx context.Context, job string) (tidemill.Assignment, error) {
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

// happened logs what happened to a job, and stores it.
func (svc *Service) happened(ctx context.Context, job, kind, what string) {
	jobrecord.Log(ctx, svc.log, svc.cfg.Bucket, job, kind, what)
}

// lookAnyway is how often until asks although nothing was heard: another trainer may lead by now, which this one is told nothing of.
const lookAnyway = time.Second

// until returns once done says so, or fails, or ctx ends. done is asked whenever something has changed that this trainer knows of.
func (svc *Service) until(ctx context.Context, done func() (bool, error)) error {
	tick := time.NewTicker(lookAnyway)
	defer tick.Stop()
	for {
		changed := svc.cfg.Leader.Changed() // before looking, so that no change falls in between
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

// keyed are locks by name. Its zero value has none.
type keyed struct {
	mu  sync.Mutex
	all map[string]*sync.Mutex // guarded by mu
}

// lock takes the lock of a name and returns what lets go of it.
func (k *keyed) lock(name string) (unlock func()) {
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
