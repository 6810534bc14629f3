package roles

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/ps"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer"
	"github.com/tidemill/tidemill/trainer/control"
	"github.com/tidemill/tidemill/trainer/judge"
	"github.com/tidemill/tidemill/worker"
)

// cluster is a set of simulated processes that share in-memory services.
type cluster struct {
	t        *testing.T
	schedule string // description of the running schedule, for failure messages
	records  *lease.Mem
	sessions *lease.Mem
	stream   *mem.Stream
	store    *store
	bucket   *blob.Bucket // the bucket through which the roles access the simulated store
	log      *slog.Logger
	inject   *injector // injects errors into calls; nil if the test injects none

	mu    sync.Mutex // guards the fields below
	rng   *rand.Rand
	loss  float64
	lives map[string]*life // running incarnations, by member id
	procs []*process
}

// process is a named process with one role. It runs one incarnation (life) after another.
type process struct {
	c        *cluster
	name     string
	role     string // worker, ps, trainer or serving
	dead     atomic.Bool
	records  *storeConn
	sessions *storeConn
	stop     context.CancelFunc
	done     chan struct{}
	serving  atomic.Pointer[serving.Server]
}

// life is one incarnation of a role. It lasts as long as its session lease is held.
type life struct {
	ctx     context.Context // cancelled when the incarnation ends
	member  tidemill.Member
	ps      *ps.Server
	trainer *trainer.Trainer
	jobs    *control.Service
}

func newCluster(t *testing.T, seed uint64) *cluster {
	t.Helper()
	c := &cluster{
		t: t, stream: mem.New(mem.Config{}), log: slog.New(slog.DiscardHandler),
		rng: rand.New(rand.NewPCG(seed, 0x726f6c6573)), lives: map[string]*life{},
	}
	c.store = newStore(c)
	c.bucket = blob.NewBucket(c.store)
	if testing.Verbose() {
		c.log = slog.New(slog.NewTextHandler(t.Output(), nil))
	}
	var err error
	if c.records, err = lease.NewMem(lease.Options{}); err == nil {
		c.sessions, err = lease.NewMem(lease.Options{TTL: 3 * time.Second})
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// stop shuts down all processes gracefully.
func (c *cluster) stop() {
	for _, p := range c.procs {
		p.end()
	}
}

// close closes the shared in-memory services.
func (c *cluster) close() {
	c.records.Close()
	c.sessions.Close()
	c.stream.Close()
	c.bucket.Close()
}

// delay returns a random transit time for a message.
func (c *cluster) delay() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(1+c.rng.IntN(20)) * time.Millisecond
}

func (c *cluster) lost() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.loss > 0 && c.rng.Float64() < c.loss
}

// coinFlip returns true or false with equal probability.
func (c *cluster) coinFlip() bool { return c.oneIn(2) }

func (c *cluster) oneIn(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rng.IntN(n) == 0
}

func (c *cluster) setLoss(p float64) {
	c.mu.Lock()
	c.loss = p
	c.mu.Unlock()
}

// add creates a process without starting it.
func (c *cluster) add(name, role string) *process {
	p := &process{c: c, name: name, role: role}
	c.procs = append(c.procs, p)
	return p
}

// start runs the process in the background until it is stopped or crashes.
func (p *process) start() {
	ctx, stop := context.WithCancel(context.Background())
	p.dead.Store(false)
	p.records, p.sessions = &storeConn{Store: p.c.records, c: p.c, from: p}, &storeConn{Store: p.c.sessions, c: p.c, from: p}
	p.stop, p.done = stop, make(chan struct{})
	go func() {
		defer close(p.done)
		if p.role == "serving" {
			p.serve(ctx)
		}
		for ctx.Err() == nil {
			p.live(ctx)
		}
	}()
}

// end shuts the process down gracefully.
func (p *process) end() {
	if p.stop != nil {
		p.stop()
		<-p.done
		p.stop = nil
	}
}

// crash ends the process immediately. Its remaining calls are dropped, and its leases expire.
func (p *process) crash() {
	p.dead.Store(true)
	p.end()
}

// live runs the role for as long as a session lease is held.
func (p *process) live(ctx context.Context) {
	c := p.c
	c.mu.Lock()
	m := tidemill.Member{ID: fmt.Sprintf("%s-%08x", p.name, c.rng.Uint32()), Addr: p.name}
	c.mu.Unlock()
	value, err := json.Marshal(wire.Session{Member: m, Roles: []string{p.role}, Slots: 1})
	if err != nil {
		panic(err)
	}
	s, err := lease.NewSession(p.sessions, wire.MemberPrefix+m.ID, value, lease.SessionConfig{})
	if err != nil {
		panic(err)
	}
	held, release := context.WithCancel(context.WithoutCancel(ctx))
	over := make(chan struct{})
	go func() {
		defer close(over)
		_ = s.Run(held)
	}()
	select {
	case <-s.Acquired():
		lctx, stop := context.WithCancel(ctx)
		go func() {
			select {
			case <-s.Lost():
			case <-lctx.Done():
			}
			stop()
		}()
		p.run(&life{ctx: lctx, member: m}, s)
		stop()
	case <-ctx.Done():
	case <-over:
	}
	release()
	<-over
}

