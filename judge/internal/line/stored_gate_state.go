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
	b, model, lineage := p.cfg.Records.Bucket, p.cfg.Gate.Model, p.cfg.Lineage
	numbers, err := registry.ListVersions(ctx, b, model)
	if err != nil {
		return nil, err
	}
	var newest *gate.LineState
	for _, n := range append(numbers[max(0, len(numbers)-2*maxHeads):], p.cfg.Gate.Champion.Version, p.cfg.Gate.Anchor.Version) {
		if n == 0 {
			continue
		}
		v, err := registry.ReadVersionMetadata(ctx, b, model, n)
		if err != nil && !retry.IsDataLoss(err) {
			return nil, err
		}
		if err != nil || v.Lineage != lineage && !v.Outside() {
			continue
		}
		d, err := registry.ReadDecision(ctx, b, model, n)
		if err != nil && !retry.IsDataLoss(err) {
			return nil, err
		}
		var s gate.LineState
		if err != nil || len(d.Line) == 0 || json.Unmarshal(d.Line, &s) != nil || newest != nil && !s.Newer(newest) {
			continue
		}
		if v.Lineage != lineage { // a decision on a challenger may hold the gate state of an earlier job
			if v, err = registry.ReadVersionMetadata(ctx, b, model, s.Newest); retry.IsDataLoss(err) || errors.Is(err, tidemill.ErrInvalid) {
				continue
			} else if err != nil {
				return nil, err
			}
		}
		if v.Lineage == lineage {
			newest = &s
		}
	}
	return newest, nil
}
