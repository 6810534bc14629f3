package model

// A Budget limits what the versions of a large graph and their scoring cost, so that both take a share of its training. It
// depends on the model's size alone, and so not on the machine. The zero value sets no limit.
type Budget struct {
	// RowsPerVersion is the number of rows after each version that are all scored. Of the further rows, one in ScoreOneIn is.
	RowsPerVersion int64
	// VersionSpacing is the least number of rows between the versions that a job plans for the gate.
	VersionSpacing int64
}

// ScoreOneIn is the inverse of the share of rows that is scored beyond Budget.RowsPerVersion. Scoring a row with two versions
// costs over half as much as training on it, so this share costs under a tenth of the training.
const ScoreOneIn = 8

const (
	// smallRowCost is the RowCost up to which a graph has no budget. Reading a row costs about as much as scoring it.
	smallRowCost = 100_000
	// Each version may spend costPerVersion multiplications on its rows, but scores at least leastRowsPerVersion.
	costPerVersion      = 250_000_000
	leastRowsPerVersion = 250
	// Versions are one row further apart for each costPerSpacingRow of RowCost, up to mostVersionSpacing rows.
	costPerSpacingRow  = 20_000
	mostVersionSpacing = 1000
)

// Budget returns the model's budget for versions and their scoring.
func (m *Model) Budget() Budget {
	cost := m.RowCost()
	if cost <= smallRowCost {
		return Budget{}
	}
	return Budget{
		RowsPerVersion: max(leastRowsPerVersion, costPerVersion/cost),
		VersionSpacing: min(mostVersionSpacing, cost/costPerSpacingRow),
	}
}

// RowsToScore returns how many of the n rows between two versions may be scored.
func (b Budget) RowsToScore(n int64) int64 {
	if b.RowsPerVersion == 0 || n <= b.RowsPerVersion {
		return n
	}
	return b.RowsPerVersion + (n-b.RowsPerVersion)/ScoreOneIn
}
