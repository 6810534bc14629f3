package judge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/book"
	"github.com/tidemill/tidemill/trainer/judge/internal/line"
)

// recover rebuilds the run's state from the store.
func (r *modelJudge) recover(ctx context.Context) error {
	r.close()
	r.job, _ = r.j.jobOf(r.model)
	numbers, newest, err := r.listVersionsAndReadNewest(ctx)
	if err != nil {
		return err
	}
	if err := r.rows.Open(ctx, newest); err != nil {
		return err
	}
	rec, err := r.records.Fence(ctx)
	if err != nil {
		return err
	}
	cfg := gate.Config{Model: r.model, Partitions: r.rows.Parts, Gate: r.rows.Spec.Gate, Delay: r.rows.Spec.Label.Delay, Regression: engine.ShowsRMSE(&r.rows.Spec)}
	cfg.LossName = engine.OtherLossName(&r.rows.Spec)
	cfg.OwnBaseline = task.OwnBaselineName(&r.rows.Spec)
	cfg.GraphLoss = r.rows.Spec.Architecture.GraphLoss
	cfg.NoLabel = !task.Gate.In(&r.rows.Spec)
	damage := r.loadChampion(ctx, rec, &cfg)
	if damage != nil && !retry.IsDataLoss(damage) {
		return damage
	}
	if err := r.rows.ResetBaseline(ctx, &snapshot.VersionFiles{Version: newest.Version, Spec: newest.Spec}); err != nil {
		return err
	}
	cfg.From, r.ended = r.rows.Learned(), false // the champion is monitored on the rows after the newest snapshot
	r.rows.ResumeDriftDetection(ctx, newest.Version.Lineage, cfg.From, rec != nil && !r.job.over && len(numbers) > 1)
	p, err := newGateDriver(ctx, r, cfg, newest.Version.Lineage)
	if err != nil {
		return err
	}
	r.policy = p
	champion := max(cfg.Champion.Version, cfg.Withdrawn)
	if damage != nil {
		if champion, err = r.replaceDamagedChampion(ctx, rec, damage); err != nil {
			return err
		}
	}
	for i, n := range numbers {
		r.seen = n
		if n == champion || n < champion-2*gate.MaxUnderTest {
			continue
		}
		if n < champion { // an older version needs a decision only if the previous judge died before it wrote one
			if _, err := registry.ReadDecision(ctx, r.j.cfg.Bucket, r.model, n); err == nil || errors.Is(err, tidemill.ErrCorrupt) {
				continue
			} else if !errors.Is(err, tidemill.ErrNotFound) {
				return err
			}
		}
		if err := r.offerOrSkipVersion(ctx, n, len(numbers)-i, r.offerUndecidedVersion); err != nil {
			return err
		}
	}
	return nil
}

// newGateDriver returns the policy for the model's kind of gate. No other code in this package depends on that kind.
func newGateDriver(ctx context.Context, r *modelJudge, cfg gate.Config, lineage string) (gateDriver, error) {
	if !cfg.Gate.Lined() {
		return book.New(book.Config{Gate: cfg, Rows: r.rows, Models: r.models, Records: r.records, Logger: r.log, Free: r.j.cfg.free})
	}
	running := r.job.name
	if r.job.over {
		running = ""
	}
	job, err := r.j.readJobSummary(ctx, r.model, r.rows.Job)
	if err != nil {
		return nil, err
	}
	if job.lineage != lineage { // a newer job has the name, and no version yet
		job = jobSummary{}
	}
	cfg.FewVersions, cfg.Binary = job.fewVersions, task.ObjectiveOf(&r.rows.Spec).IsBinary() && cfg.LossName == ""
	cfg.LateVersions = job.proofRows > 0
	return line.New(ctx, line.Config{
		Gate: cfg, Lineage: lineage, Running: running, Rows: r.rows, Models: r.models, Records: r.records, Relay: r.j.deltaRelayFor(r.model), Logger: r.log,
		ProofRows: cmp.Or(job.proofRows, jobrecord.DefaultProofRows), Proofs: len(job.proofs),
		Backlog: func(ctx context.Context, job string) (int64, error) {
			t, err := r.j.readJobSummary(ctx, r.model, job)
			return t.backlog, err
		},
		Rivals:   func() map[string]string { return r.j.rivalsOf(r.model) },
		Requests: func(ctx context.Context) *skew.RequestColumnStats { return r.j.reports.MergedReport(ctx, r.model) },
		Presence: func(ctx context.Context) (*skew.ColumnPresence, error) {
			return skew.MeasureColumnPresence(ctx, r.j.cfg.Source, &r.rows.Spec)
		},
	})
}

