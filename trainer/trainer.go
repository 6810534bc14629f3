package trainer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"gocloud.dev/blob"
	"golang.org/x/time/rate"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/core"
)

// Config configures a Trainer.
type Config struct {
	Member   tidemill.Member
	Records  lease.Store // durable store of the jobs' records
	Sessions lease.Store // store of leases, which expire after a TTL
	Bucket   *blob.Bucket
	Source   source.Stream
	PS       func(ctx context.Context, m tidemill.Member) (wire.PS, error)
	Logger   *slog.Logger
	Events   Events
	// LeaseTTL returns how long the leader's lease lasts after a renewal. If it is nil, the TTL of Sessions applies.
	LeaseTTL func() time.Duration
	// Protocols is the range of protocol versions that this process supports. Members of another release get no
	// work. The zero value accepts all members.
	Protocols tidemill.Protocols
	// Upgraded is closed once all nodes run this release. Until then the trainer runs no job, and WaitsForUpgrade may give the reason.
	// Both are nil if there is nothing to wait for.
	Upgraded        <-chan struct{}
	WaitsForUpgrade func() error
	// Convert converts a job that an earlier release has trained up to the given snapshot, and writes its record.
	Convert func(ctx context.Context, job string, snapshot int64) error
	// KeepPlacement disables load balancing: shards stay where placement puts them.
	KeepPlacement bool
	// Judge is notified of new versions. If it is nil, judges find the versions by scanning the store.
	Judge Judge
	// Deltas receives the changes between versions. If it is nil, only whole versions are served.
	Deltas Deltas
	// Isolator runs engines that may crash in a child process, when the probe rows of a version are predicted. If it is
	// nil, all engines run in this process.
	Isolator engine.Isolator
	// Tables caches the table files that successive versions of a large model share, so that the other roles of the
	// process can use the same copy. It may be nil.
	Tables *snapshot.Cache
	// Sequenced caches the rows that sequencers read, for a worker in this process and for the grants to others. It may
	// be nil.
	Sequenced *merged.Caches
	// ReplayClasses makes a job train its dead letters whose label is now in label.Classes. If it is nil, these rows
	// stay dead letters.
	ReplayClasses func(ctx context.Context, job string, label tidemill.LabelSpec) error
	// Record, if set, is called with every event of a job's Core and its effects, in order. Replaying the events on a
	// new Core gives the same effects.
	Record func(job string, cfg core.Config, ev *core.Event, effects []core.Effect)
}

// Judge decides which versions serve; the trainer only makes them.
type Judge interface {
	// Offered notifies the judge that a model has new versions in the store. It does not block.
	Offered(model string)
}

// Events holds callbacks for notable events. Any of them may be nil. They must not block.
type Events struct {
	Led       func(leads bool)
	Rewound   func(job string, generation uint64)
	Committed func(job string, number int64, cut tidemill.Cut, examples int64, took, stall time.Duration)
	Offered   func(v tidemill.Version)
	State     func(job, state, reason string)
	// DeadLettered is called after bad rows were appended to the dead-letter topic.
	DeadLettered func(job string, rows int)
	// Behind reports the lag of each of a job's partitions. all is nil once another trainer leads the job.
	Behind func(job string, all []jobs.Lag)
	// Noticed reports the current number of a job's notices of one kind.
	Noticed func(job, kind string, n int)
}

// Trainer takes part in the election and, while it leads, runs the jobs.
type Trainer struct {
	cfg Config
	log *slog.Logger

	members     *members
	collections *rate.Limiter // limits the rate of garbage collections over all jobs

	mu              sync.Mutex
	leading         bool
	runs            map[string]*jobRunner
	known           map[string]uint64             // the newest revision of each job's record that lead has processed
	jobsLoaded      bool                          // lead has processed all job records that existed when it began
	states          map[string]string             // each job's state according to its record, while this trainer leads
	unsupported     map[string]string             // jobs that this release does not support, with the reason
	leftoverUnknown map[string]bool               // ended jobs whose remaining work could not be read from the store yet
	links           map[string][]*localWorkerLink // workers' links, by member ID
	changed         chan struct{}                 // closed and replaced whenever leadership or the state of a job changes

	converting         map[string]bool        // jobs whose run has ended for their conversion, until the next run begins
	conversionFailures map[string]stepFailure // jobs whose last conversion has failed

	lease  *lease.Session          // the leader's lease, while this trainer holds it
	coming map[string]tidemill.Cut // models that may still get versions, each with a lower bound on their cuts (wire.Leader)
}

// New returns a trainer that does not lead yet.
func New(cfg Config) *Trainer {
	return &Trainer{
		cfg: cfg, log: cfg.Logger, members: &members{speaks: cfg.Protocols, all: map[string]wire.Session{}},
		collections: newGCRateLimiter(),
		runs:        map[string]*jobRunner{}, known: map[string]uint64{}, leftoverUnknown: map[string]bool{}, unsupported: map[string]string{}, states: map[string]string{},
		links: map[string][]*localWorkerLink{}, changed: make(chan struct{}), coming: map[string]tidemill.Cut{},
		converting: map[string]bool{}, conversionFailures: map[string]stepFailure{},
	}
}

