package serving

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/tidemill/tidemill"
)

// Call is a prediction request, independent of the protocol. It has one tensor for each column of the stream. The server changes none of
// its fields, but may decode the inputs in place.
type Call struct {
	Protocol string // name of the protocol in metrics
	Model    string
	Version  string // requested version: "", "champion", "previous", a label or a number, optionally prefixed with "hold:"
	Client   string // identifies the client's connection; not needed for gRPC
	ID       string // request ID given by the client; if it is empty, the gRPC metadata RequestIDHeader takes its place
	FirstRow int64  // number of rows that the client has sent in earlier requests under the same ID
	Inputs   []Input
	Made     []string // extra outputs to return: a name from Description.Made or Description.Further, ContributionsName, "stale", or a quantile such as "quantile_0.9"
	// AllOutputs is true if the request does not list its outputs. It then also gets those of Description.Further.
	AllOutputs bool
	// OnlyMade is true if the request does not want the prediction. It may then omit the inputs that a graph's outputs in Made ignore.
	OnlyMade bool
	// Others names columns that the client has, and would send if the version read them.
	Others []string
}

// Answer holds Rows × Outputs predictions of one version.
type Answer struct {
	Model   string
	Version int64 // number of the answering version; 0 if the constant baseline answered
	// Cut is set if live updates have advanced the model beyond the stored version. It lists the offset up to which
	// each of the job's partitions was trained, as in "1200,980". Otherwise it is empty.
	Cut     string
	Rows    int
	Outputs int
	Values  []float32 // predictions, to which Offset has not been added
	Offset  float64   // constant to add to each prediction; if it is not 0, clients get the result of Answer.Wide instead of Values
	Classes []string  // class labels; see Description.Classes
	Made    []Made    // the extra outputs that Call.Made requested
	// MemoryThrough is the append time of the newest row that the windowed aggregates include. It is zero if the model
	// has no windowed aggregates or they include no row.
	MemoryThrough time.Time
	// Created and Watermark describe the version; see Description. Stale is true if the version is older than
	// Config.MaxStaleness, or if its windowed aggregates or tables are no longer being updated, or if a row is beyond a forecast's horizon.
	Created, Watermark time.Time
	Stale              bool
	// BeyondData is set if the request has no event time, and the present lies so long after the newest event that the aggregates are
	// empty or mislead. It is the time since that event.
	BeyondData time.Duration

	queued, computed time.Duration
}

// Wide returns the predictions with the label's offset added, or nil for a model without one.
func (a *Answer) Wide() []float64 {
	if a.Offset == 0 {
		return nil
	}
	wide := make([]float64, len(a.Values))
	for i, x := range a.Values {
		wide[i] = a.Offset + float64(x)
	}
	return wide
}

// Datatype returns the datatype in which clients receive the predictions.
func (a *Answer) Datatype() string { return outputDatatype(a.Offset) }

func outputDatatype(offset float64) string {
	if offset != 0 {
		return "FP64"
	}
	return "FP32"
}

// Constant reports whether the constant baseline answered, with the same prediction for all rows. This happens if the
// serving version has become worse than the baseline and no better version exists yet.
func (a *Answer) Constant() bool { return a.Version == 0 }

// Call answers a request.
func (s *Server) Call(ctx context.Context, c *Call) (a *Answer, err error) {
	start := s.cfg.Now()
	arrival, _ := ctx.Value(requestAdmission{}).(*requestAdmission)
	if arrival != nil {
		s.queue.recordRequestReadDuration(start.Sub(arrival.at))
	}
	m, err := s.authorizedModelFor(ctx, Predict, c.Model, c.Version)
	if err == nil {
		a, err = s.answer(ctx, m, c)
	}
	if arrival != nil && (errors.Is(err, errLate) || errors.Is(err, errOverloaded)) {
		s.recordRefusalLatency(arrival.at)
	}
	err = s.withRetryAfter(err)
	if !isTrial(ctx) {
		s.countCall(m, c.Protocol, start, a, err)
	}
	return a, err
}

