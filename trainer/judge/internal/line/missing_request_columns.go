package line

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// requestColumnPresence holds what the policy knows about the columns of the model's requests.
type requestColumnPresence struct {
	began    time.Time // when the policy started
	counts   *skew.RequestColumnStats
	counted  time.Time // when counts was read
	topic    *skew.ColumnPresence
	measured time.Time // when topic was read
	notices  []jobs.Notice
}

const (
	countsEvery   = 250 * time.Millisecond
	presenceEvery = 10 * time.Second
	// The replicas' reports are lost when the stream restarts. Without reports, contenders keep waiting for reportsWithin.
	reportsWithin = 5 * time.Minute
)

// Awaited returns a notice for each column or output that keeps a contender from taking over.
func (p *Driver) Awaited() []jobs.Notice { return p.requests.notices }

// reportMissingRequestColumns tells the gate what each contender needs from requests before it may take over.
func (p *Driver) reportMissingRequestColumns(ctx context.Context) {
	r, challengers := &p.requests, p.line.Challengers()
	if len(challengers)+len(p.rivals) == 0 && !p.line.Replaces() && !p.line.Lacks() {
		r.notices = nil
		return
	}
	if time.Since(r.counted) >= countsEvery {
		r.counts, r.counted = p.cfg.Requests(ctx), time.Now()
	}
	if r.counts == nil && time.Since(r.began) < reportsWithin {
		return
	}
	before := r.notices
	defer func() { p.quality.stale = p.quality.stale || len(before) != len(r.notices) }()
	r.notices = nil
	e := gate.Lacking{Challengers: map[int64][]string{}, Rivals: map[string][]string{}}
	for _, c := range challengers {
		e.Challengers[c.Version] = p.unmetByRequests(ctx, fmt.Sprintf("version %d", c.Version), p.models.Scorer(c.Version), nil)
	}
	for _, rv := range p.rivals {
		if serves, _ := p.line.RivalStanding(rv.name); !serves && !rv.promoted {
			e.Rivals[rv.name] = p.unmetByRequests(ctx, "rival "+rv.name, rv.scorer, nil)
		}
	}
	if p.line.Replaces() {
		// The job's own versions wait only for new columns. Otherwise a resubmitted job could never replace its predecessor.
		own, old := p.models.Scorer(p.joining), requiredColumns(p.models.Scorer(p.line.Anchor().Version))
		if own == nil || own.Model().Version().Lineage != p.cfg.Lineage {
			own = p.models.Scorer(p.line.Newest().Version)
		}
		e.Newest = p.unmetByRequests(ctx, "the job's newest version", own, old)
	}
	_, _ = p.line.Step(e) // this event has no outcomes and no errors
}

// unmetByRequests returns what a contender waits for, and adds the notices: the columns that requests lack, apart from
// the exempt ones, and the end of requests for quantiles if it has none. s may be nil.
func (p *Driver) unmetByRequests(ctx context.Context, contender string, s *predict.Scorer, exempt []string) []string {
	columns := slices.DeleteFunc(requiredColumns(s), func(name string) bool { return slices.Contains(exempt, name) })
	unmet := p.columnsMissingFromRequests(ctx, contender, columns)
	r := &p.requests
	if r.counts == nil || !r.counts.Quantiles || !lacksQuantiles(s) || lacksQuantiles(p.models.Scorer(p.line.Champion().Version)) {
		return unmet
	}
	r.notices = append(r.notices, jobs.Notice{
		Kind: jobs.NoticeOutputs,
		What: fmt.Sprintf("%s has no quantiles, and does not take over while requests ask for them: see tidemill rivals %s", contender, p.cfg.Gate.Model),
	})
	return append(unmet, awaitsNoQuantiles)
}

// awaitsNoQuantiles completes the gate's reason "it waits until requests have …".
const awaitsNoQuantiles = "stopped asking for quantiles"

// lacksQuantiles reports whether a model is known to have no quantiles. s may be nil.
func lacksQuantiles(s *predict.Scorer) bool {
	return s != nil && !engine.CanPredictQuantiles(s.Model().Spec())
}

// requiredColumns returns the columns that a model needs from requests. s may be nil.
func requiredColumns(s *predict.Scorer) []string {
	if s == nil {
		return nil
	}
	return s.Model().RequiredColumns()
}

// columnsMissingFromRequests returns those columns of a contender that requests lack, and adds their notices.
func (p *Driver) columnsMissingFromRequests(ctx context.Context, contender string, columns []string) (names []string) {
	r := &p.requests
	if r.counts.Complete(columns) {
		return nil
	}
	unknown := func(name string) bool { return r.topic.Shares[name] == 0 }
	if age := time.Since(r.measured); r.topic == nil || age >= presenceEvery || age >= time.Second && slices.ContainsFunc(columns, unknown) {
		topic, err := p.cfg.Presence(ctx)
		if err == nil {
			r.topic = topic
		}
		r.measured = time.Now()
	}
	if r.topic == nil { // the topic cannot be read, so no rows are scored either
		return nil
	}
	for _, l := range r.counts.Awaited(columns, r.topic) {
		names = append(names, l.Column)
		r.notices = append(r.notices, jobs.Notice{
			Kind: jobs.NoticeRequests, Column: l.Column, Share: l.Requests,
			What: fmt.Sprintf("%s reads %q, and does not take over: %s. Send the column, or see tidemill rivals %s", contender, l.Column, l, p.cfg.Gate.Model),
		})
	}
	return names
}

// detectRivalPromotion sets rv.promoted if an operator has promoted a version in the rival's own model since the last call.
// newest is the last record of that model's champion.
func (p *Driver) detectRivalPromotion(ctx context.Context, rv *rival, newest *tidemill.Champion) error {
	chain, err := registry.ChampionChain(p.cfg.Records.Bucket, rv.name)
	if err != nil {
		return err
	}
	for seq := newest.Seq; seq > rv.record; seq-- {
		rec, err := registry.ReadChampion(ctx, chain, seq)
		if err == nil && rec.Version != 0 && rec.By != "gate" && (rec.Kind == gate.KindPromote || rec.Kind == gate.KindGate) {
			rv.promoted = true
		}
		if err != nil || rv.record == 0 {
			break
		}
	}
	rv.record = newest.Seq
	return nil
}
