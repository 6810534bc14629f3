package serving

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// admittedRequest is a Call that the server has agreed to answer. It holds one of the server's slots and pins a version, until release.
// Its fields do not change after admit.
type admittedRequest struct {
	call    *Call
	server  *Server
	model   *servedModel
	version *version
	client  any // see clientIdentity

	requestedOutputs
	versionAge
	keepsNulls bool // the result of the function keepsNulls
	counted    bool // whether its columns count among those that clients send
	sampled    bool // whether it goes to the request log
}

// requestedOutputs is what a request wants besides its predictions.
type requestedOutputs struct {
	derived    []string           // the outputs of Call.Made and Call.AllOutputs, without the next two
	explains   bool               // column contributions
	words      bool               // word contributions
	background *shapleyBackground // background rows for contributions; nil if the constant baseline answers
	readable   readCheck
}

// wantsContributions reports whether the request is one of those that cost thousands of predictions per row.
func (o *requestedOutputs) wantsContributions() bool { return o.explains || o.words }

// versionAge says how old a version is; see Answer.Created.
type versionAge struct {
	created, watermark time.Time
	stale              bool
}

// admit takes a slot and pins a version for a request, unless the server is full, the version is too old, or the caller asks for outputs
// that it cannot have.
func (s *Server) admit(ctx context.Context, m *servedModel, c *Call) (r admittedRequest, err error) {
	if err := ctx.Err(); err != nil {
		return r, err
	}
	select {
	case s.slots <- struct{}{}:
	default:
		return r, s.overloadedError()
	}
	r = admittedRequest{call: c, server: s, model: m, keepsNulls: keepsNulls(ctx, c)}
	isAdmitted := false
	defer func() {
		if !isAdmitted {
			r.release()
		}
	}()
	if r.version, err = s.acquireVersion(ctx, m, c.Version); err != nil {
		return r, err
	}
	if r.versionAge, err = s.checkAge(m, r.version); err != nil {
		return r, err
	}
	if r.requestedOutputs, err = s.resolveOutputs(ctx, m, r.version, c); err != nil {
		return r, err
	}
	if arrival, ok := ctx.Value(requestAdmission{}).(*requestAdmission); ok {
		r.client = arrival.client
	} else {
		r.client = clientIdentity(ctx, c.Client)
	}
	trial := isTrial(ctx)
	r.sampled = s.cfg.OnSampled != nil && !trial && rand.Float64() < s.cfg.Sample
	// Commands that score a file hold the version, and send rows that are not those of clients.
	r.counted = !trial && !r.wantsContributions() && !strings.HasPrefix(c.Version, holdPrefix)
	isAdmitted = true
	return r, nil
}

func (r *admittedRequest) release() {
	if r.version != nil {
		r.version.release()
	}
	<-r.server.slots
}

// checkAge returns the age of a version. It refuses a stale one if Config.RefuseStale is set.
func (s *Server) checkAge(m *servedModel, v *version) (age versionAge, err error) {
	age.created, age.watermark = v.freshness()
	through := watermarkOrCreationTime(age.created, age.watermark)
	age.stale = s.cfg.MaxStaleness > 0 && s.cfg.Now().Sub(through) > s.cfg.MaxStaleness+expectedWatermarkLag(v.model.Spec())
	if age.stale && s.cfg.RefuseStale {
		err = fmt.Errorf("version %d of model %s is stale: it was trained on events up to %s: %w", v.number, m.name, through.UTC().Format(time.RFC3339), tidemill.ErrUnavailable)
	}
	return age, err
}

// resolveOutputs returns the outputs that a call asks for, if the version has them and the caller may read them.
func (s *Server) resolveOutputs(ctx context.Context, m *servedModel, v *version, c *Call) (o requestedOutputs, err error) {
	o.derived, o.readable = slices.Clip(c.Made), s.readCheckFor(ctx, v)
	for _, name := range c.Made {
		if err := o.readable(name); err != nil {
			return o, err
		}
	}
	if c.AllOutputs {
		for _, f := range o.readable.allowed(v.defaultOutputs()) {
			o.derived = append(o.derived, f.Name)
		}
	}
	o.derived, o.explains = v.withoutBuiltInOutput(o.derived, ContributionsName)
	o.derived, o.words = v.withoutBuiltInOutput(o.derived, wordsName)
	if o.wantsContributions() {
		if o.background, err = s.prepareContributions(ctx, m, v, o.explains); err != nil {
			return o, err
		}
	}
	return o, v.checkDerivedOutputNames(o.derived)
}

// prepareContributions refuses a model that has no contributions. It returns the background rows, if those of columns are wanted and need
// any.
func (s *Server) prepareContributions(ctx context.Context, m *servedModel, v *version, ofColumns bool) (background *shapleyBackground, err error) {
	if err := task.Contributions.Check(v.model.Spec(), "model "+m.name); err != nil {
		return nil, err
	}
	if v.model.Outputs() > 1 && v.classes == nil {
		return nil, tidemill.Invalid("model %s has no contributions, because it predicts several numbers", "leave them out", m.name)
	}
	if !ofColumns || v.constant != nil || task.OwnContributions.In(v.model.Spec()) {
		return nil, nil
	}
	err = m.guard(func() (err error) {
		background, err = s.shapleyBackgroundFor(ctx, m, v)
		return err
	})
	return background, err
}

// freshness returns the version's creation time and its watermark, the time up to which it has seen every event. The
// watermark is zero if it is unknown.
func (v *version) freshness() (created, watermark time.Time) {
	made := v.model.Version()
	if made.Watermark > 0 {
		watermark = time.UnixMilli(made.Watermark)
	}
	return made.Created, watermark
}

// expectedWatermarkLag returns how far a job's watermark trails the present even if the job is caught up, that is, has trained
// on every row whose label can have arrived.
func expectedWatermarkLag(s *tidemill.Spec) time.Duration {
	if s.Label.Delay.Time > 0 { // a label join waits for late rows too
		return s.Label.Delay.Time + 2*s.Time.MaxOutOfOrder
	}
	return s.Time.MaxOutOfOrder
}

// watermarkOrCreationTime returns the time up to which a version reflects events: its watermark if that is known, and otherwise its
// creation time.
func watermarkOrCreationTime(created, watermark time.Time) time.Time {
	if watermark.IsZero() {
		return created
	}
	return watermark
}
