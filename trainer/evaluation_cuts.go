package trainer

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// evaluationCutPositions returns the positions, as sums of offsets, at which a job takes a snapshot regardless of its interval. After
// the initial backlog there is one each time the trained rows have grown by a quarter. Even if many rows arrive at
// once, the gate then has a series of versions to evaluate on them. spacing is that of the model's budget.
func evaluationCutPositions(a *tidemill.Assignment, spacing int64) []int64 {
	if len(a.Proofs) == 0 {
		return []int64{a.Proof}
	}
	if a.Spec.Gate.Every > 0 || a.Spec.Train.Snapshot.Rows > 0 { // the spec sets the interval between versions
		return a.Proofs
	}
	out := slices.Clone(a.Proofs)
	if spacing > 0 && !a.FewVersions && a.Spec.Label.Delay.IsZero() { // the gate needs all planned versions of other jobs
		out = spacedCuts(out, spacing)
	}
	begin := tidemill.Cut(a.Spec.Stream.Offsets).Rows()
	for at := out[len(out)-1]; at-begin < mostProven; {
		at += max(leastProven, spacing, (at-begin)/4)
		out = append(out, at)
	}
	return out
}

// spacedCuts drops the cuts of an initial backlog that follow another too closely. It keeps the first, the last and about two
// between them, so that the gate tests several versions, from the same row on.
func spacedCuts(cuts []int64, spacing int64) []int64 {
	last := cuts[len(cuts)-1]
	spacing = min(spacing, (last-cuts[0])/4)
	kept := []int64{cuts[0]}
	for _, at := range cuts[1:] {
		if at == last || min(at-kept[len(kept)-1], last-at) >= spacing {
			kept = append(kept, at)
		}
	}
	return kept
}

// versionSpacing returns the least number of rows between the versions that the job plans, or 0.
func (r *jobRunner) versionSpacing() int64 { return r.model.Load().Budget().VersionSpacing }

// makesVersionsInBacklogs reports whether a job makes versions within each backlog after the initial one. It does not if the spec
// sets the interval between versions.
func makesVersionsInBacklogs(a *tidemill.Assignment) bool {
	return a.Spec.Gate.Lined() && a.Spec.Gate.Every == 0 && a.Spec.Train.Snapshot.Rows == 0
}

// The additional snapshots that the function proofs schedules are at least leastProven rows apart. They stop at
// mostProven rows, when a version is good enough to represent the job on later rows (youngRows in the judge).
const (
	leastProven = 20
	mostProven  = 10_000
)
