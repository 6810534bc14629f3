package line

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// New returns a policy that continues from the model's stored decisions.
func New(ctx context.Context, cfg Config) (*Driver, error) {
	p := &Driver{cfg: cfg, rows: cfg.Rows, models: cfg.Models, windows: map[string]*rows.OtherJobWindows{}, quality: contenderMetrics{stale: true}, requests: requestColumnPresence{began: time.Now()}}
	state, err := p.readStoredGateState(ctx)
	if err != nil {
		return nil, err
	}
	cfg.Gate.LabelOffset = p.rows.Spec.Label.Offset
	if p.line, err = gate.NewLine(cfg.Gate, p.rows.Spec.Label.Type != tidemill.Regression && cfg.Gate.GraphLoss == nil, state); err != nil {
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
	if p.heads, err = p.unfinishedScoringTurns(ctx); err != nil {
		return nil, err
	}
	for _, h := range p.heads {
		needed = append(needed, h.version)
	}
	for _, n := range needed {
		if n == lostVersion || p.models.Scorer(n) != nil {
			continue
		}
		damage, err := p.models.ReadAndLoad(ctx, n)
		if err != nil {
			return nil, err
		}
		if damage != nil {
			cfg.Logger.Warn("a version of the line cannot be read", "version", n, "err", damage)
		}
	}
	for i := range p.heads {
		p.heads[i].cut = p.cutOfLoadedVersion(p.heads[i].version)
	}
	p.rows.StartBudget(p.budget().RowsPerVersion)
	return p, nil
}

// lostVersion stands for a version that is no longer in the store. It has no scorer, so the gate skips its rows.
const lostVersion = -1

// unfinishedScoringTurns returns the versions that score the rows which the gate has not counted yet, oldest first. The
// previous judge may have accepted a version before it had scored the rows that the version was trained on. Earlier
// versions must score those rows.
func (p *Driver) unfinishedScoringTurns(ctx context.Context) ([]versionScoringTurn, error) {
	newest, counted := p.line.Newest().Version, p.line.Counted().Clone()
	cut, _, err := p.readCutOfOwnVersion(ctx, newest)
	if err != nil || rows.CutCovers(counted, cut) {
		return []versionScoringTurn{{version: newest, from: counted}}, err
	}
	numbers, err := registry.ListVersions(ctx, p.cfg.Records.Bucket, p.cfg.Gate.Model)
	if err != nil {
		return nil, err
	}
	turns := []versionScoringTurn{{version: lostVersion, from: counted}, {version: newest, from: cut}}
	for _, n := range slices.Backward(numbers) {
		if n >= newest {
			continue
		}
		state, _, err := p.readGateStateOfVersion(ctx, n)
		if err != nil {
			return nil, err
		}
		if state == nil || state.Newest < n { // the gate never accepted this version
			continue
		}
		cut, own, err := p.readCutOfOwnVersion(ctx, n)
		switch {
		case err != nil:
			return nil, err
		case own && rows.CutCovers(counted, cut):
			turns[0].version = n
			return turns, nil
		case own && len(turns) < maxHeads:
			turns = slices.Insert(turns, 1, versionScoringTurn{version: n, from: cut})
		}
	}
	return turns, nil
}

// readCutOfOwnVersion returns the offsets up to which a version was trained. own is false if the version is lost or does
// not belong to this job.
func (p *Driver) readCutOfOwnVersion(ctx context.Context, n int64) (cut tidemill.Cut, own bool, err error) {
	m, err := snapshot.ReadVersionManifest(ctx, p.cfg.Records.Bucket, p.cfg.Gate.Model, n)
	if err != nil && !retry.IsDataLoss(err) {
		return nil, false, err
	}
	if err != nil || m.Version.Outside() || m.Version.Lineage != p.cfg.Lineage {
		return nil, false, nil
	}
	cut, err = p.rows.VersionCutCappedAtEnd(ctx, &snapshot.VersionFiles{Version: m.Version, Spec: m.Spec})
	return cut, true, err
}

// readStoredGateState returns the newest gate state of this job that is stored with a decision, or nil. It searches the
// decisions on the newest versions, the champion or withdrawn version, and the anchor.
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
	for _, n := range []int64{p.cfg.Gate.Champion.Version, p.cfg.Gate.Anchor.Version, p.cfg.Gate.Withdrawn} {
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
