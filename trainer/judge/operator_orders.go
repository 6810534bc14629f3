package judge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// Order is a promote or rollback by an operator.
type Order struct {
	Kind  string // gate.KindPromote or gate.KindRollback
	Model string
	// Version is the version that is to serve. In a rollback, 0 means the last good one. In a promote, 0 means the
	// newest version, and returns control to the gate.
	Version int64
	By, Why string
}

// Hand carries out operators' orders. The champion record that it returns has been stored.
type Hand interface {
	ByHand(ctx context.Context, o Order) (tidemill.Champion, error)
}

// ByHand implements Hand. It forwards the order to the holder of the model's lease. If there is none, this process
// acquires the lease. The model needs no job.
func (j *Judge) ByHand(ctx context.Context, o Order) (tidemill.Champion, error) {
	if err := snapshot.CheckName("model", o.Model); err != nil {
		return tidemill.Champion{}, err
	}
	if o.Version != 0 {
		if _, err := registry.ReadVersionMetadata(ctx, j.cfg.Bucket, o.Model, o.Version); err != nil {
			return tidemill.Champion{}, err
		}
	} else if o.Kind != gate.KindPromote { // fail at once if there is none; the model's judge chooses again
		if _, err := j.lastGoodChampion(ctx, o.Model, func(int64) error { return nil }); err != nil {
			return tidemill.Champion{}, err
		}
	}
	for wait := (retry.Backoff{First: 20 * time.Millisecond, Most: time.Second / 2}); ; wait.Wait(ctx) {
		rec, err := j.tryPromoteOrRollback(ctx, o)
		if err == nil || ctx.Err() != nil || !errors.Is(err, tidemill.ErrNotReady) && !errors.Is(err, tidemill.ErrUnavailable) {
			return rec, err
		}
		// The previous judge has just released the model, or its lease has yet to expire.
	}
}

// tryPromoteOrRollback makes one attempt to carry out an operator's promote or rollback. Judge.ByHand retries it.
func (j *Judge) tryPromoteOrRollback(ctx context.Context, o Order) (tidemill.Champion, error) {
	none := tidemill.Champion{}
	late := func() error {
		return fmt.Errorf("%s of %s: %w: %w", o.Kind, o.Model, tidemill.ErrUnavailable, ctx.Err())
	}
	s, err := jobrecord.ReadJudgeLeaseState(ctx, j.cfg.Sessions, o.Model)
	if err != nil {
		return none, err
	}
	if s != nil && s.Judge.ID != j.cfg.Member.ID {
		if j.cfg.Peer == nil {
			return none, fmt.Errorf("model %s is judged by %s: %w", o.Model, s.Judge.ID, tidemill.ErrNotReady)
		}
		peer, err := j.cfg.Peer(ctx, s.Judge)
		if err != nil {
			return none, err
		}
		return peer.ByHand(ctx, o)
	}
	type answer struct {
		rec tidemill.Champion
		err error
	}
	done := make(chan answer, 1)
	abandoned := ctx.Err
	a := modelJudgeRequest{o.Model, modelJudgeTask{
		do: func(ctx context.Context, r *modelJudge) error {
			if abandoned() != nil { // the caller gave up while the order waited for its turn
				return nil
			}
			rec, err := r.promoteOrRollBack(ctx, o)
			done <- answer{rec, err}
			if errors.Is(err, tidemill.ErrFenced) {
				return err // another judge has written a champion record, so the run restarts
			}
			return nil
		},
		drop: func() {
			done <- answer{err: fmt.Errorf("another process has taken over the judging of model %s: %w", o.Model, tidemill.ErrNotReady)}
		},
	}}
	if !j.deliverToModelJudge(a) {
		select {
		case j.requests <- a:
		case <-ctx.Done():
			return none, late()
		}
	}
	select {
	case a := <-done:
		return a.rec, a.err
	case <-ctx.Done():
		return none, late()
	}
}

// promoteOrRollBack carries out an operator's promote or rollback, and returns the new champion record.
func (r *modelJudge) promoteOrRollBack(ctx context.Context, o Order) (tidemill.Champion, error) {
	if o.Version == 0 && o.Kind == gate.KindPromote {
		return r.endOperatorOverride(ctx, o)
	}
	order := gate.ByHand{Kind: o.Kind, By: o.By, Why: o.Why}
	prepare := func(version int64) (err error) {
		order.Version = version
		order.Cut, order.Mechanics, err = r.prepareUntestedVersion(ctx, version, o.By)
		return err
	}
	var err error
	if o.Version == 0 {
		o.Version, err = r.j.lastGoodChampion(ctx, r.model, prepare)
	} else {
		err = prepare(o.Version)
	}
	if err != nil {
		return tidemill.Champion{}, err
	}
	outs, err := r.policy.Step(ctx, order)
	if err != nil {
		return tidemill.Champion{}, err
	}
	for _, out := range outs {
		if out.Champion != nil {
			return *out.Champion, nil
		}
		if out.Decision.Version == o.Version {
			return tidemill.Champion{}, tidemill.Invalid("version %d was not made champion: %s", "", o.Version, out.Decision.Reason)
		}
	}
	return tidemill.Champion{}, tidemill.Invalid("version %d was not made champion", "", o.Version)
}