// countCall records a request in the metrics. m is nil if the request names no model that its caller may use, and a is nil after an error.
func (s *Server) countCall(m *servedModel, protocol string, start time.Time, a *Answer, err error) {
	rows, label, end := 0, "", s.cfg.Now()
	if a != nil {
		rows = a.Rows
	}
	if m != nil { // only existing models may become metric labels
		label = m.name
		m.traffic.countRequest(a, err, end.Sub(start), end)
	}
	s.metrics.countRequest(label, protocol, err, rows, end.Sub(start))
}

// errOverloaded is wrapped by the error that Server.overloadedError returns.
var errOverloaded = fmt.Errorf("try again: %w", tidemill.ErrUnavailable)

func (s *Server) overloadedError() error {
	return fmt.Errorf("%d requests are being answered already, %w", cap(s.slots), errOverloaded)
}

// Admit is the admission control for prediction requests. It refuses a request that cannot be answered in time, before
// its body is read. client identifies the connection; for gRPC it is taken from ctx. The caller must use the returned
// context for the request.
func (s *Server) Admit(ctx context.Context, protocol, client string) (context.Context, error) {
	start, from := s.cfg.Now(), clientIdentity(ctx, client)
	var err error
	switch {
	case len(s.slots) == cap(s.slots):
		err = s.overloadedError()
	case s.queue.wouldMissDeadline(ctx, from, protocol == "http", s.readings.hasWaiters()):
		err = errLate
	default:
		return context.WithValue(ctx, requestAdmission{}, &requestAdmission{start, from}), nil
	}
	s.Refused(ctx, "", protocol, start, err)
	s.recordRefusalLatency(start)
	return ctx, s.withRetryAfter(err)
}

// recordRefusalLatency records how long it took to refuse a request because of overload.
func (s *Server) recordRefusalLatency(start time.Time) {
	took := s.cfg.Now().Sub(start)
	s.metrics.refused.Observe(took.Seconds())
	if s.cfg.OnRefused != nil {
		s.cfg.OnRefused(took)
	}
}

// requestAdmission holds the admission time and the client of a request. Its zero value is the context key.
type requestAdmission struct {
	at     time.Time
	client any
}

// clientIdentity returns a comparable value that identifies the client. The value is the given name if that is not empty.
// Otherwise it identifies the gRPC connection of ctx, which has a single address value.
func clientIdentity(ctx context.Context, named string) any {
	p, ok := peer.FromContext(ctx)
	if named != "" || !ok {
		return named
	}
	switch a := p.Addr.(type) {
	case interface{ Connection() any }: // rpc.Bodies has wrapped the peer's address
		return a.Connection()
	case *net.TCPAddr, *net.UnixAddr:
		return p.Addr
	}
	return p.Addr.String()
}

// authorizedModel returns the served model with the given name, if the caller is authorized for the verb v.
func (s *Server) authorizedModel(ctx context.Context, v Verb, name string) (*servedModel, error) {
	if name == "" {
		return nil, tidemill.Invalid("the request names no model", "give its name")
	}
	if err := s.authorize(ctx, v, name); err != nil {
		return nil, err
	}
	m := s.model(name)
	if m == nil && !s.isModelListKnown() {
		return nil, fmt.Errorf("model %s: this replica has just started, and does not know its models yet: %w", Quote(name), tidemill.ErrNotReady)
	}
	if m == nil {
		return nil, fmt.Errorf("model %s: %w (GET /v1/models lists those that are served)", Quote(name), tidemill.ErrNotFound)
	}
	return m, nil
}

// Known returns an error if the model is not served or the caller is not authorized. Protocols call it before they read
// a body.
func (s *Server) Known(ctx context.Context, v Verb, model string) error {
	_, err := s.authorizedModel(ctx, v, model)
	return err
}

// Refused records in the metrics a request that failed before its protocol could convert it to a Call.
func (s *Server) Refused(ctx context.Context, model, protocol string, start time.Time, err error) {
	if !isTrial(ctx) {
		s.countCall(s.model(model), protocol, start, nil, err)
	}
}
