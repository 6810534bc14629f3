package predict

import (
	"iter"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// offerTables gives the stepper the Scorer's tables, if it searches them.
func (s *Scorer) offerTables() {
	if step, ok := s.step.(engine.SearchStepper); ok {
		step.UseTables(tableReader{s.m, s.live})
	}
}

// tableReader implements engine.TableReader, for a version or for the parameters of a Live scorer.
type tableReader struct {
	m    *Model
	live Parameters
}

func (r tableReader) ReadRows(table int, dst []float32, ids []uint64) {
	if r.live != nil {
		r.live.Rows(table, dst, ids)
	} else {
		r.m.ReadTableRows(table, dst, ids)
	}
}

func (r tableReader) AllIDs(table int) iter.Seq[[]uint64] {
	if r.live != nil {
		return func(func([]uint64) bool) {}
	}
	return r.m.tables[table].rows.IDs()
}
