package engine

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/ps/optim"
)

// EpochSumUpdateRule is an update rule for rows of running sums, like optim.Tally. Its rows also keep the sums that they had when
// the current epoch, a stretch of the stream, began. Readers can then leave out everything that was added in that
// epoch. A row is
//
//	[current sums | sums when the row's epoch began | stamp of the row's epoch]
//
// If the rule is Lagged, the sums from one epoch earlier precede the stamp.
//
// A gradient has the same length, with the Tally's gradient in front and the stamp of its batch last. The older sums are copied at the
// row's first update in an epoch, so the end of an epoch changes no row. A row that was never updated has stamp 0.
type EpochSumUpdateRule struct {
	optim.Tally
	Lagged bool
}

const (
	// stamps is the number of distinct epoch stamps. A float32 represents each of them exactly. If a row is not updated
	// for a whole cycle of stamps, its stamp looks current again, and readers briefly omit the sums of its last epoch.
	stamps = 1 << 23
	// mostStale is the maximum number of epochs by which a row can be ahead of a batch in asynchronous training.
	mostStale = 1 << 10
)

// EpochStamp returns the value that stands for an epoch in rows and gradients. It is never 0.
func EpochStamp(epoch int64) float32 { return float32(1 + epoch&(stamps-1)) }

// updatedSinceEpoch reports whether a row was last updated in a given epoch or later. The first argument is the row's stamp, and
// the second is the stamp of the epoch.
func updatedSinceEpoch(row, stamp float32) bool {
	return row != 0 && (int32(row)-int32(stamp))&(stamps-1) < mostStale
}

// HasLaggedAverages reports whether the rule of a job of architecture auto is Lagged.
func HasLaggedAverages(s *tidemill.Spec) bool {
	return !s.Former.NoLaggedAverages && s.Label.Delay.Time > 0 && s.Label.Type != tidemill.Regression
}

// Copies returns the number of sets of sums in a row.
func (r EpochSumUpdateRule) Copies() int {
	if r.Lagged {
		return 3
	}
	return 2
}

// RowLen returns the length of a row that has dim sums.
func (r EpochSumUpdateRule) RowLen(dim int) int { return r.Copies()*dim + 1 }

// Apply implements optim.Rule. The gradient of a batch from an earlier epoch is treated as part of the row's current
// epoch.
func (r EpochSumUpdateRule) Apply(w, state, g []float32, scale float32) {
	dim := len(w) / r.Copies()
	saveSumsOnNewEpoch(w, dim, g[len(w)-1])
	r.Tally.Apply(w[:dim], state, g[:dim], scale)
}

// saveSumsOnNewEpoch saves the dim sums of a row if a gradient with the given stamp is its first of that epoch.
func saveSumsOnNewEpoch(row []float32, dim int, stamp float32) {
	last := len(row) - 1
	if stamp == 0 || updatedSinceEpoch(row[last], stamp) {
		return
	}
	if last > 2*dim {
		copy(row[2*dim:last], SumsBeforeEpoch(row, dim, stamp-1))
	}
	for i, x := range row[:dim] { // rows are too short for copy to pay
		row[dim+i] = x
	}
	row[last] = stamp
}

// ApplyRowGradients is like optim.ApplyRows, but faster for a EpochSumUpdateRule rule. No row may occur twice.
func ApplyRowGradients(r optim.Rule, rows, grads []*float32, length int, scale float32) {
	dated, ok := r.(EpochSumUpdateRule)
	if !ok {
		optim.ApplyRows(r, rows, grads, length, scale)
		return
	}
	dim := length / dated.Copies()
	for i, row := range rows {
		saveSumsOnNewEpoch(kernel.SliceFromPointer(row, length), dim, kernel.SliceFromPointer(grads[i], length)[length-1])
	}
	optim.ApplyRows(dated.Tally, rows, grads, dim, scale)
}

// SumsBeforeEpoch returns the dim sums of a row, excluding the updates of the epoch identified by stamp. The result aliases
// row.
func SumsBeforeEpoch(row []float32, dim int, stamp float32) []float32 {
	if updatedSinceEpoch(row[len(row)-1], stamp) {
		return row[dim : 2*dim]
	}
	return row[:dim]
}

// SumsBeforePreviousEpoch is like SumsBeforeEpoch for the row of a Lagged rule, and also excludes the epoch before.
func SumsBeforePreviousEpoch(row []float32, dim int, stamp float32) []float32 {
	if updatedSinceEpoch(row[len(row)-1], stamp) {
		return row[2*dim : 3*dim]
	}
	return SumsBeforeEpoch(row, dim, stamp-1)
}
