package registry

import (
	"context"
	"encoding/json"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
)

// This file reads the state that the judge stores with its decisions.

// recentDecisions is the number of decisions that are searched for the judge's newest state. A step of the gate may decide on the
// newest version or on the one before it.
const recentDecisions = 3

// newestDecisions returns the last decision on each of the newest decided versions, for at most recentDecisions
// versions. numbers must be in ascending order.
func newestDecisions(ctx context.Context, b *blob.Bucket, model string, numbers []int64) ([]tidemill.Decision, error) {
	var out []tidemill.Decision
	for i := len(numbers) - 1; i >= 0 && len(out) < recentDecisions; i-- {
		d, err := ReadDecision(ctx, b, model, numbers[i])
		if err == nil {
			out = append(out, d)
		} else if !isMissingOrDamaged(err) {
			return nil, err
		}
	}
	return out, nil
}

// versionsForDelayedLabels returns the versions that the gate keeps for scoring rows whose labels arrive with a delay (see
// judge/gate.LineState).
func versionsForDelayedLabels(ctx context.Context, b *blob.Bucket, model string, versions []VersionRetentionState) ([]int64, error) {
	numbers := make([]int64, len(versions))
	for i, v := range versions {
		numbers[i] = v.Number
	}
	decided, err := newestDecisions(ctx, b, model, numbers)
	var out []int64
	for _, d := range decided {
		var state struct {
			Delayed struct{ Marks []struct{ Version int64 } }
		}
		if json.Unmarshal(d.Line, &state) == nil {
			for _, m := range state.Delayed.Marks {
				out = append(out, m.Version)
			}
		}
	}
	return out, err
}

// ReadServedLossSummary returns the summary of a model's serving loss, or nil if there is none. serves is the model's last champion
// record, and current is the summary in its judge's lease; either may be nil. If current is nil or refers to another
// champion, ReadServedLossSummary uses the newest decision that has a summary for this champion.
func ReadServedLossSummary(ctx context.Context, b *blob.Bucket, model string, serves *tidemill.Champion, current *tidemill.ServedLoss) (*tidemill.ServedLoss, error) {
	var named, champion int64
	if serves != nil {
		named = serves.Version
		if len(serves.Constant) == 0 {
			champion = named
		}
	}
	if current != nil && current.Version == champion {
		return current, nil
	}
	numbers, err := ConsecutiveVersionsAfter(ctx, b, model, named)
	// the next versions may have been compacted, leaving a gap
	if err == nil && len(numbers) == 0 && (serves == nil || serves.Kind != ChampionGate) {
		numbers, err = ListVersions(ctx, b, model)
	}
	if err != nil {
		return nil, err
	}
	decided, err := newestDecisions(ctx, b, model, numbers)
	if err != nil {
		return nil, err
	}
	if named != 0 {
		own, err := newestDecisions(ctx, b, model, []int64{named})
		if err != nil {
			return nil, err
		}
		decided = append(decided, own...)
	}
	decided = slices.DeleteFunc(decided, func(d tidemill.Decision) bool { return d.Served == nil || d.Served.Version != champion })
	if len(decided) == 0 {
		return nil, nil
	}
	return slices.MaxFunc(decided, func(a, b tidemill.Decision) int { return a.At.Compare(b.At) }).Served, nil
}
