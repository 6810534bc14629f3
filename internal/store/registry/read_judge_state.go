package registry

import (
	"context"
	"encoding/json"
	"slices"
	"time"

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

// A TimedLoss is a model's served loss, and the time at which it was measured. Loss is nil if there is none.
type TimedLoss struct {
	Loss *tidemill.ServedLoss
	At   time.Time
}

// ReadServedLoss returns a model's served loss. serves is the model's last champion record, or nil, and current is the loss in its
// judge's lease. If that is missing or of another champion, the result is from the newest decision that has a loss for this champion.
func ReadServedLoss(ctx context.Context, b *blob.Bucket, model string, serves *tidemill.Champion, current TimedLoss) (TimedLoss, error) {
	if _, champion := versionsOfRecord(serves); current.Loss != nil && current.Loss.Version == champion {
		return current, nil
	}
	d, err := ReadDecisionWithServedLoss(ctx, b, model, serves)
	return TimedLoss{d.Served, d.At}, err
}

// versionsOfRecord returns the version that a champion record names, and the version that serves, which is 0 for the baseline.
// serves may be nil.
func versionsOfRecord(serves *tidemill.Champion) (named, champion int64) {
	switch {
	case serves == nil:
		return 0, 0
	case len(serves.Constant) > 0:
		return serves.Version, 0
	}
	return serves.Version, serves.Version
}

// ReadDecisionWithServedLoss returns the newest decision that has a summary of the serving loss for the champion in serves, which may
// be nil. It returns the zero value if there is none.
func ReadDecisionWithServedLoss(ctx context.Context, b *blob.Bucket, model string, serves *tidemill.Champion) (none tidemill.Decision, err error) {
	named, champion := versionsOfRecord(serves)
	numbers, err := ConsecutiveVersionsAfter(ctx, b, model, named)
	// the next versions may have been compacted, leaving a gap
	if err == nil && len(numbers) == 0 && (serves == nil || serves.Kind != ChampionGate) {
		numbers, err = ListVersions(ctx, b, model)
	}
	if err != nil {
		return none, err
	}
	decided, err := newestDecisions(ctx, b, model, numbers)
	if err != nil {
		return none, err
	}
	if named != 0 {
		own, err := newestDecisions(ctx, b, model, []int64{named})
		if err != nil {
			return none, err
		}
		decided = append(decided, own...)
	}
	decided = slices.DeleteFunc(decided, func(d tidemill.Decision) bool { return d.Served == nil || d.Served.Version != champion })
	if len(decided) == 0 {
		return none, nil
	}
	return slices.MaxFunc(decided, func(a, b tidemill.Decision) int { return a.At.Compare(b.At) }), nil
}
