package line

import (
	"cmp"
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/judge/gate"
	"github.com/tidemill/tidemill/judge/internal/rows"
)

// Rows takes over a batch from the reader. It is counted at once, or held until the next version.
func (p *Policy) Rows(ctx context.Context, b tidemill.Batch) error {
	b, err := p.rows.Take(b)
	if err != nil {
		return err
	}
	if p.mustWait(&b) {
		p.hold.batch = &b
		return nil
	}
	return p.countLive(ctx, b)
}

// countLive counts the new rows of a batch, each for the head that answers it, and releases the batch.
func (p *Policy) countLive(ctx context.Context, b tidemill.Batch) error {
	defer b.Rows.Release()
	defer p.cfg.Relay.SetReadOffset(b.Partition, b.Range.Next)
	counted := p.line.Counted()[b.Partition]
	if b.Range.First < counted {
		if err := p.keepAgain(b.Slice(tidemill.Range{First: b.Range.First, Next: min(counted, b.Range.Next)})); err != nil {
			return err
		}
	}
	for at := max(counted, b.Range.First); at < b.Range.Next; {
		by, to := p.heads[0].version, b.Range.Next
		for _, h := range p.heads {
			if h.from[b.Partition] <= at {
				by = h.version
			} else {
				to = min(to, h.from[b.Partition])
			}
		}
		if err := p.count(ctx, b.Slice(tidemill.Range{First: at, Next: to}), by, true); err != nil {
			return err
		}
		at = to
	}
	p.dropHeads()
	return nil
}

// keepAgain adds rows that were counted before a restart to the recent rows, and releases them.
func (p *Policy) keepAgain(b tidemill.Batch) error {
	b = p.rows.Usable(b)
	defer b.Rows.Release()
	s := p.models.Scorer(p.line.Newest().Version)
	if b.Rows.NumRows() == 0 || s == nil {
		return nil
	}
	labels, weights, err := s.Truth(b.Rows)
	if err == nil {
		p.keep(scored{Batch: b, labels: labels, weights: weights, answers: map[contender][]float32{}}, p.rows.Baseline.Losses(labels, weights, len(labels)))
	}
	return err
}

// keep adds a batch to the recent rows.
func (p *Policy) keep(s scored, baseline []float32) {
	p.recent.add(s, baseline, p.rows.Spec.Label.Type == tidemill.Regression)
	p.quality.stale = p.quality.stale || p.watches()
}

// count scores a batch as answered by a version, passes the losses to the gate, and releases the batch. live is false for rows that
// existed before the first version.
func (p *Policy) count(ctx context.Context, b tidemill.Batch, by int64, live bool) error {
	in, err := p.inputsOf(ctx, b, live)
	defer in.release()
	if err != nil {
		return err
	}
	b = in.Batch
	e := gate.Answered{Partition: b.Partition, Range: b.Range, By: by, Live: live}
	s := p.models.Scorer(by)
	if s == nil || b.Rows.NumRows() == 0 {
		return p.apply(ctx, e) // the gate skips the range
	}
	if e.Labels, e.Weights, err = s.Truth(b.Rows); err != nil {
		return err
	}
	if len(e.Weights) == 0 {
		e.Weights = nil
	}
	if live {
		e.Prior = p.rows.BaselineLosses(b, e.Labels, e.Weights)
	} else {
		e.Prior = p.rows.Baseline.Losses(e.Labels, e.Weights, 0)
	}
	answers := map[contender][]float32{}
	score := func(s *predict.Scorer) (err error) {
		if live && p.contested() {
			answers[contender{job: p.rows.Job}] = in.predict(s)
		}
		e.Newest, err = s.Losses(nil, b.Rows)
		return err
	}
	newest := p.line.Newest()
	if live && by == newest.Version {
		if err := p.cfg.Relay.Score(b.Partition, b.Range.First, newest.Cut, score); err != nil {
			return err
		}
	}
	updated := e.Newest != nil
	if !updated {
		if err := score(s); err != nil {
			return err
		}
	}
	if p.line.Anchor().Version == by && !updated {
		e.Kept = e.Newest
	} else if err := p.scoreAnchor(in, &e); err != nil {
		return err
	}
	p.keep(scored{Batch: b, labels: e.Labels, weights: e.Weights, answers: answers}, e.Prior)
	if live {
		if err := p.scoreChallengers(in, &e, answers); err != nil {
			return err
		}
		p.rows.WatchDrift(b, e.Newest)
	}
	if err := p.apply(ctx, e); err != nil {
		return err
	}
	if p.line.Watch() != "" { // stuck labels say nothing about the next version
		p.recent.trim(0)
	}
	if p.line.Newest().Version != newest.Version { // the gate has gone back to the version from before the labels got stuck
		p.pushHead(p.line.Counted().Clone())
	}
	return nil
}

// scoreAnchor fills in the anchor's losses, unless it was trained on the rows.
func (p *Policy) scoreAnchor(in *inputs, e *gate.Answered) (err error) {
	anchor := p.line.Anchor()
	s := p.models.Scorer(anchor.Version)
	if s == nil || in.Range.First < rows.At(anchor.Cut, in.Partition) {
		return nil
	}
	if was, is := &s.Model().Spec().Label, &p.rows.Spec.Label; was.Column == is.Column && cmp.Or(was.Type, tidemill.Binary) == cmp.Or(is.Type, tidemill.Binary) {
		e.Kept, err = in.losses(s)
	}
	e.Incomparable = e.Kept == nil
	return err
}

// scoreChallengers fills in the losses of imports and rivals, and adds the rivals' predictions to answers.
func (p *Policy) scoreChallengers(in *inputs, e *gate.Answered, answers map[contender][]float32) (err error) {
	e.Challengers, e.Rivals = map[int64][]float32{}, map[string][]float32{}
	for _, c := range p.line.Challengers() {
		if s := p.models.Scorer(c.Version); s != nil && in.Range.First >= rows.At(c.Cut, in.Partition) {
			if e.Challengers[c.Version], err = in.losses(s); err != nil {
				return err
			}
		}
	}
	for _, rv := range p.rivals {
		if rv.scorer != nil {
			if e.Rivals[rv.name], err = in.losses(rv.scorer); err != nil {
				return err
			}
			answers[contender{job: rv.name}] = in.predict(rv.scorer)
		}
	}
	return nil
}
