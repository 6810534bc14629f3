package trainer

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// proofs returns the places at which a job takes a cut in any case. After the rows that were there when it was submitted there is one each
// time that it has learned a quarter more: many rows may come at once, and the versions made among them tell how well the line of them does.
func proofs(a *tidemill.Assignment) []int64 {
	if len(a.Proofs) == 0 {
		return []int64{a.Proof}
	}
	if a.Spec.Gate.Every > 0 || a.Spec.Train.Snapshot.Rows > 0 { // its versions have a pace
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

// cutsBacklogs reports whether a job makes versions within each later backlog. A job whose versions have a pace of their own does not.
func cutsBacklogs(a *tidemill.Assignment) bool {
	return a.Spec.Gate.Lined() && a.Spec.Gate.Every == 0 && a.Spec.Train.Snapshot.Rows == 0
}

// Such cuts begin with the first leastProven rows. From mostProven rows on what is known is good enough to speak for what comes, and versions
// have their usual pace (youngRows in the judge).
const (
	leastProven = 20
	mostProven  = 10_000
)
