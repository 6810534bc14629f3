package jobs

import (
	"slices"
	"sort"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

// This file chooses the cuts of a job that learns a finished file (Submission.FewVersions). Such a job leaves out the early
// versions, and the gate tests each of the others on more rows.

const (
	// The gate tests at least a tenth of the rows, or maxTestRows if that is less.
	maxTestRows = 50_000
	// A version scores at least rowsAtDelay rows at the label delay, however short that is.
	rowsAtDelay = 100
)

// canMakeFewVersions reports whether all rows of a job exist, and its spec leaves the interval between versions open. The
// argument next holds the topic's end offsets.
func canMakeFewVersions(s *tidemill.Spec, next tidemill.Cut) bool {
	complete := s.Train.End != nil && next.Max(s.Train.End).Rows() == next.Rows()
	return complete && s.Gate.Every == 0 && s.Train.Snapshot.Rows == 0
}

// fewGateCuts returns Assignment.Proofs and Assignment.ProofRows. The gate gets at least as many rows as from usual, the
// positions of a job with all versions. The served loss gets the last third of the rows. The argument delay is the result
// of labelDelayInRows.
func fewGateCuts(s *tidemill.Spec, usual []int64, delay int64) (proofs []int64, proofRows int64) {
	begin := tidemill.Cut(s.Stream.Offsets).Rows()
	rows := usual[len(usual)-1] - begin
	needed := max(countTestRows(usual, jobrecord.DefaultProofRows), min(rows/10, maxTestRows))
	following := max(needed, rows/3+delay) // number of rows that must follow the first version

	// A model that gets no new labels is judged as it ages, so its versions may lie further apart. A small file keeps the
	// tenths, because the gate needs nearly all of its rows.
	if s.Label.Delay.Forever && 4*following <= 3*rows {
		proofs = cutsAtMostAQuarterApart(begin, rows, following)
	} else {
		proofs = cutsAtLastTenths(begin, rows, following)
	}
	if delay > 0 { // each row of the last three tenths needs a version that is within half a delay of the right age
		gap := max(delay, rowsAtDelay, rows/10/closePerTenth)
		proofs = divideLastIntervals(proofs, 3, (rows/10+gap-1)/gap)
	}
	enough := sort.Search(int(needed), func(n int) bool { return countTestRows(proofs, int64(n)) >= needed })
	return proofs, max(int64(enough), jobrecord.DefaultProofRows)
}

// cutsAtMostAQuarterApart divides the last rows of a job evenly, into parts of at most a quarter of all its rows. The job's
// rows start at the position begin, and the argument following is the number of rows to divide.
func cutsAtMostAQuarterApart(begin, rows, following int64) (cuts []int64) {
	parts := (4*following + rows - 1) / rows
	for k := parts; k >= 0; k-- {
		cuts = append(cuts, begin+rows-k*following/parts)
	}
	return cuts
}

// cutsAtLastTenths returns the last tenths of a job's rows, back to the first one that enough rows follow.
func cutsAtLastTenths(begin, rows, following int64) (cuts []int64) {
	for k := int64(10); k > 0; k-- {
		cuts = slices.Insert(cuts, 0, begin+k*rows/10)
		if rows-k*rows/10 >= following {
			break
		}
	}
	return cuts
}

// countTestRows returns the number of rows that the gate tests, if it takes up to limit rows after each position.
func countTestRows(proofs []int64, limit int64) (rows int64) {
	for i := 1; i < len(proofs); i++ {
		rows += min(limit, proofs[i]-proofs[i-1])
	}
	return rows
}