// endOperatorOverride ends an operator's choice of champion. The job's newest version serves, and the gate decides again.
func (r *modelJudge) endOperatorOverride(ctx context.Context, o Order) (tidemill.Champion, error) {
	if !task.Gate.In(&r.rows.Spec) {
		numbers, err := registry.ListVersions(ctx, r.j.cfg.Bucket, r.model)
		if err != nil || len(numbers) == 0 {
			return tidemill.Champion{}, cmp.Or(err, tidemill.Invalid("model %s has no version", "", r.model))
		}
		// With the gate as its author, the record is not a manual choice.
		why := fmt.Sprintf("%s (%s lets the newest version serve again)", o.Why, o.By)
		return r.promoteOrRollBack(ctx, Order{Kind: o.Kind, Model: o.Model, Version: slices.Max(numbers), By: registry.ChampionGate, Why: why})
	}
	outs, err := r.policy.Step(ctx, gate.Release{By: o.By, Why: o.Why})
	if err != nil {
		return tidemill.Champion{}, err
	}
	return *outs[len(outs)-1].Champion, nil
}

// prepareUntestedVersion prepares a version to serve without a test. It loads and checks the version, protects it from
// retention on behalf of the user by, and returns its cut in the evaluation topic.
func (r *modelJudge) prepareUntestedVersion(ctx context.Context, version int64, by string) (tidemill.Cut, gate.Mechanics, error) {
	b := r.j.cfg.Bucket
	files, err := r.j.cfg.Tables.ReadAndVerify(ctx, b, r.model, version)
	if err != nil {
		return nil, gate.Mechanics{}, err
	}
	if err := registry.ProtectFromRetirement(ctx, b, r.model, version, by, time.Now()); err != nil {
		return nil, gate.Mechanics{}, err
	}
	checks, err := r.models.CheckAndAddVersion(files)
	return r.rows.PaddedVersionCut(&files.Version, &files.Spec), checks, err
}

// lastGoodChampion returns the most recent former champion that was not replaced as bad, and in which the
// function load finds no damage.
func (j *Judge) lastGoodChampion(ctx context.Context, model string, load func(version int64) error) (int64, error) {
	chain, err := registry.ChampionChain(j.cfg.Bucket, model)
	if err != nil {
		return 0, err
	}
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return 0, err
	}
	var (
		search goodChampionSearch
		damage error
	)
	for _, n := range slices.Backward(numbers) {
		c, err := registry.ReadChampion(ctx, chain, n)
		if err != nil && !retry.IsDataLoss(err) {
			return 0, err
		}
		if !search.isNewGoodVersion(&c) {
			continue
		}
		if err = load(c.Version); err == nil {
			return c.Version, nil
		}
		if !retry.IsDataLoss(err) {
			return 0, err
		}
		damage = cmp.Or(damage, err)
	}
	switch {
	case damage != nil:
		return 0, fmt.Errorf("model %q has no earlier champion that is intact: %w", model, damage)
	case search.bad > 0:
		return 0, fmt.Errorf("model %q has no earlier champion to roll back to, apart from %d that were replaced as bad; to serve one anyway, give its number: %w", model, search.bad, tidemill.ErrNotFound)
	}
	return 0, fmt.Errorf("model %q has no earlier champion to roll back to: %w", model, tidemill.ErrNotFound)
}

// goodChampionSearch goes through a model's champion records, newest first.
type goodChampionSearch struct {
	seen     map[int64]bool
	returned bool  // the last record went back to an earlier version
	ceiling  int64 // the lowest version that a record went back to; 0 if none did
	bad      int   // number of versions that were passed over as bad
}

// isNewGoodVersion reports whether a record names a good version that does not serve now, and that no later record has named.
//
// A version is bad if it was withdrawn, or if a rollback has replaced it. A rollback also counts against all versions
// after the one that it returned to, because it is not known when the damage began.
func (s *goodChampionSearch) isNewGoodVersion(c *tidemill.Champion) bool {
	if c.Version == 0 { // a fence, or a damaged record
		return false
	}
	known := s.seen == nil || s.seen[c.Version] // the first record names the serving version
	bad := s.returned || c.Kind == gate.KindWithdraw || s.ceiling > 0 && c.Version > s.ceiling
	if s.seen == nil {
		s.seen = map[int64]bool{}
	}
	s.seen[c.Version], s.returned = true, c.Kind == gate.KindRollback || c.Frozen
	if s.returned && (s.ceiling == 0 || c.Version < s.ceiling) {
		s.ceiling = c.Version
	}
	if bad && !known {
		s.bad++
	}
	return !bad && !known
}
