package control

import (
	"slices"
	"sort"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

// This file plans the model versions of a job that trains on a complete file (Submission.FewVersions). Such a job makes no versions early
// in training. To compensate, the gate, which tests versions before they serve, tests each version on more rows.
//
// # A finished file
//
// learn waits for its last version, so its job makes only those that the gate needs, and no live updates. Timed snapshots serve only for
// recovery, and no version serves before the last one is judged. The figures therefore do not depend on the machine's speed.
//
// Rejected:
//   - As few versions for a short delay as for forever. On Elec2 with a delay of 48 rows, these old versions had 0.87 of the baseline's
//     loss, where versions of the right age have 0.67 to 0.73.
//   - The same for submit --until-end. A job on a backlog of hours would serve nothing until its end.

const (
	// A job's versions are tested on at least a tenth of its rows in total, or on maxTestRows if that is less.
	maxTestRows = 50_000
	// rowsAtDelay is the minimum number of rows between the extra model versions of a job whose labels arrive late. The extra versions let
	// each row be scored by a model that has seen only the labels that would have arrived by then.
	rowsAtDelay = 100
)

// canMakeFewVersions reports whether all rows of a job are already in the topic, and its spec sets no interval between
// versions or snapshots. The argument next holds the topic's end offsets.
func canMakeFewVersions(s *tidemill.Spec, next tidemill.Cut) bool {
	complete := s.Train.End != nil && next.Max(s.Train.End).Rows() == next.Rows()
	return complete && s.Gate.Every == 0 && s.Train.Snapshot.Rows == 0
}

// fewGateCuts plans a small number of model versions for a job that trains on a complete file. It returns the stream positions at which the
// versions are made, and the number of following rows on which each version is tested.
//
// The argument usual holds the positions of the default plan. The new plan tests at least as many rows as the default plan, and its
// versions span at least the last third of the file. delay is the number of rows that arrive before a row's label is known.
func fewGateCuts(s *tidemill.Spec, usual []int64, delay int64) (proofs []int64, proofRows int64) {
	begin := tidemill.Cut(s.Stream.Offsets).Rows()
	rows := usual[len(usual)-1] - begin
	needed := max(countTestRows(usual, jobrecord.DefaultProofRows), min(rows/10, maxTestRows))
	following := max(needed, rows/3+delay) // number of rows that must follow the first version

	// Versions are normally a tenth of the rows apart. They may be further apart if the model will serve without learning further labels
	// (Delay.Forever). The wider spacing also requires that at most three quarters of the rows must follow the first version. A small file
	// fails this condition, because nearly all of its rows are needed for testing.
	if s.Label.Delay.Forever && 4*following <= 3*rows {
		proofs = cutsAtMostAQuarterApart(begin, rows, following)
	} else {
		proofs = cutsAtLastTenths(begin, rows, following)
	}
	// If labels arrive late, add versions in the last 30 % of the rows. Each of these rows can then be scored by a version that was made
	// one label delay before the row.
	if delay > 0 {
		gap := max(delay, rowsAtDelay, rows/10/closePerTenth)
		proofs = divideLastIntervals(proofs, 3, (rows/10+gap-1)/gap)
	}
	enough := sort.Search(int(needed), func(n int) bool { return countTestRows(proofs, int64(n)) >= needed })
	return proofs, max(int64(enough), jobrecord.DefaultProofRows)
}

// cutsAtMostAQuarterApart returns evenly spaced stream positions at which to make model versions, at most a quarter of the job's rows
// apart. The last position is the end of the job. The argument following is the number of rows after the first position, and begin is the
// position of the job's first row.
func cutsAtMostAQuarterApart(begin, rows, following int64) (cuts []int64) {
	parts := (4*following + rows - 1) / rows
	for k := parts; k >= 0; k-- {
		cuts = append(cuts, begin+rows-k*following/parts)
	}
	return cuts
}

// cutsAtLastTenths returns the stream positions at which to make model versions, such as 70 %, 80 %, 90 % and 100 % of a job's rows. The
// argument following is the number of rows that should come after the first position. The first position is the latest multiple of 10 %
// that leaves so many rows, or 10 % if none does.
func cutsAtLastTenths(begin, rows, following int64) (cuts []int64) {
	for k := int64(10); k > 0; k-- {
		cuts = slices.Insert(cuts, 0, begin+k*rows/10)
		if rows-k*rows/10 >= following {
			break
		}
	}
	return cuts
}

// countTestRows returns the total number of rows on which a job's versions are tested. proofs holds the stream positions of the versions,
// and each is tested on up to limit rows that follow it.
func countTestRows(proofs []int64, limit int64) (rows int64) {
	for i := 1; i < len(proofs); i++ {
		rows += min(limit, proofs[i]-proofs[i-1])
	}
	return rows
}
