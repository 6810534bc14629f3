package line

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/judge/gate"
	"github.com/tidemill/tidemill/judge/internal/rows"
)

// New returns a policy that continues from the model's stored decisions.
func New(ctx context.Context, cfg Config) (*Driver, error) {
	p := &Driver{cfg: cfg, rows: cfg.Rows, models: cfg.Models, windows: map[string]*rows.OtherJobWindows{}, quality: contenderMetrics{stale: true}, requests: requestColumnPresence{began: time.Now()}}
	state, err := p.readStoredGateState(ctx)
	if err != nil {
		return nil, err
	}
	if p.line, err = gate.NewLine(cfg.Gate, p.rows.Spec.Label.Type != tidemill.Regression, state); err != nil {
		return nil, err
	}
	p.resumed, p.rows.Present = p.line.Caught(), p.line.Present()
	if p.quality.imports, err = registry.ImportedVersions(ctx, cfg.Records.Bucket, cfg.Gate.Model); err != nil {
		return nil, err
	}
	defer p.tellGateIfAnchorIsForeign()
	if state == nil || state.Newest == 0 {
		return p, nil
	}
	needed := p.line.Answering()
	for _, c := range p.line.Challengers() {
		needed = append(needed, c.Version)
	}
	for _, n := range needed {
		if p.models.Scorer(n) != nil {
			continue
		}
		files, err := p.models.Read(ctx, n)
		if err == nil {
			err = p.models.Load(files)
		} else if !retry.IsDataLoss(err) {
			return nil, err
		}
		if err != nil {
			cfg.Logger.Warn("a version of the line cannot be read", "version", n, "err", err)
		}
	}
	p.heads = []versionScoringTurn{{state.Newest, p.line.Counted().Clone(), p.cutOfLoadedVersion(state.Newest)}}
	return p, nil
}

// readStoredGateState returns the newest gate state of this job that is stored with a decision, or nil. It searches the
// decisions on the newest versions, the champion and the anchor.
func (p *Driver) readStoredGateState(ctx context.Context) (*gate.LineState, error) {
	numbers, err := registry.ListVersions(ctx, p.cfg.Records.Bucket, p.cfg.Gate.Model)
	if err != nil {
		return nil, err
	}
	var newest *gate.LineState
	search := func(version int64) (unjudged bool, err error) {
		s, unjudged, err := p.readGateStateOfVersion(ctx, version)
		if s != nil && (newest == nil || s.Newer(newest)) {
			newest = s
		}
		return unjudged, err
	}
	// Any number of versions may have been made while no judge ran, so those do not count towards the limit.
	for i, left := len(numbers)-1, 2*maxHeads; i >= 0 && left > 0; i-- {
		unjudged, err := search(numbers[i])
		if err != nil {
			return nil, err
		}
		if !unjudged {
			left--
		}
	}
	for _, n := range []int64{p.cfg.Gate.Champion.Version, p.cfg.Gate.Anchor.Version} {
		if n == 0 {
			continue
		}
		if _, err := search(n); err != nil {
			return nil, err
		}
	}
	return newest, nil
}

// readGateStateOfVersion returns the gate state of this job that is stored with a version's decision, or nil. unjudged is
// true if the version belongs to this job or is a challenger, and has no decision with a gate state.
func (p *Driver) readGateStateOfVersion(ctx context.Context, n int64) (s *gate.LineState, unjudged bool, err error) {
	b, model, lineage := p.cfg.Records.Bucket, p.cfg.Gate.Model, p.cfg.Lineage
	v, err := registry.ReadVersionMetadata(ctx, b, model, n)
	if err != nil && !retry.IsDataLoss(err) {
		return nil, false, err
	}
	if err != nil || v.Lineage != lineage && !v.Outside() {
		return nil, false, nil
	}
	d, err := registry.ReadDecision(ctx, b, model, n)
	if err != nil && !retry.IsDataLoss(err) {
		return nil, false, err
	}
	s = new(gate.LineState)
	if err != nil || len(d.Line) == 0 || json.Unmarshal(d.Line, s) != nil {
		return nil, true, nil
	}
	if v.Lineage != lineage { // a decision on a challenger may hold the gate state of an earlier job
		v, err = registry.ReadVersionMetadata(ctx, b, model, s.Newest)
		if err != nil && !retry.IsDataLoss(err) && !errors.Is(err, tidemill.ErrInvalid) {
			return nil, false, err
		}
		if err != nil || v.Lineage != lineage {
			return nil, false, nil
		}
	}
	return s, false, nil
}
