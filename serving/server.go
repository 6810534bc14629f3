package serving

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/delta"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/httpbody"
	"github.com/tidemill/tidemill/internal/ram"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
)

// Config says what a Server serves and within which limits.
type Config struct {
	// Store holds the models. Required.
	Store *blob.Bucket
	// Source holds the topics, for windowed aggregates and for the background of contributions. If it is nil, windows know no more than the
	// job's newest snapshot, and the background is a version's probe rows.
	Source source.Stream
	// Deltas calls f with what changes of a model between its numbered versions, until ctx ends or f fails; nil: only those serve.
	// tidemill.ErrNotFound: no job trains the model.
	Deltas func(ctx context.Context, model string, f func(*delta.Delta) error) error
	// Models are the models to serve. Empty: every model of the store, also those that come
	// later.
	Models []string
	// Poll is how often the store is asked for new champions; Hint makes it sooner. 0 means
	// one second.
	Poll time.Duration
	// Idle is how long a model is not looked at where Hint tells of each new champion; 0: Poll.
	Idle time.Duration
	// MaxConcurrent is how many requests are here at a time, of which as many compute as there are
	// processors; more are refused as unavailable. 0 means 64 per CPU.
	MaxConcurrent int
	// MaxBody is the largest HTTP body in bytes, after decompression; 0 means 64 MiB. The gRPC
	// server has a limit of its own.
	MaxBody int64
	// MaxBodies is how many bytes of HTTP bodies are in memory at a time; requests beyond are refused as
	// unavailable. 0 means eight of MaxBody.
	MaxBodies int64
	// QueueTimeout is how long a request over HTTP, which has no deadlines, waits at most for its turn; 0 means a second, below 0 for ever.
	QueueTimeout time.Duration
	// Isolator computes for engines that may end their process; nil computes all in this one.
	Isolator engine.Isolator
	// Tables shares the tables of thin versions with the other roles of the process; nil shares them only within the server.
	Tables *snapshot.Cache
	// Version is the build's, for server metadata.
	Version string
	// May decides whether the sender of a request, whom ctx tells of, may do something with a model; "" is the server itself. nil:
	// everybody may do everything.
	May func(ctx context.Context, v Verb, model string) error
	// MaxStaleness is how old what a version knows may be: older answers are marked as stale, or refused as unavailable with
	// RefuseStale. 0: no matter.
	MaxStaleness time.Duration
	RefuseStale  bool
	// Sample is the share of answered requests that OnSampled gets, 0 to 1.
	Sample float64
	// NoReflection leaves gRPC reflection unregistered.
	NoReflection bool
	// Logger; nil discards.
	Logger *slog.Logger
	// Metrics registers the server's metrics; nil keeps them unregistered.
	Metrics prometheus.Registerer
	// Now is the clock of OnLive and of latencies; nil means time.Now.
	Now func() time.Time
	// free says how much memory there is, if that is known; nil means the system's.
	free func() (bytes int64, known bool)
	Events
}

// Events are called by the goroutine that follows the model; they should return soon.
type Events struct {
	// OnLive: from now on requests without a version are answered by this one.
	OnLive func(model string, version int64, cut tidemill.Cut, at time.Time)
	// OnLearned: and from now on by it together with what was learned since, up to cut. It may be called many times a second.
	OnLearned func(model string, version int64, cut tidemill.Cut, at time.Time)
	// OnSampled gets a share of the answers, Config.Sample, from the goroutine that answers: it must not wait.
	OnSampled func(Sampled)
	// OnRefused: a request was refused for want of time or room, so long after its headers. It is called by the goroutine that refuses.
	OnRefused func(took time.Duration)
	// OnRetired: the version left memory, after its last reader.
	OnRetired func(model string, version int64)
}

// Server serves models. Its methods are safe for concurrent use.
type Server struct {
	cfg     Config
	log     *slog.Logger
	metrics *metrics
	health  *health.Server
	slots   chan struct{}
	queue   *queue
	// readings are of large bodies that are decoded; see Reading.
	readings *queue
	returns  *returns
	loading  chan struct{} // has something in it for each version that is being loaded
	bodies   *rpc.Bodies
	running  atomic.Bool
	leaving  atomic.Bool
	// standalone is set by NewStandalone: the server has one version, and follows neither store nor topic.
	standalone bool

	// mu guards models, which only grows, and ready, which never falls; see also leaving.
	mu      sync.RWMutex
	models  map[string]*served
	scanned bool
	ready   bool
	// rescan asks for another look at which models the store has.
	rescan chan struct{}
}

