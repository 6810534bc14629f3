package serving

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/prometheus/client_golang/prometheus"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/net/httpbody"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/cores"
	"github.com/tidemill/tidemill/internal/system/ram"
)

// Config specifies the models that a Server serves, and its limits.
type Config struct {
	// Liveness answers liveness probes. It returns an error if the process should be restarted. It may be nil.
	Liveness func() error
	// SourceConnected reports whether Source can be reached. It is called for each request that depends on a topic. It may be nil.
	SourceConnected func() bool
	// TopicLacksRows returns an error if rows that should be in a topic of Source do not reach it. It is called like SourceConnected.
	// It may be nil.
	TopicLacksRows func(topic string) error
	// Store holds the models. Required.
	Store *blob.Bucket
	// Source provides the topics, for windowed aggregates and for the background of contributions. If it is nil,
	// aggregates stay as of the job's newest snapshot, and the background is a version's probe rows.
	Source source.Stream
	// Lookups provides the tables in which joined columns are looked up. If it is nil, they are read from Source and Store.
	Lookups *tables.Cache
	// WithPipes returns a spec with Stream.Pipes filled in from the cluster's pipes, or the spec itself if none applies.
	// schema is that of the job's topic. If WithPipes is nil, only the pipes that a spec lists are followed.
	WithPipes func(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema) *tidemill.Spec
	// JobSpec returns the spec of a model's job, so that earlier versions follow that job to another topic. It may be nil.
	JobSpec func(ctx context.Context, model string) (*tidemill.Spec, error)
	// Deltas calls f with each live update of a model, until ctx ends or f fails. It returns tidemill.ErrNotFound if no
	// job trains the model. If Deltas is nil, only stored versions serve.
	Deltas func(ctx context.Context, model string, f func(*delta.Delta) error) error
	// Models lists the models to serve. If it is empty, the server serves every model in the store, including those
	// added later.
	Models []string
	// Poll is the interval at which the store is checked for new champions; Hint triggers an earlier check. 0 means one
	// second.
	Poll time.Duration
	// Idle is a longer polling interval, for servers that get a Hint for each new champion. 0 means Poll.
	Idle time.Duration
	// MaxConcurrent is the maximum number of requests that are waiting or computing. One request per processor computes
	// at a time. Further requests are refused as unavailable. 0 means 64 per processor.
	MaxConcurrent int
	// MaxBody is the largest HTTP body in bytes, after decompression; 0 means 64 MiB. The gRPC
	// server has a limit of its own.
	MaxBody int64
	// MaxBodies is the maximum total size in bytes of the request bodies in memory. Requests beyond it are refused as
	// unavailable. 0 means eight times MaxBody.
	MaxBodies int64
	// QueueTimeout is the longest time that an HTTP request without a deadline waits in the queue. 0 means one second,
	// and a negative value means no limit.
	QueueTimeout time.Duration
	// Isolator runs engines that could crash the process. If it is nil, all engines run in this process.
	Isolator engine.Isolator
	// Tables caches the table files that successive versions of a large model share, so that the other roles of the
	// process can use the same copy. If it is nil, these tables are shared only within the server.
	Tables *snapshot.Cache
	// Version is the version of the build, for server metadata.
	Version string
	// May returns an error unless the caller identified by ctx is authorized for the verb v on a model. The empty model
	// name means the server itself. If May is nil, everything is allowed.
	May func(ctx context.Context, v Verb, model string) error
	// MayRead returns an error unless the caller identified by ctx may see the values of a topic's rows. If it is nil, everyone may.
	MayRead func(ctx context.Context, topic string) error
	// MaxStaleness is the greatest age of a version's training data. Answers of an older version are marked as stale,
	// or refused as unavailable if RefuseStale is set. 0 means no limit.
	MaxStaleness time.Duration
	RefuseStale  bool
	// Sample is the share of answered requests that OnSampled gets, 0 to 1.
	Sample float64
	// NoReflection leaves gRPC reflection unregistered.
	NoReflection bool
	// Logger receives the server's log; nil discards it.
	Logger *slog.Logger
	// Metrics registers the server's metrics; nil keeps them unregistered.
	Metrics prometheus.Registerer
	// Now is the clock for OnLive and for latencies; nil means time.Now.
	Now func() time.Time
	// free returns the amount of free memory, if it is known. If free is nil, the operating system is queried.
	free func() (bytes int64, known bool)
	Events
}

// Events holds optional callbacks. Unless stated otherwise, the goroutine that follows the model calls them, so they
// should return quickly.
type Events struct {
	// OnLive is called when a version starts to answer the requests that name no version.
	OnLive func(model string, version int64, cut tidemill.Cut, at time.Time)
	// OnLearned is called when a live update has advanced the serving version to cut. It may be called many times a
	// second.
	OnLearned func(model string, version int64, cut tidemill.Cut, at time.Time)
	// OnSampled receives the fraction Config.Sample of all answers. The request's goroutine calls it, so it must not
	// block.
	OnSampled func(Sampled)
	// OnRefused is called when a request is refused because of overload. took is the time since its headers arrived.
	// The request's goroutine calls it.
	OnRefused func(took time.Duration)
	// OnRetired is called when a version has been unloaded, after its last request.
	OnRetired func(model string, version int64)
}

