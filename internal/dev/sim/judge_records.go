package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// This file models how the judge stores the gate's outcomes (package trainer/judge/internal/record), and how the next judge
// resumes from them (trainer/judge/restore_model_judge.go and trainer/judge/internal/line/stored_gate_state.go).

// A judge loses its model after one stored decision in interruptEvery, because crashes rarely hit that moment.
const interruptEvery = 12

var errInterrupted = fmt.Errorf("interrupted after a decision: %w", tidemill.ErrFenced)

// step passes an event to the gate and stores the outcomes. It writes each decision with the gate's state first, and
// then the champion record, which makes the decision take effect.
func (v *simJudge) step(e gate.Event) error {
	outs, refused := v.line.Step(e)
	switch e.(type) {
	case gate.Offer, gate.Answered, gate.End:
		if refused != nil {
			return v.t.w.fail("the gate refuses an event of type %T: %v", e, refused)
		}
	}
	for _, o := range outs {
		err := v.store(func(ctx context.Context, b *blob.Bucket) (err error) {
			d := o.Decision
			was, err := registry.ReadDecision(ctx, b, modelName, d.Version)
			if err == nil && d.Decision == tidemill.Held && was.Decision == tidemill.Held && was.Reason == d.Reason {
				return nil // the same decision is already stored
			}
			if d.Line, err = json.Marshal(o.State); err == nil {
				_, err = registry.WriteDecision(ctx, b, d)
			}
			return err
		})
		if w := v.t.w; err == nil && !w.cfg.Steady && !w.closing && w.rng.IntN(interruptEvery) == 0 {
			return errInterrupted
		}
		if err == nil && o.Champion != nil {
			err = v.appendChampion(*o.Champion)
		}
		if err != nil {
			return err
		}
	}
	switch e.(type) {
	case gate.Answered, gate.End:
		v.t.w.checks.checkGateAgrees(v.t.w, v.t.n.id(), v.line)
	}
	return refused
}

// appendChampion appends a champion record after the last one that this judge wrote. If another writer has appended a
// record in the meantime, this judge is fenced.
func (v *simJudge) appendChampion(rec tidemill.Champion) error {
	rec.Seq = v.last + 1
	if rec.Kind == gate.KindWithdraw {
		rec.Constant = []float32{0.5}
	}
	by := v.t.n.id()
	err := v.store(func(ctx context.Context, b *blob.Bucket) error {
		chain, _ := registry.ChampionChain(b, modelName)
		err := registry.AppendChampion(ctx, chain, rec)
		// The real judge recognizes its own record by the timestamp. The simulation compares the writer instead.
		if errors.Is(err, tidemill.ErrExists) && v.t.w.checks.champions[rec.Seq] == by {
			if was, rerr := registry.ReadChampion(ctx, chain, rec.Seq); rerr == nil && was.Version == rec.Version {
				return nil
			}
		}
		return err
	})
	if errors.Is(err, tidemill.ErrExists) {
		return fmt.Errorf("somebody else publishes: %w", tidemill.ErrFenced)
	}
	if err == nil {
		v.last = rec.Seq
	}
	return err
}

// fence appends a fence record to the champion chain. A paused predecessor then finds its record number taken, and
// cannot publish when it resumes. fence returns the record that says what serves, or nil.
func (v *simJudge) fence() (rec *tidemill.Champion, err error) {
	for {
		err = v.store(func(ctx context.Context, b *blob.Bucket) (err error) {
			chain, _ := registry.ChampionChain(b, modelName)
			v.last, rec, err = registry.LastChampionRecord(ctx, chain)
			return err
		})
		if err == nil {
			err = v.appendChampion(tidemill.Champion{
				Model: modelName, Fence: v.last, Since: registry.FirstFenceAfterChampion(rec), Kind: registry.ChampionFence, By: v.t.n.id(),
			})
		}
		if !errors.Is(err, tidemill.ErrFenced) {
			return rec, err
		}
	}
}

// storedVersion is what the store holds about a version.
type storedVersion struct {
	tidemill.Version
	decision tidemill.Decision // the last decision; zero if there is none or it is damaged
	decided  bool              // whether there is a decision, even a damaged one
	state    *gate.LineState   // the state in the last decision, or nil
}

// readVersions returns the model's versions in ascending order.
func readVersions(ctx context.Context, b *blob.Bucket) ([]storedVersion, error) {
	numbers, err := registry.ListVersions(ctx, b, modelName)
	all := make([]storedVersion, len(numbers))
	for i, n := range numbers {
		s := &all[i]
		s.Version, _ = registry.ReadVersionMetadata(ctx, b, modelName, n)
		d, err := registry.ReadDecision(ctx, b, modelName, n)
		s.Number, s.decision, s.decided = n, d, !errors.Is(err, tidemill.ErrNotFound)
		if json.Unmarshal(d.Line, &s.state) != nil {
			s.state = nil
		}
	}
	return all, err
}

// searchedStates is the number of newest versions with a state among which the judge looks for the newest state.
const searchedStates = 16

