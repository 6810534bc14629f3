package trainer

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// evaluationCutPositions returns the positions, as sums of offsets, at which a job takes a snapshot regardless of its interval. After
// the initial backlog there is one each time the trained rows have grown by a quarter. Even if many rows arrive at
// once, the gate then has a series of versions to evaluate on them.
func evaluationCutPositions(a *tidemill.Assignment) []int64 {
	if len(a.Proofs) == 0 {
		return []int64{a.Proof}
	}
	if a.Spec.Gate.Every > 0 || a.Spec.Train.Snapshot.Rows > 0 { // the spec sets the interval between versions
		return a.Proofs
	}
	out := slices.Clone(a.Proofs)
	begin := tidemill.Cut(a.Spec.Stream.Offsets).Rows()
	for at := out[len(out)-1]; at-begin < mostProven; {
		at += max(leastProven, (at-begin)/4)
		out = append(out, at)
	}
	return out
}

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