// Server serves models. Its methods are safe for concurrent use.
type Server struct {
	cfg     Config
	log     *slog.Logger
	metrics *metrics
	health  *health.Server
	slots   chan struct{}
	queue   *computeQueue
	// readings is the queue of large bodies that wait to be decoded; see Reading.
	readings *computeQueue
	retries  *retryPacer
	loading  chan struct{} // semaphore with one token for each version that is being loaded
	bodies   *rpc.Bodies
	running  atomic.Bool
	leaving  atomic.Bool
	// standalone is set by NewStandalone: the server has one version, and follows neither store nor topic.
	standalone bool

	// mu guards the fields models, scanned and ready. Models are never removed. Server.ready never returns to false; a
	// shutdown sets Server.leaving instead.
	mu      sync.RWMutex
	models  map[string]*servedModel
	scanned bool
	ready   bool
	// rescan requests a new listing of the store's models.
	rescan chan struct{}
	// counted wakes ReportRequests; capacity 1.
	counted chan struct{}
}

// New returns a Server, which does nothing until Run is called. It returns ErrInvalid for an invalid configuration.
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
		cfg.MaxConcurrent = 64 * cores.Count()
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
	if cfg.Lookups == nil && cfg.Source != nil {
		cfg.Lookups = &tables.Cache{Stream: cfg.Source, CheckpointStore: cfg.Store, Logger: cfg.Logger}
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.free == nil {
		cfg.free = ram.AvailableBytes
	}
	s := &Server{
		cfg: cfg, log: cfg.Logger, health: health.NewServer(), slots: make(chan struct{}, cfg.MaxConcurrent),
		models: map[string]*servedModel{}, rescan: make(chan struct{}, 1), counted: make(chan struct{}, 1), loading: make(chan struct{}, cores.Count()), bodies: rpc.NewRequestMemoryLimiter(cfg.MaxBodies),
	}
	s.queue, s.readings, s.retries = newComputeQueue(cores.Count(), cfg.Now), newComputeQueue(cores.Count(), cfg.Now), newRetryPacer(cores.Count())
	var err error
	if s.metrics, err = newMetrics(cfg.Metrics, newMissingRowsCollector(s)); err != nil {
		return nil, err
	}
	s.setHealth(healthpb.HealthCheckResponse_NOT_SERVING)
	for _, name := range cfg.Models {
		s.registerModel(name) // requests may arrive before Run is called
	}
	return s, nil
}

// Run follows the models until ctx ends, and then calls Leave and returns nil. The loaded versions keep answering
// requests until the listeners close. Run may be called only once.
func (s *Server) Run(ctx context.Context) error {
	if !s.running.CompareAndSwap(false, true) {
		return errors.New("serving: Run was called twice")
	}
	defer s.Leave()
	defer cores.AddThreadForNetworkPoll()()
	if s.standalone {
		<-ctx.Done()
		return nil
	}
	g, ctx := errgroup.WithContext(ctx)
	follow := func(m *servedModel) { g.Go(func() error { s.followChampions(ctx, m); return nil }) }
	for _, m := range s.models { // no lock is needed, because only discover adds models after New
		follow(m)
	}
	g.Go(func() error {
		s.discoverModels(ctx, func(name string) {
			if m, added := s.registerModel(name); added {
				follow(m)
			}
		})
		return nil
	})
	return g.Wait()
}

// Bodies returns the memory budget for requests, which the gRPC listener shares.
func (s *Server) Bodies() *rpc.Bodies { return s.bodies }

// Live returns the number of the version that answers requests that name no version, or 0 if there is none.
func (s *Server) Live(model string) int64 {
	if m := s.model(model); m != nil {
		if v := m.champion.Load(); v != nil {
			return v.number
		}
	}
	return 0
}

// Leave permanently marks the server as not ready in every protocol, so that load balancers stop sending it requests.
// Requests that still arrive are answered; HTTP responses ask the client to close the connection.
func (s *Server) Leave() {
	s.leaving.Store(true)
	s.health.Shutdown()
}

// Leaving reports whether Leave was called. The server then still answers, but should get no new connections.
func (s *Server) Leaving() bool { return s.leaving.Load() }

// Alive reports whether the process works; see Config.Liveness.
func (s *Server) Alive() bool { return s.cfg.Liveness == nil || s.cfg.Liveness() == nil }

// Ready reports whether the server has loaded its models. Models that cannot be loaded are left out, as long as another
// model has a version. Once true it stays so until Leave.
func (s *Server) Ready() bool {
	if s.leaving.Load() {
		return false
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.ready
}

// isModelListKnown reports whether the set of models is known. Before the first listing of the store, an unknown model may
// still exist.
func (s *Server) isModelListKnown() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scanned || len(s.cfg.Models) > 0
}

// Hint tells the server that a model may have a new champion, so that it need not wait for the next poll.
func (s *Server) Hint(model string) {
	if m := s.model(model); m != nil {
		trySignal(m.hint)
		return
	}
	trySignal(s.rescan)
}

func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (s *Server) model(name string) *servedModel {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.models[name]
}

// registerModel registers a model, unless it is already registered.
func (s *Server) registerModel(name string) (m *servedModel, added bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.models[name]; m != nil {
		return m, false
	}
	m = &servedModel{
		name: name, hint: make(chan struct{}, 1), started: make(chan struct{}), deltas: make(chan incomingDelta),
		loads: make(chan holdVersionRequest), stopped: make(chan struct{}), held: map[int64]*temporarilyHeldVersion{},
	}
	s.models[name] = m
	s.health.SetServingStatus("model/"+name, healthpb.HealthCheckResponse_NOT_SERVING)
	return m, true
}