// loadChampion loads the champion and the anchor named by rec, which may be nil, and stores them in cfg. If the
// champion is damaged or gone, the error satisfies retry.IsDataLoss.
func (r *modelJudge) loadChampion(ctx context.Context, rec *tidemill.Champion, cfg *gate.Config) (err error) {
	if rec == nil {
		return nil
	}
	if rec.Kind == gate.KindWithdraw {
		cfg.Withdrawn = rec.Version
		return nil
	}
	cfg.Provisional, cfg.ByHand, cfg.LiveUpdates = rec.Provisional, registry.IsOperatorChoice(rec), registry.ChampionAllowsDeltas(rec)
	if cfg.Champion, err = r.loadVersionIntoCache(ctx, rec.Version); err != nil || rec.Anchor == 0 || rec.Anchor == rec.Version {
		return err
	}
	if cfg.Anchor, err = r.loadVersionIntoCache(ctx, rec.Anchor); retry.IsDataLoss(err) {
		r.log.Error("the anchor version is damaged; candidates are compared only with the champion", "version", rec.Anchor, "err", err)
		return nil
	}
	return err
}

// loadVersionIntoCache reads a version into the cache.
func (r *modelJudge) loadVersionIntoCache(ctx context.Context, n int64) (gate.Serving, error) {
	files, err := r.models.Read(ctx, n)
	if err == nil {
		err = r.models.Load(files)
	}
	if err != nil {
		return gate.Serving{}, err
	}
	cut, err := r.rows.VersionCutCappedAtEnd(ctx, files)
	return gate.Serving{Version: n, Cut: cut}, err
}

// offerUndecidedVersion offers a version that was in the store when judging began, unless it has a final decision.
func (r *modelJudge) offerUndecidedVersion(ctx context.Context, n int64) error {
	b := r.j.cfg.Bucket
	v, err := registry.ReadVersionMetadata(ctx, b, r.model, n)
	if err != nil && !retry.IsDataLoss(err) {
		return err
	}
	if err == nil && !r.job.isCandidateVersion(&v) {
		return nil
	}
	d, err := registry.ReadDecision(ctx, b, r.model, n)
	if err == nil && (d.Decision == tidemill.Rejected || d.Decision == tidemill.Superseded) {
		return nil
	}
	if err != nil && !retry.IsDataLoss(err) {
		return err
	}
	if !errors.Is(err, tidemill.ErrNotFound) && d.Decision != tidemill.Held {
		// do not offer a version that has served before, because it must have been rolled back since
		if served, err := registry.LastPromotion(ctx, b, r.model, n); err != nil || served != nil {
			return err
		}
	}
	// The version is undecided or held, its decision is damaged, or its judge died between the decision and the champion record.
	files, err := r.models.Read(ctx, n)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		if !errors.Is(err, tidemill.ErrNotFound) { // ErrNotFound means that retention has deleted the version
			r.log.Warn("a version cannot be read", "version", n, "err", err)
		}
		return nil
	}
	return r.policy.Offer(ctx, files, false)
}

// listVersionsAndReadNewest returns the numbers of the model's versions, and the manifest of the newest readable one. It prefers a version of the model's
// own job to imports and copies.
func (r *modelJudge) listVersionsAndReadNewest(ctx context.Context) ([]int64, *snapshot.VersionManifest, error) {
	numbers, err := registry.ListVersions(ctx, r.j.cfg.Bucket, r.model)
	if err != nil {
		return nil, nil, err
	}
	var outside *snapshot.VersionManifest
	for _, n := range slices.Backward(numbers) {
		m, err := snapshot.ReadVersionManifest(ctx, r.j.cfg.Bucket, r.model, n)
		switch {
		case err != nil && !retry.IsDataLoss(err):
			return nil, nil, err
		case err != nil:
		case !m.Version.Outside():
			return numbers, m, nil
		// Prefer an import with windowed aggregates, because the rows computed for its spec also suit a version without
		// them.
		case outside == nil, m.Version.Imported() && m.Spec.Remembers() && !outside.Spec.Remembers():
			outside = m
		}
	}
	if outside == nil {
		return nil, nil, errNone
	}
	return numbers, outside, nil
}

// replaceDamagedChampion replaces the damaged champion of rec by the newest intact former champion with a lower number, and returns that version.
// It returns 0 if there is none. The next version that beats the baseline then serves.
func (r *modelJudge) replaceDamagedChampion(ctx context.Context, rec *tidemill.Champion, damage error) (int64, error) {
	r.log.Error("the serving version is damaged", "version", rec.Version, "err", damage)
	why := fmt.Sprintf("version %d, which served, cannot be read any more: %v", rec.Version, damage)
	for {
		var err error
		if rec, err = registry.FallbackChampion(ctx, r.records.Champions(), rec); err != nil {
			return 0, err
		}
		if rec == nil {
			r.log.Error("no earlier champion is intact; the next version that beats the baseline will serve")
			return 0, nil
		}
		cut, checks, err := r.prepareUntestedVersion(ctx, rec.Version, r.j.cfg.Member.ID)
		if err == nil {
			var outs []gate.Outcome
			if outs, err = r.policy.Step(ctx, gate.Fallback{Version: rec.Version, Cut: cut, Why: why, Mechanics: checks}); len(outs) > 0 {
				return r.policy.Rule().Champion().Version, err // the gate has accepted the fallback, so any error comes from the store
			}
		}
		if !retry.IsDataLoss(err) && !errors.Is(err, tidemill.ErrInvalid) {
			return 0, err
		}
		r.log.Warn("an earlier champion cannot serve either", "version", rec.Version, "err", err)
	}
}
