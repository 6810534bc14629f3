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
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/merged"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// Config of a Trainer.
type Config struct {
	Member   tidemill.Member
	Records  lease.Store // durable
	Sessions lease.Store // with a TTL
	Bucket   *blob.Bucket
	Source   source.Stream
	PS       func(ctx context.Context, m tidemill.Member) (wire.PS, error)
	Logger   *slog.Logger
	Events   Events
	// LeaseTTL returns how long the leader's lease lasts after a renewal; nil: the TTL of Sessions.
	LeaseTTL func() time.Duration
	// Protocols that this process speaks; members that speak none of them own nothing. The zero
	// value takes everybody.
	Protocols tidemill.Protocols
	// KeepPlacement leaves shards where placement puts them, however the load is spread.
	KeepPlacement bool
	// Judge is told of versions; nil: nobody is, and judges find them in the store.
	Judge Judge
	// Deltas takes what changes between versions; nil: only whole versions are served.
	Deltas Deltas
	// Isolator computes for engines that may end their process, when versions note their answers; nil
	// computes all in this one.
	Isolator engine.Isolator
	// Tables shares the tables of thin versions with the other roles of the process; it may be nil.
	Tables *snapshot.Cache
	// Sequenced gets the rows that sequencers read, for a worker in this process; nil: there is none.
	Sequenced *merged.Caches
	// ReplayClasses has a job train its dead letters whose label has become one of label.Classes; nil: they stay dead letters.
	ReplayClasses func(ctx context.Context, job string, label tidemill.LabelSpec) error
	// Record, when given, is called with every event of a job's Core and what followed from
	// it, in order; a recording replays on a new Core to the same effects.
	Record func(job string, cfg core.Config, ev *core.Event, effects []core.Effect)
}

// Judge decides which versions serve; the trainer only makes them.
type Judge interface {
	// Offered tells that versions of a model are in the store. It waits for nothing.
	Offered(model string)
}

// Events are called when something notable happens; nil ones are not. They must not block.
type Events struct {
	Led       func(leads bool)
	Rewound   func(job string, generation uint64)
	Committed func(job string, number int64, cut tidemill.Cut, examples int64, took, stall time.Duration)
	Offered   func(v tidemill.Version)
	State     func(job, state, reason string)
	// DeadLettered: rows put aside were added to the dead-letter topic.
	DeadLettered func(job string, rows int)
	// Behind: how far a job's partitions are behind their logs; nil once it is led elsewhere.
	Behind func(job string, all []wire.Lag)
	// Noticed: the newest rows give cause for so many notices of a kind.
	Noticed func(job, kind string, n int)
}

// Trainer takes part in the election and, while it leads, runs the jobs.
type Trainer struct {
	cfg Config
	log *slog.Logger

	members     *members
	collections *rate.Limiter // of all jobs' keepers

	mu      sync.Mutex
	leading bool
	runs    map[string]*run
	known   map[string]uint64       // revision of each job's record that lead has dealt with
	looked  bool                    // lead has dealt with every record that was there when it began
	states  map[string]string       // of jobs, as their records say, while this trainer leads
	aliens  map[string]string       // jobs that this program does not know, and why
	unclear map[string]bool         // jobs that are over, of which the store has yet to say what is left to do
	links   map[string][]*localLink // by member
	changed chan struct{}           // closed and replaced when any of these but members changes

	lease  *lease.Session          // by which this trainer leads
	coming map[string]tidemill.Cut // models of which versions may still come (wire.Leader)
}

// New returns a trainer that does not lead yet.
func New(cfg Config) *Trainer {
	return &Trainer{
		cfg: cfg, log: cfg.Logger, members: &members{log: cfg.Logger, speaks: cfg.Protocols, all: map[string]wire.Session{}},
		collections: newCollectionLimiter(),
		runs:        map[string]*run{}, known: map[string]uint64{}, unclear: map[string]bool{}, aliens: map[string]string{}, states: map[string]string{},
		links: map[string][]*localLink{}, changed: make(chan struct{}), coming: map[string]tidemill.Cut{},
	}
}

// offered tells the judge that there are versions of a model to judge.
func (t *Trainer) offered(model string) {
	if t.cfg.Judge != nil { // else somebody will look into the store
		t.cfg.Judge.Offered(model)
	}
}

// offers tells judges, in the value of the leader's lease, whether versions of a model may still come, and that none of them
// lies before cut.
func (t *Trainer) offers(model string, cut tidemill.Cut, more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if delete(t.coming, model); more {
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
		t.log.Warn("judges cannot be told how far jobs are", "err", err)
	}
}

// Run takes part in the election until ctx ends. When it returns this trainer neither leads
// nor writes any more.
func (t *Trainer) Run(ctx context.Context) error {
	me, err := json.Marshal(t.cfg.Member)
	if err != nil {
		return err
	}
	failures := 0 // to lead, one after the other
	for ctx.Err() == nil {
		s, err := lease.NewSession(t.cfg.Sessions, wire.LeaderKey, me, lease.SessionConfig{TTL: t.cfg.LeaseTTL, Logger: t.log})
		if err != nil {
			return err
		}
		var since time.Time
		err = s.Hold(ctx, 0, func(ctx context.Context) error {
			since = time.Now()
			t.lead(ctx, s)
			if ctx.Err() == nil {
				return errCannotLead
			}
			return nil
		})
		t.dropLease(ctx)
		switch {
		case errors.Is(err, errCannotLead): // somebody else may be able to
			if failures++; time.Since(since) > time.Minute {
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

// dropLease deletes this trainer's leader lease if its release has failed. A long lease would otherwise leave the cluster without a leader.
func (t *Trainer) dropLease(ctx context.Context) {
	if ctx.Err() != nil {
		return // the node deletes it before its next session
	}
	_ = retry.Read(ctx, t.log, "release the leader's lease", func() error {
		e, err := t.cfg.Sessions.Get(ctx, wire.LeaderKey)
		var holder tidemill.Member
		if err != nil || json.Unmarshal(e.Value, &holder) != nil || holder.ID != t.cfg.Member.ID {
			return err
		}
		return t.cfg.Sessions.Delete(ctx, e.Key, e.Revision)
	})
}

// errCannotLead: this trainer holds the lease, and cannot follow the records or is cut off from nodes that the jobs need.
var errCannotLead = errors.New("this trainer cannot lead")

// tellMembers has every run look at who is there. It waits for none of them.
func (t *Trainer) tellMembers() {
	for _, r := range t.snapshotRuns() {
		wake(r.news)
	}
}

// wake signals whoever waits for c, which has room for one.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (t *Trainer) snapshotRuns() []*run {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.runs))
}

func (t *Trainer) setLeading(leads bool) {
	t.mu.Lock()
	t.leading, t.looked = leads, false
	clear(t.unclear)
	clear(t.aliens)
	clear(t.states)
	t.signal()
	t.mu.Unlock()
	if f := t.cfg.Events.Led; f != nil {
		f(leads)
	}
}

// signal wakes whoever waits for a change. mu is held.
func (t *Trainer) signal() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// run returns the run of a job while this trainer leads.
func (t *Trainer) run(job string) (*run, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.leading {
		return nil, fmt.Errorf("trainer: another one leads: %w", tidemill.ErrNotReady)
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
	return t.members.servers()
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
