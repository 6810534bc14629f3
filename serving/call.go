package serving

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/tidemill/tidemill"
)

// Call is a prediction request as every protocol makes it: the stream's own columns, a tensor each.
type Call struct {
	Protocol string // as metrics name it
	Model    string
	Version  string // "", "champion", "previous", a label or a number, optionally after "hold:"
	Client   string // the connection that it came by; not needed over gRPC
	ID       string // that the client gave the request, or ""
	Inputs   []Input
	Made     []string // columns of Description.Made that the answer is to have, and ContributionsName

	explains   bool        // contributions were asked for
	words      bool        // those of words were asked for
	background *background // for contributions; nil if a constant answers
	made       []Made
	sampled    bool
	features   []string // for a sampled request, each row as a JSON object
}

// Sampled is an answered request, so that what came of it can be joined to it later.
type Sampled struct {
	At       time.Time
	ID       string
	Features []string // each row as a JSON object of the columns that the version uses
	*Answer
}

// Answer holds Rows × Outputs predictions of one version.
type Answer struct {
	Model   string
	Version int64 // 0: a constant has answered
	// Cut is the offsets by the job's partitions, as in "1200,980", below which rows were learned, where that is more than the stored
	// version of that number knows; else "".
	Cut     string
	Rows    int
	Outputs int
	Values  []float32 // without Offset
	Offset  float64   // the label's; where it is not 0, clients get Wide instead of Values
	Classes []string  // see Description
	Made    []Made    // what Call.Made names
	// MemoryThrough is when the newest row was appended that columns remember; zero: the model has none, or no row was.
	MemoryThrough time.Time
	// Created and Watermark are those of the version; see Description. Stale: they are older than Config.MaxStaleness, or what columns
	// remember is no longer kept up.
	Created, Watermark time.Time
	Stale              bool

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

// Datatype is that of the predictions as clients get them.
func (a *Answer) Datatype() string { return outputDatatype(a.Offset) }

func outputDatatype(offset float64) string {
	if offset != 0 {
		return "FP64"
	}
	return "FP32"
}

// Constant reports whether the answer is the same for all rows: what served has fallen behind a constant prediction, and nothing
// does better yet.
func (a *Answer) Constant() bool { return a.Version == 0 }

// Call answers a request. It may change the inputs.
func (s *Server) Call(ctx context.Context, c *Call) (a *Answer, err error) {
	start := s.cfg.Now()
	var m *served
	defer func() {
		rows, label, end := 0, "", s.cfg.Now()
		if a != nil {
			rows = a.Rows
		}
		if m != nil {
			label = m.name
			m.traffic.done(a, err, end.Sub(start), end)
		}
		s.metrics.done(label, c.Protocol, err, rows, end.Sub(start))
	}()
	from := clientOf(ctx, c.Client)
	defer func() { err = s.again(err) }()
	if a, ok := ctx.Value(admitted{}).(*admitted); ok {
		from = a.client
		s.queue.arrives(start.Sub(a.at))
		defer func() {
			if errors.Is(err, errLate) || errors.Is(err, errCrowd) {
				s.late(a.at)
			}
		}()
	}
	if m, err = s.namedFor(ctx, Predict, c.Model, c.Version); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	default:
		return nil, s.full()
	}
	v, err := s.acquire(ctx, m, c.Version)
	if err != nil {
		return nil, err
	}
	defer v.release()
	c.sampled = s.cfg.OnSampled != nil && rand.Float64() < s.cfg.Sample
	created, watermark := v.fresh()
	stale := s.cfg.MaxStaleness > 0 && s.cfg.Now().Sub(knows(created, watermark)) > s.cfg.MaxStaleness+expectedLag(v.model.Spec())
	if stale && s.cfg.RefuseStale {
		return nil, fmt.Errorf("version %d of model %s knows no event after %s, which is too old here: %w", v.number, m.name, knows(created, watermark).UTC().Format(time.RFC3339), tidemill.ErrUnavailable)
	}
	if c.explains, c.words = v.takeOutput(c, ContributionsName), v.takeOutput(c, wordsName); c.explains && v.constant == nil {
		if c.background, err = s.backgroundOf(ctx, m, v); err != nil {
			return nil, err
		}
	}
	grown := s.Growth()
	defer grown.Release()
	if a, err = v.answer(ctx, m.name, from, c, s.queue, &grown); err == nil {
		a.Created, a.Watermark, a.Stale = created, watermark, stale || a.Stale
		if c.sampled {
			s.cfg.OnSampled(Sampled{At: s.cfg.Now(), ID: c.ID, Features: c.features, Answer: a})
		}
	}
	return a, err
}