// serve answers prediction requests until ctx ends. A replica needs no lease.
func (p *process) serve(ctx context.Context) {
	s, err := serving.New(serving.Config{
		Store: p.c.bucket, Models: []string{jobName}, Logger: p.c.log.With("of", p.name),
		Events: serving.Events{OnLive: func(_ string, version int64, _ tidemill.Cut, _ time.Time) { p.c.serves(p.name, version) }},
	})
	if err != nil {
		panic(err)
	}
	p.serving.Store(s)
	_ = s.Run(ctx)
}

// run runs the role for one incarnation, until that ends.
func (p *process) run(l *life, s *lease.Session) {
	c := p.c
	psOf := func(_ context.Context, m tidemill.Member) (wire.PS, error) {
		to := c.life(m.ID)
		if to == nil || to.ps == nil {
			return nil, fmt.Errorf("member %q: %w", m.ID, errUnreachable)
		}
		if p.role == "worker" && !c.oneIn(4) { // the other connections have no streams, as in earlier releases
			return streamingConn{psConn{c, p, to}}, nil
		}
		return psConn{c, p, to}, nil
	}
	var roles sync.WaitGroup
	var in chan tidemill.Assignment
	switch p.role {
	case "ps":
		in = make(chan tidemill.Assignment)
		l.ps = ps.New(ps.Config{Member: l.member.ID, Bucket: blob.NewBucket(psStore{c.store}), Logger: c.log.With("of", l.member.ID), Peer: psOf, Alive: s.IsHeld})
		roles.Go(func() { _ = l.ps.Run(l.ctx, in) })
	case "worker":
		in = make(chan tidemill.Assignment)
		w := worker.New(worker.Config{
			Member: l.member.ID, Slots: 1, Source: c.source(), PS: psOf, Alive: s.IsHeld, Logger: c.log.With("of", l.member.ID),
			Trainer: func(_ context.Context, m tidemill.Member) (wire.Coordinator, error) {
				to := c.life(m.ID)
				if to == nil || to.trainer == nil {
					return nil, fmt.Errorf("member %q: %w", m.ID, errUnreachable)
				}
				return trainerConn{c, p, to}, nil
			},
		})
		roles.Go(func() { _ = w.Run(l.ctx, in) })
	case "trainer":
		// As in a real node, every trainer also runs a judge.
		j := judge.New(judge.Config{
			Member: l.member, Records: p.records, Sessions: p.sessions, Bucket: c.bucket, Source: c.stream, Logger: c.log.With("of", l.member.ID),
			// these tests issue no manual promotions or rollbacks
			Peer: func(context.Context, tidemill.Member) (judge.Hand, error) { return nil, errUnreachable },
		})
		l.trainer = trainer.New(trainer.Config{
			Judge:  j,
			Member: l.member, Records: p.records, Sessions: p.sessions, Bucket: c.bucket, Source: c.source(), PS: psOf, Logger: c.log.With("of", l.member.ID),
		})
		l.jobs = control.New(control.Config{
			Member: l.member.ID, Records: p.records, Sessions: p.sessions, Bucket: c.bucket, Source: c.stream, PS: psOf, Leader: l.trainer, Logger: c.log.With("of", l.member.ID),
		})
		roles.Go(func() { _ = l.trainer.Run(l.ctx) })
		roles.Go(func() { _ = j.Run(l.ctx) })
	}
	c.mu.Lock()
	c.lives[l.member.ID] = l
	c.mu.Unlock()
	if in != nil {
		p.feed(l.ctx, in)
	}
	<-l.ctx.Done()
	roles.Wait()
}

// feed watches the job records and sends them to in, until ctx ends.
func (p *process) feed(ctx context.Context, in chan<- tidemill.Assignment) {
	entries, err := p.records.Watch(ctx, wire.JobPrefix)
	if err != nil {
		return
	}
	for e := range entries {
		var a tidemill.Assignment
		if e.Key == "" || e.Deleted || json.Unmarshal(e.Value, &a) != nil {
			continue
		}
		select {
		case in <- a:
		case <-ctx.Done():
		}
	}
}

func (c *cluster) life(member string) *life {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lives[member]
}

// leader returns the job service of a trainer that considers itself the leader, or nil if there is none.
func (c *cluster) leader() *control.Service {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.lives {
		if l.trainer != nil && l.ctx.Err() == nil && l.trainer.Leads() {
			return l.jobs
		}
	}
	return nil
}