// New returns a Server that Run brings to life, or ErrInvalid.
func New(cfg Config) (*Server, error) {
	if cfg.Tables == nil {
		cfg.Tables = new(snapshot.Cache)
	}
	if cfg.Store == nil {
		return nil, tidemill.Invalid("serving without a store", "give one")
	}
	for _, m := range cfg.Models {
		if err := snapshot.CheckName("model", m); err != nil {
			return nil, err
		}
	}
	if cfg.Poll <= 0 {
		cfg.Poll = time.Second
	}
	if cfg.MaxConcurrent <= 0 {
		cfg.MaxConcurrent = 64 * processors()
	}
	if cfg.MaxBody <= 0 {
		cfg.MaxBody = httpbody.DefaultMax
	}
	if cfg.MaxBodies <= 0 {
		cfg.MaxBodies = 8 * cfg.MaxBody
	}
	cfg.QueueTimeout = cmp.Or(cfg.QueueTimeout, time.Second)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.free == nil {
		cfg.free = ram.Free
	}
	s := &Server{
		cfg: cfg, log: cfg.Logger, health: health.NewServer(), slots: make(chan struct{}, cfg.MaxConcurrent),
		models: map[string]*served{}, rescan: make(chan struct{}, 1), loading: make(chan struct{}, processors()), bodies: rpc.NewBodies(cfg.MaxBodies),
	}
	s.queue, s.readings, s.returns = newQueue(processors(), cfg.Now), newQueue(processors(), cfg.Now), newReturns(processors())
	var err error
	if s.metrics, err = newMetrics(cfg.Metrics); err != nil {
		return nil, err
	}
	s.setHealth(healthpb.HealthCheckResponse_NOT_SERVING)
	for _, name := range cfg.Models {
		s.add(name) // requests may come before Run
	}
	return s, nil
}

// Run follows the models until ctx ends; then it does what Leave does and returns nil.
// Requests are still answered after that, with the versions that are loaded, until the
// listeners close. Run may be called once.
func (s *Server) Run(ctx context.Context) error {
	if !s.running.CompareAndSwap(false, true) {
		return errors.New("serving: Run was called twice")
	}
	defer s.Leave()
	defer listen()()
	if s.standalone {
		<-ctx.Done()
		return nil
	}
	g, ctx := errgroup.WithContext(ctx)
	follow := func(m *served) { g.Go(func() error { s.follow(ctx, m); return nil }) }
	for _, m := range s.models { // those of New: nobody adds others before discover
		follow(m)
	}
	g.Go(func() error {
		s.discover(ctx, func(name string) {
			if m, added := s.add(name); added {
				follow(m)
			}
		})
		return nil
	})
	return g.Wait()
}

// Bodies is the account of what requests take in memory, for whoever listens for gRPC.
func (s *Server) Bodies() *rpc.Bodies { return s.bodies }

// Live returns the version that answers requests without one, 0 if none does.
func (s *Server) Live(model string) int64 {
	if m := s.model(model); m != nil {
		if v := m.champion.Load(); v != nil {
			return v.number
		}
	}
	return 0
}

// Leave makes the server not ready for good, over every protocol, so that whoever spreads
// requests sends it none. Those that come are answered all the same, over HTTP with the hint to
// close the connection.
func (s *Server) Leave() {
	s.leaving.Store(true)
	s.health.Shutdown()
}

// Leaving reports whether the server has been told to leave: it still answers, and wants no new connections.
func (s *Server) Leaving() bool { return s.leaving.Load() }

// Ready reports whether every configured model has a version. Once true it stays so until Leave.
func (s *Server) Ready() bool {
	if s.leaving.Load() {
		return false
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.ready
}

// looked reports whether the store has been looked through for models: before, one that is not known may be there.
func (s *Server) looked() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scanned || len(s.cfg.Models) > 0
}

// Hint says that a model may have a new champion, so that it need not wait for the next poll.
func (s *Server) Hint(model string) {
	if m := s.model(model); m != nil {
		poke(m.hint)
		return
	}
	poke(s.rescan)
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (s *Server) model(name string) *served {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.models[name]
}

// add makes a model known.
func (s *Server) add(name string) (m *served, added bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.models[name]; m != nil {
		return m, false
	}
	m = &served{
		name: name, hint: make(chan struct{}, 1), started: make(chan struct{}), deltas: make(chan arrival),
		loads: make(chan loadRequest), stopped: make(chan struct{}), held: map[int64]*heldVersion{},
	}
	s.models[name] = m
	s.health.SetServingStatus("model/"+name, healthpb.HealthCheckResponse_NOT_SERVING)
	return m, true
}

// settle recomputes readiness after something became known or live. With Models given each of
// them needs a version; otherwise each model that had a champion when the store was first
// looked through does.
func (s *Server) settle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ready || !s.scanned {
		return
	}
	for _, m := range s.models {
		if m.champion.Load() != nil {
			continue
		}
		if len(s.cfg.Models) > 0 || !m.looked.Load() || m.awaited.Load() {
			return
		}
	}
	s.ready = true
	s.setHealth(healthpb.HealthCheckResponse_SERVING)
}