// fresh returns when a version was made, and up to when it has seen every event, if that is known.
func (v *version) fresh() (created, watermark time.Time) {
	made := v.model.Version()
	if made.Watermark > 0 {
		watermark = time.UnixMilli(made.Watermark)
	}
	return made.Created, watermark
}

// expectedLag returns how far the watermark of a job is behind the present when the job has trained on every row that can have a label.
func expectedLag(s *tidemill.Spec) time.Duration {
	switch {
	case s.Rules < tidemill.RulesLanes:
		return 0
	case s.Label.Delay.Time > 0: // a label join waits for late rows too
		return s.Label.Delay.Time + 2*s.Time.MaxOutOfOrder
	}
	return s.Time.MaxOutOfOrder
}

// knows is up to when a version knows what happened, as well as can be told.
func knows(created, watermark time.Time) time.Time {
	if watermark.IsZero() {
		return created
	}
	return watermark
}

// errCrowd is what full wraps.
var errCrowd = fmt.Errorf("try again: %w", tidemill.ErrUnavailable)

func (s *Server) full() error {
	return fmt.Errorf("%d requests are being answered already, %w", cap(s.slots), errCrowd)
}

// Admit refuses a request for predictions that cannot be answered in time, before any of it is read. client is the connection that it comes by;
// over gRPC it is known. The request is answered with the context that is returned.
func (s *Server) Admit(ctx context.Context, protocol, client string) (context.Context, error) {
	start, from := s.cfg.Now(), clientOf(ctx, client)
	var err error
	switch {
	case len(s.slots) == cap(s.slots):
		err = s.full()
	case s.queue.crowded(ctx, from, protocol == "http", s.readings.waits()):
		err = errLate
	default:
		return context.WithValue(ctx, admitted{}, &admitted{start, from}), nil
	}
	s.Refused("", protocol, start, err)
	s.late(start)
	return ctx, s.again(err)
}

// late tells how soon a request was refused for want of time or room.
func (s *Server) late(start time.Time) {
	took := s.cfg.Now().Sub(start)
	s.metrics.refused.Observe(took.Seconds())
	if s.cfg.OnRefused != nil {
		s.cfg.OnRefused(took)
	}
}

// admitted says when a request was, and whose it is. Its zero value is the key of contexts.
type admitted struct {
	at     time.Time
	client any
}

// clientOf returns what tells clients apart: named, or else the connection of ctx, whose address gRPC keeps as one value.
func clientOf(ctx context.Context, named string) any {
	p, ok := peer.FromContext(ctx)
	if named != "" || !ok {
		return named
	}
	switch a := p.Addr.(type) {
	case interface{ Connection() any }: // of rpc.Bodies
		return a.Connection()
	case *net.TCPAddr, *net.UnixAddr:
		return p.Addr
	}
	return p.Addr.String()
}

// named returns a served model, if the sender of a request may do with it what it asks for.
func (s *Server) named(ctx context.Context, v Verb, name string) (*served, error) {
	if name == "" {
		return nil, tidemill.Invalid("the request names no model", "give its name")
	}
	if err := s.may(ctx, v, name); err != nil {
		return nil, err
	}
	m := s.model(name)
	if m == nil && !s.looked() {
		return nil, fmt.Errorf("model %s: this replica has just started, and does not know its models yet: %w", Quote(name), tidemill.ErrNotReady)
	}
	if m == nil {
		return nil, fmt.Errorf("model %s: %w (GET /v1/models lists those that are served)", Quote(name), tidemill.ErrNotFound)
	}
	return m, nil
}

// Known returns why a model cannot be asked, for protocols that want to know before they read a body.
func (s *Server) Known(ctx context.Context, v Verb, model string) error {
	_, err := s.named(ctx, v, model)
	return err
}

// Refused counts a request of model that no Call was made of.
func (s *Server) Refused(model, protocol string, start time.Time, err error) {
	end := s.cfg.Now()
	if m := s.model(model); m != nil {
		m.traffic.done(nil, err, end.Sub(start), end)
	} else {
		model = "" // labels are of models that exist
	}
	s.metrics.done(model, protocol, err, 0, end.Sub(start))
}
