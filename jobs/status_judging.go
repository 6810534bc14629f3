package jobs

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/wire"
)

// verdicts says in sentences how judging a job's model stands: what serves unproven, what the newest version waits for, and what
// to do about it. s is what its judge says, or nil. trains: the job is not over.
func (svc *Service) verdicts(ctx context.Context, model string, serves *tidemill.Champion, s *wire.Judging, trains bool) []string {
	var out []string
	switch {
	case serves == nil:
	case len(serves.Constant) > 0:
		remedy := ""
		if !trains {
			remedy = "; no job trains it any more: submit it again to learn from newer rows"
		}
		out = append(out, fmt.Sprintf("a constant prediction answers in the place of version %d: %s%s", serves.Version, serves.Why, remedy))
	case serves.Provisional:
		out = append(out, fmt.Sprintf("version %d serves provisionally: proof needs more rows", serves.Version))
	}
	if s != nil && s.Watch != "" {
		out = append(out, s.Watch)
	}
	if s != nil && s.Last != 0 {
		return append(out, fmt.Sprintf("version %d is under test: %s", s.Last, s.Waits[s.Last]))
	}
	return append(out, svc.held(ctx, model, serves)...)
}

// withDrift adds to notices what the judge says of columns of which they say nothing.
func withDrift(notices, drift []wire.Notice) []wire.Notice {
	out := slices.Clone(notices)
	for _, d := range drift {
		if !slices.ContainsFunc(notices, func(n wire.Notice) bool { return n.Column == d.Column && d.Column != "" }) {
			out = append(out, d)
		}
	}
	return out
}

// held says why the newest version does not serve, as the last decision on it has it; nothing where it does, where something that was
// preferred to it does, or where that cannot be read.
func (svc *Service) held(ctx context.Context, model string, serves *tidemill.Champion) []string {
	if serves != nil && serves.Kind == registry.ChampionGate {
		if newer, err := registry.VersionsAfter(ctx, svc.cfg.Bucket, model, serves.Version); err != nil || len(newer) == 0 {
			return nil // a look-up, where a list takes one for each file of each version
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
