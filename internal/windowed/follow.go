package windowed

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
)

// Follow adds a batch from the log to m, and returns its rows with their windowed aggregates. Unlike Plan.Batch, it
// first drops the rows that have no time or do not satisfy the job's condition. The first argument is the job's feature
// plan. Follow releases the rows of b, even if it fails.
func (p *Plan) Follow(of *feature.Plan, m *Pages, b tidemill.Batch) (tidemill.Batch, error) {
	rows := b.Rows
	defer func() { rows.Release() }()
	bad := append(of.Excluded(rows), p.Check(rows)...)
	slices.SortStableFunc(bad, func(a, b feature.BadRow) int { return a.Row - b.Row })
	bad = slices.CompactFunc(bad, func(a, b feature.BadRow) bool { return a.Row == b.Row })
	if len(bad) > 0 {
		offsets, next := make([]int64, 0, rows.NumRows()), 0
		for i := range int(rows.NumRows()) {
			if next < len(bad) && bad[next].Row == i {
				next++
			} else {
				offsets = append(offsets, b.Offset(i))
			}
		}
		good := feature.Drop(rows, bad)
		rows.Release()
		rows, b.Offsets = good, offsets
	}
	var err error
	b.Rows, err = p.Batch(m, rows)
	return b, err
}

// Note adds a batch from the log to m without returning its aggregates. It skips the rows that have no time or do not
// satisfy the job's condition. It releases the rows of b.
func (p *Plan) Note(of *feature.Plan, m *Pages, b tidemill.Batch) error {
	bad := append(of.Excluded(b.Rows), p.Check(b.Rows)...)
	slices.SortStableFunc(bad, func(a, b feature.BadRow) int { return a.Row - b.Row })
	good := feature.Drop(b.Rows, slices.CompactFunc(bad, func(a, b feature.BadRow) bool { return a.Row == b.Row }))
	b.Rows.Release()
	defer good.Release()
	return p.ingest(m, good)
}

// Alone returns the rows of b with their windowed aggregates, computed as if no rows came before b. Like Follow, it
// drops the rows that have no time or do not satisfy the job's condition, and releases the rows of b.
func (p *Plan) Alone(of *feature.Plan, b tidemill.Batch) (tidemill.Batch, error) {
	return p.Follow(of, p.Pages(1<<20), b)
}