// newestState returns the newest state that is stored with the newest versions, the champion or the anchor, or nil.
func newestState(all []storedVersion, cfg *gate.Config) (newest *gate.LineState) {
	left := searchedStates
	for _, s := range slices.Backward(all) {
		if s.state == nil {
			continue
		}
		named := s.Number == cfg.Champion.Version || s.Number == cfg.Anchor.Version || s.Number == cfg.Withdrawn
		if left--; (left >= 0 || named) && (newest == nil || s.state.Newer(newest)) {
			newest = s.state
		}
	}
	return newest
}

// recover rebuilds the gate from the records in the store, and offers the versions that await a decision.
func (v *simJudge) recover() error {
	rec, err := v.fence()
	if err != nil {
		return err
	}
	var all []storedVersion
	err = v.store(func(ctx context.Context, b *blob.Bucket) (err error) {
		all, err = readVersions(ctx, b)
		return err
	})
	if err != nil {
		return err
	}
	cfg := gate.Config{Model: modelName, Partitions: v.t.w.cfg.Partitions, Gate: v.t.w.records.asg.Spec.Gate}
	damage := v.loadChampion(rec, &cfg)
	if damage != nil && !retry.IsDataLoss(damage) {
		return damage
	}
	if v.line, err = gate.NewLine(cfg, true, newestState(all, &cfg)); err != nil {
		return v.t.w.fail("a gate cannot be made: %v", err)
	}
	for _, n := range v.line.Answering() {
		if v.cutOf(n) != nil {
			continue
		}
		if err := v.load(n); err != nil && !retry.IsDataLoss(err) {
			return err
		}
	}
	champion := max(cfg.Champion.Version, cfg.Withdrawn)
	if damage != nil {
		if err := v.replaceDamagedChampion(rec); err != nil {
			return err
		}
		champion = v.line.Champion().Version
	}
	for _, s := range all {
		v.next, v.offered[s.Snapshot] = s.Number+1, true
		if s.Number == champion || s.Number < champion && (s.decided || s.Number < champion-2*gate.MaxUnderTest) {
			continue
		}
		if err := v.offerUndecidedVersion(s); err != nil {
			return err
		}
	}
	return nil
}

// loadChampion loads the champion and the anchor that rec names, and stores them in cfg. rec may be nil.
func (v *simJudge) loadChampion(rec *tidemill.Champion, cfg *gate.Config) error {
	if rec == nil {
		return nil
	}
	if rec.Kind == gate.KindWithdraw {
		cfg.Withdrawn = rec.Version
		return nil
	}
	cfg.ByHand, cfg.LiveUpdates = registry.IsOperatorChoice(rec), registry.ChampionAllowsDeltas(rec)
	if err := v.load(rec.Version); err != nil {
		return err
	}
	cfg.Champion = gate.Serving{Version: rec.Version, Cut: v.cutOf(rec.Version)}
	if rec.Anchor == 0 || rec.Anchor == rec.Version {
		return nil
	}
	err := v.load(rec.Anchor)
	if err == nil {
		cfg.Anchor = gate.Serving{Version: rec.Anchor, Cut: v.cutOf(rec.Anchor)}
	} else if !retry.IsDataLoss(err) {
		return err
	}
	return nil
}

// offerUndecidedVersion offers a version that was in the store when judging began, unless it has a final decision or
// has served before.
func (v *simJudge) offerUndecidedVersion(s storedVersion) error {
	d := s.decision.Decision
	if d == tidemill.Rejected || d == tidemill.Superseded {
		return nil
	}
	if s.decided && d != tidemill.Held {
		var served *tidemill.Champion
		err := v.store(func(ctx context.Context, b *blob.Bucket) (err error) {
			served, err = registry.LastPromotion(ctx, b, modelName, s.Number)
			return err
		})
		if err != nil || served != nil {
			return err
		}
	}
	if err := v.load(s.Number); retry.IsDataLoss(err) {
		return nil
	} else if err != nil {
		return err
	}
	return v.offerVersion(v.loaded[s.Number], nil)
}

// replaceDamagedChampion rolls back from the damaged version of rec to the newest intact version that served earlier.
func (v *simJudge) replaceDamagedChampion(rec *tidemill.Champion) error {
	why := fmt.Sprintf("version %d is damaged", rec.Version)
	for {
		from := rec
		err := v.store(func(ctx context.Context, b *blob.Bucket) (err error) {
			chain, _ := registry.ChampionChain(b, modelName)
			rec, err = registry.FallbackChampion(ctx, chain, from)
			return err
		})
		if err != nil || rec == nil {
			return err
		}
		if err = v.prepareUntestedVersion(rec.Version, v.t.n.id()); err == nil {
			return v.step(gate.Fallback{Version: rec.Version, Cut: v.cutOf(rec.Version), Why: why, Mechanics: mechanicsOf(nil)})
		}
		if !retry.IsDataLoss(err) {
			return err
		}
	}
}
