package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// gateSummary returns sentences for Status.Gate: whether the champion is unproven, why the newest version is undecided,
// and the action that the user can take. s is the judge's reported state, or nil. trains is true if the job has not
// ended.
func (svc *Service) gateSummary(ctx context.Context, model string, serves *tidemill.Champion, s *wire.JudgeStatus, trains bool) []string {
	var out []string
	switch {
	case serves == nil:
	case len(serves.Constant) > 0:
		out = append(out, whyBaselineServes(serves, trains))
	case serves.Provisional:
		out = append(out, fmt.Sprintf("version %d serves provisionally: proof needs more rows", serves.Version))
	}
	if s != nil && s.Watch != "" {
		out = append(out, s.Watch)
	}
	if s != nil && s.Sampling != "" {
		out = append(out, s.Sampling)
	}
	if s != nil && s.Last != 0 {
		return append(out, fmt.Sprintf("version %d is under test: %s", s.Last, s.Waits[s.Last]))
	}
	return append(out, svc.whyNotServing(ctx, model, serves)...)
}

// withDriftNotices adds the judge's drift notices to notices, except for columns that already have a notice.
func withDriftNotices(notices, drift []jobs.Notice) []jobs.Notice {
	out := slices.Clone(notices)
	for _, d := range drift {
		if !slices.ContainsFunc(notices, func(n jobs.Notice) bool { return n.Column == d.Column && d.Column != "" }) {
			out = append(out, d)
		}
	}
	return out
}

// whyNotServing explains why the newest version does not serve, based on the last decision about it. It returns nil if
// that version serves, if a version that was preferred to it serves, or if the decision cannot be read.
func (svc *Service) whyNotServing(ctx context.Context, model string, serves *tidemill.Champion) []string {
	if serves != nil && serves.Kind == registry.ChampionGate {
		if newer, err := registry.ConsecutiveVersionsAfter(ctx, svc.cfg.Bucket, model, serves.Version); err != nil || len(newer) == 0 {
			return nil // return early: this check costs one lookup, while listing versions costs one per file
		}
	}
	numbers, err := registry.ListVersions(ctx, svc.cfg.Bucket, model)
	if err != nil || len(numbers) == 0 {
		return nil
	}
	last := numbers[len(numbers)-1]
	if serves != nil && last <= serves.Version {
		return nil
	}
	d, err := registry.ReadDecision(ctx, svc.cfg.Bucket, model, last)
	switch {
	case err != nil:
		return nil
	case serves == nil:
		return []string{fmt.Sprintf("no version serves; version %d is %s: %s", last, d.Decision, d.Reason)}
	case d.Decision == tidemill.Held:
		return []string{fmt.Sprintf("version %d is held: %s", last, d.Reason)}
	}
	return nil
}

// whyBaselineServes says why the baseline serves.
func whyBaselineServes(serves *tidemill.Champion, trains bool) string {
	remedy := ""
	if !trains {
		remedy = "; no job trains it any more: submit it again to learn from newer rows"
	}
	return fmt.Sprintf("the baseline serves instead of version %d: %s%s", serves.Version, serves.Why, remedy)
}

// judgedWithin is how long a version may wait for the judge before that is a problem.
const judgedWithin = 30 * time.Second

// describeOverdueVersion describes the job's oldest version that the judge has not taken up in time, or returns "". seen is the newest
// version that the judge has reported.
func (svc *Service) describeOverdueVersion(ctx context.Context, a *tidemill.Assignment, serves *tidemill.Champion, seen int64) string {
	if serves != nil {
		seen = max(seen, serves.Version)
	}
	b, model := svc.cfg.Bucket, a.Spec.Model
	numbers, _ := registry.ConsecutiveVersionsAfter(ctx, b, model, seen) // an error of the store has already failed the status
	for _, n := range numbers {
		if _, err := registry.ReadDecision(ctx, b, model, n); !errors.Is(err, tidemill.ErrNotFound) {
			continue
		}
		v, err := registry.ReadVersionMetadata(ctx, b, model, n)
		if err != nil || v.Lineage != a.Lineage {
			continue
		}
		if waited := time.Since(v.Created); waited > judgedWithin {
			return fmt.Sprintf("version %d has waited %v for the judge", n, waited.Round(time.Second))
		}
		break
	}
	return ""
}
