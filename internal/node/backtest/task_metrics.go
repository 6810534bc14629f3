package backtest

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// measuredRows is the approximate number of scored rows on which a task's own metrics are measured. They need whole answers, which
// cost several times as much as training on a row.
const measuredRows = 20_000

// isMeasured reports whether the row with a rank is in the sample for the task's metrics. Multiples of the golden ratio are spread
// evenly, and are not in step with any period of the data.
func (r *backtestRun) isMeasured(rank int64) bool {
	const golden = 0x9e3779b97f4a7c15
	return float64(uint64(rank)*golden>>11) < measuredRows/float64(r.until-r.from)*(1<<53) //nolint:gosec // a rank is not negative
}

// observeAnswers records the answers of s for the task's metrics, if it has any. scored holds the losses of the rows from first on.
func (p *contenderRun) observeAnswers(s *predict.Scorer, first int64, scored []rowLosses) error {
	if p.measure == nil {
		return nil
	}
	return p.q.forEachSlice(first, first+int64(len(scored)), func(all arrow.RecordBatch) error {
		var chosen []int
		for i := range int(all.NumRows()) {
			if p.r.isMeasured(p.q.rankAmongAllPastRows(first + int64(i))) {
				chosen = append(chosen, i)
			}
		}
		these := scored
		first, scored = first+all.NumRows(), scored[all.NumRows():]
		if chosen == nil {
			return nil
		}
		sample, err := rows.TakeByIndex(all, chosen, nil)
		if err != nil {
			return err
		}
		defer sample.Release()
		_, outputs, err := s.PredictWithOutputs(sample, p.measure.Outputs())
		if err != nil {
			return err
		}
		observations, err := p.measure.Observe(sample, outputs)
		for k, o := range observations {
			these[chosen[k]].observation = o
		}
		return err
	})
}
