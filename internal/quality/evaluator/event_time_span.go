package evaluator

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

// eventTimeSpan finds the period that the scored rows cover.
type eventTimeSpan struct {
	clock       *feature.Clock // nil if the rows have no event times
	rows        int64
	first, last int64
}

func (s *eventTimeSpan) add(batch arrow.RecordBatch) {
	if s.clock == nil {
		return
	}
	for _, ms := range s.clock.Times(nil, batch) {
		if ms == feature.NoTime {
			continue
		}
		if s.rows++; s.rows == 1 {
			s.first, s.last = ms, ms
		}
		s.first, s.last = min(s.first, ms), max(s.last, ms)
	}
}

func (s *eventTimeSpan) rowsPerDay() float64 {
	return evalmetrics.RowsPerDay(float64(s.rows), s.first, s.last)
}
