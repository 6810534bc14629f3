package jobrecord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/wire"
)

// Leader returns the leading trainer as the lease store knows it, or tidemill.ErrNotReady.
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

// Members lists the processes that hold a session, by name.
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

// Blocked lists who of members cannot call whom.
func Blocked(members []wire.Session) []wire.Blocked {
	var out []wire.Blocked
	for _, m := range members {
		for _, to := range m.Unreached {
			if to == wire.StoreNode {
				out = append(out, wire.Blocked{From: m.ID, To: to, FromAddr: m.Addr})
			} else if i := slices.IndexFunc(members, func(o wire.Session) bool { return o.ID == to }); i >= 0 {
				out = append(out, wire.Blocked{From: m.ID, To: to, FromAddr: m.Addr, ToAddr: members[i].Addr})
			}
		}
	}
	return out
}

// Judging returns how judging a model stands, as the process that judges it says; nil: nobody does at present, or there are no sessions.
func Judging(ctx context.Context, sessions lease.Store, model string) (*wire.Judging, error) {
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
	s := new(wire.Judging)
	if err := json.Unmarshal(e.Value, s); err != nil {
		return nil, fmt.Errorf("the lease of who judges model %q: %w: %w", model, tidemill.ErrCorrupt, err)
	}
	return s, nil
}

// Judges returns Judging for all models that have a judge, by model. A damaged lease is left out.
func Judges(ctx context.Context, sessions lease.Store) (map[string]*wire.Judging, error) {
	if sessions == nil {
		return nil, nil
	}
	entries, err := sessions.List(ctx, wire.JudgePrefix)
	all := make(map[string]*wire.Judging, len(entries))
	for _, e := range entries {
		if s := new(wire.Judging); json.Unmarshal(e.Value, s) == nil {
			all[strings.TrimPrefix(e.Key, wire.JudgePrefix)] = s
		}
	}
	return all, err
}

// Oldest names the members with the oldest programs.
type Oldest struct {
	Rules   int      // the newest edition of the rules that every member knows
	Members []string // those that know no newer one, sorted; none if all know tidemill.RulesNow
}

// OldestMembers returns which edition of the rules all processes that hold a session know.
func OldestMembers(ctx context.Context, sessions lease.Store) (Oldest, error) {
	o := Oldest{Rules: tidemill.RulesNow}
	entries, err := sessions.List(ctx, wire.MemberPrefix)
	for _, e := range entries {
		var l wire.Lease
		if json.Unmarshal(e.Value, &l) != nil || l.Knows() >= tidemill.RulesNow || l.Knows() > o.Rules {
			continue
		}
		if l.Knows() < o.Rules {
			o = Oldest{Rules: l.Knows()}
		}
		o.Members = append(o.Members, l.ID)
	}
	slices.Sort(o.Members)
	return o, err
}
