package jobrecord

import "slices"

// DefaultProofRows is the meaning of 0 in Assignment.ProofRows.
const DefaultProofRows = 1000

// IsEvaluationCut reports whether a cut was taken for one of the positions in Assignment.Proofs. A round is never split,
// so that cut is the first one at or after the position. All arguments are sums of offsets; previous is that of the cut
// before.
func IsEvaluationCut(proofs []int64, previous, cut int64) bool {
	return slices.ContainsFunc(proofs, func(at int64) bool { return at == cut || previous < at && at < cut })
}