// notifyJudge notifies the judge that a model has versions to evaluate.
func (t *Trainer) notifyJudge(model string) {
	if t.cfg.Judge != nil { // without a local judge, another one finds the versions by scanning the store
		t.cfg.Judge.Offered(model)
	}
}

// announcePendingVersionCuts records, in the leader's lease, whether a model may still get versions, and a lower bound on the cuts of those
// versions. Judges read both from the lease.
func (t *Trainer) announcePendingVersionCuts(model string, cut tidemill.Cut, more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.coming, model)
	if more {
		t.coming[model] = cut
	}
	if t.lease == nil {
		return
	}
	value, err := json.Marshal(wire.Leader{Member: t.cfg.Member, Offers: t.coming})
	if err == nil {
		err = t.lease.SetValue(value)
	}
	if err != nil {
		t.log.Warn("cannot publish the jobs' progress in the leader's lease", "err", err)
	}
}

// Run takes part in the leader election until ctx ends. When it returns, this trainer no longer leads or writes.
func (t *Trainer) Run(ctx context.Context) error {
	me, err := json.Marshal(t.cfg.Member)
	if err != nil {
		return err
	}
	failures := 0 // number of consecutive terms in which this trainer could not lead
	for ctx.Err() == nil {
		s, err := lease.NewSession(t.cfg.Sessions, wire.LeaderKey, me, lease.SessionConfig{TTL: t.cfg.LeaseTTL, Logger: t.log})
		if err != nil {
			return err
		}
		var since time.Time
		err = s.RunWhileHeld(ctx, 0, func(ctx context.Context) error {
			since = time.Now()
			t.lead(ctx, s)
			if ctx.Err() == nil {
				return errCannotLead
			}
			return nil
		})
		t.deleteLeaderLease(ctx)
		switch {
		case errors.Is(err, errCannotLead): // back off, so that another trainer can take the lease
			failures++
			if time.Since(since) > time.Minute {
				failures = 1
			}
			retry.Sleep(ctx, min(100*time.Millisecond<<min(failures, 10), 30*time.Second))
		case err != nil:
			t.log.Warn("cannot take part in the election", "err", err)
			retry.Sleep(ctx, time.Second)
		}
	}
	return nil
}

// deleteLeaderLease deletes this trainer's leader lease if its release has failed. A long lease would otherwise leave the cluster without a leader.
func (t *Trainer) deleteLeaderLease(ctx context.Context) {
	if ctx.Err() != nil {
		return // the node deletes the lease before its next session
	}
	_ = retry.DoRead(ctx, t.log, "release the leader's lease", func() error {
		e, err := t.cfg.Sessions.Get(ctx, wire.LeaderKey)
		var holder tidemill.Member
		if err != nil || json.Unmarshal(e.Value, &holder) != nil || holder.ID != t.cfg.Member.ID {
			return err
		}
		return t.cfg.Sessions.Delete(ctx, e.Key, e.Revision)
	})
}

// errCannotLead means that this trainer holds the leader's lease, but cannot watch the records or is cut off from nodes
// that the jobs need.
var errCannotLead = errors.New("this trainer cannot lead")

// notifyMembersChanged makes every run re-read the member list. It does not block.
func (t *Trainer) notifyMembersChanged() {
	for _, r := range t.listJobRunners() {
		trySignal(r.membersChanged)
	}
}

// trySignal sends a signal on c without blocking. c must have capacity 1.
func trySignal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (t *Trainer) listJobRunners() []*jobRunner {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.runs))
}

func (t *Trainer) setLeading(leads bool) {
	t.mu.Lock()
	t.leading, t.jobsLoaded = leads, false
	clear(t.leftoverUnknown)
	clear(t.unsupported)
	clear(t.converting)
	clear(t.states)
	t.wakeWaiters()
	t.mu.Unlock()
	if f := t.cfg.Events.Led; f != nil {
		f(leads)
	}
}

// wakeWaiters wakes the goroutines that wait on t.changed. The caller holds mu.
func (t *Trainer) wakeWaiters() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// runnerOfJob returns the run of a job while this trainer leads.
func (t *Trainer) runnerOfJob(job string) (*jobRunner, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.leading {
		return nil, fmt.Errorf("trainer: this trainer is not the leader: %w", tidemill.ErrNotReady)
	}
	r := t.runs[job]
	if r == nil {
		return nil, fmt.Errorf("trainer: job %q is not running: %w", job, tidemill.ErrNotFound)
	}
	return r, nil
}

// Servers returns the addresses of all parameter servers by member id while this trainer leads, and nil while it does not.
func (t *Trainer) Servers() map[string]string {
	if !t.Leads() {
		return nil
	}
	return t.members.psAddresses()
}

// States returns the state of each job while this trainer leads, and nil while it does not.
func (t *Trainer) States() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.leading {
		return nil
	}
	return maps.Clone(t.states)
}
