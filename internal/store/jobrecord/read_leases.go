package jobrecord

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// Leader returns the trainer that holds the leader lease, or tidemill.ErrNotReady.
func Leader(ctx context.Context, sessions lease.Store) (tidemill.Member, error) {
	var m tidemill.Member
	e, err := sessions.Get(ctx, wire.LeaderKey)
	if errors.Is(err, tidemill.ErrNotFound) {
		return m, fmt.Errorf("no trainer leads at present: %w", tidemill.ErrNotReady)
	}
	if err == nil {
		err = json.Unmarshal(e.Value, &m)
	}
	return m, err
}

// Members lists the processes that hold a session, sorted by name.
func Members(ctx context.Context, sessions lease.Store) ([]wire.Session, error) {
	entries, err := sessions.List(ctx, wire.MemberPrefix)
	if err != nil {
		return nil, err
	}
	out := []wire.Session{}
	for _, e := range entries {
		var s wire.Session
		if err := json.Unmarshal(e.Value, &s); err != nil {
			return nil, fmt.Errorf("session %q: %w: %w", strings.TrimPrefix(e.Key, wire.MemberPrefix), tidemill.ErrCorrupt, err)
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b wire.Session) int { return strings.Compare(a.ID, b.ID) })
	return out, nil
}

// UnreachableMemberPairs lists the pairs of members in which the first cannot reach the second.
func UnreachableMemberPairs(members []wire.Session) []jobs.Blocked {
	var out []jobs.Blocked
	for _, m := range members {
		for _, to := range m.Unreached {
			if to == jobs.StoreNode {
				out = append(out, jobs.Blocked{From: m.ID, To: to, FromAddr: m.Addr})
			} else if i := slices.IndexFunc(members, func(o wire.Session) bool { return o.ID == to }); i >= 0 {
				out = append(out, jobs.Blocked{From: m.ID, To: to, FromAddr: m.Addr, ToAddr: members[i].Addr})
			}
		}
	}
	return out
}

// ReadJudgeLeaseState returns the state that a model's judge has published in its lease. It returns nil if the model currently has
// no judge, or if sessions is nil.
func ReadJudgeLeaseState(ctx context.Context, sessions lease.Store, model string) (*wire.JudgeStatus, error) {
	if sessions == nil {
		return nil, nil
	}
	e, err := sessions.Get(ctx, wire.JudgePrefix+model)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s := new(wire.JudgeStatus)
	if err := json.Unmarshal(e.Value, s); err != nil {
		return nil, fmt.Errorf("the judge's lease for model %q: %w: %w", model, tidemill.ErrCorrupt, err)
	}
	return s, nil
}

// ReadJudgeLeaseStates returns the result of ReadJudgeLeaseState for every model that has a judge, keyed by model. It skips damaged leases.
func ReadJudgeLeaseStates(ctx context.Context, sessions lease.Store) (map[string]*wire.JudgeStatus, error) {
	if sessions == nil {
		return nil, nil
	}
	entries, err := sessions.List(ctx, wire.JudgePrefix)
	all := make(map[string]*wire.JudgeStatus, len(entries))
	for _, e := range entries {
		if s := new(wire.JudgeStatus); json.Unmarshal(e.Value, s) == nil {
			all[strings.TrimPrefix(e.Key, wire.JudgePrefix)] = s
		}
	}
	return all, err
}

// SessionLeases returns the session leases of all members. It skips damaged ones.
func SessionLeases(ctx context.Context, sessions lease.Store) ([]wire.SessionLeaseValue, error) {
	entries, err := sessions.List(ctx, wire.MemberPrefix)
	var all []wire.SessionLeaseValue
	for _, e := range entries {
		var l wire.SessionLeaseValue
		if json.Unmarshal(e.Value, &l) == nil {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, func(a, b wire.SessionLeaseValue) int { return strings.Compare(a.ID, b.ID) })
	return all, err
}

// DescribeMixedReleases says which members run which release. It returns "" if all run the same.
func DescribeMixedReleases(members []wire.Session) string {
	const mostNamed = 3
	byRelease := map[string][]string{}
	for _, m := range members {
		if m.Protocols.Known() {
			release := fmt.Sprintf("%s (protocol %d)", cmp.Or(m.Version, "an unnamed release"), m.Protocols.Max)
			byRelease[release] = append(byRelease[release], m.ID)
		}
	}
	if len(byRelease) < 2 {
		return ""
	}
	var parts []string
	for _, release := range slices.Sorted(maps.Keys(byRelease)) {
		ids := byRelease[release]
		part := release + " on " + strings.Join(ids[:min(len(ids), mostNamed)], ", ")
		if len(ids) > mostNamed {
			part += fmt.Sprintf(" and %d more", len(ids)-mostNamed)
		}
		parts = append(parts, part)
	}
	return "the nodes run mixed releases: " + strings.Join(parts, "; ")
}
