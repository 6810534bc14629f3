package recommend

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/tasks/recommend/mixture"
)

// NewMeter implements tasks.Code.
func (t Task) NewMeter(e *evaluator.Evaluator) (evaluator.Meter, error) {
	return evaluator.NewLikelihoodMeter(e, t.NewMeasure(e.Spec))
}

// NewMeasure implements tasks.Measurer.
func (Task) NewMeasure(s *tidemill.Spec) evalmetrics.TaskMeasure { return measure{s} }

// depth is the number of recommended items that are measured.
const depth = 10

// The two predictors that are measured.
const (
	ofModel = iota
	ofBaseline
	predictors
)

// measure finds each row's item among the items that were recommended for the row.
type measure struct{ spec *tidemill.Spec }

// An observation describes the answers to one row.
type observation struct {
	items     [predictors][depth]uint32 // hashes of the recommended items; 0 after the last
	catalogue int64
	place     [predictors]uint8 // of the row's item among them, from 1; 0 if it is not there
	noHistory bool
}

// Outputs implements evalmetrics.TaskMeasure.
func (measure) Outputs() []string {
	return []string{ofModel: task.ItemsOutput, ofBaseline: task.BaselineItemsOutput, predictors: task.CatalogueOutput}
}

// Observe implements evalmetrics.TaskMeasure.
func (m measure) Observe(rows arrow.RecordBatch, outputs []arrow.Array) ([]evalmetrics.Observation, error) {
	sizes, ok := outputs[predictors].(*array.Int64)
	if !ok {
		return nil, fmt.Errorf("the output %s has the type %s", task.CatalogueOutput, outputs[predictors].DataType())
	}
	var actual mixture.Items
	if err := actual.Read(columnOf(rows, m.spec.Recommend.Column)); err != nil {
		return nil, err
	}
	var answers [predictors]mixture.Items
	for p := range answers {
		if err := answers[p].Read(outputs[p]); err != nil {
			return nil, err
		}
	}
	noHistory := m.rowsWithoutHistory(rows)

	all := make([]evalmetrics.Observation, rows.NumRows())
	for i := range all {
		o, item := &observation{catalogue: sizes.Value(i), noHistory: noHistory[i]}, actual.ID(i)
		for p := range answers {
			from, to, _ := answers[p].Span(i)
			for k := range min(to-from, depth) {
				id := answers[p].ID(from + k)
				o.items[p][k] = max(1, uint32(id&math.MaxUint32))
				if id == item {
					o.place[p] = uint8(k + 1) //nolint:gosec // k is below depth
				}
			}
		}
		all[i] = o
	}
	return all, nil
}

// rowsWithoutHistory reports for each row whether it is scored without earlier events.
func (m measure) rowsWithoutHistory(rows arrow.RecordBatch) []bool {
	without := make([]bool, rows.NumRows())
	histories, _ := columnOf(rows, task.HistoryColumn).(array.ListLike)
	for i := 0; histories != nil && i < len(without); i++ {
		from, to := histories.ValueOffsets(i)
		without[i] = histories.IsNull(i) || from == to
	}
	lists, _ := columnOf(rows, task.HistoryTimesColumn).(array.ListLike)
	if lists == nil || m.spec.Former.BasketsInHistory {
		return without
	}
	times, _ := lists.ListValues().(*array.Int64)
	for i, now := range feature.NewEventTimeReader(m.spec, rows.Schema()).Times(nil, rows) {
		if from, to := lists.ValueOffsets(i); times != nil && from < to && now != feature.NoTime {
			without[i] = times.Value(int(to-1)) >= now // the oldest event belongs to the row's own visit
		}
	}
	return without
}

// columnOf returns the named column of rows, or nil.
func columnOf(rows arrow.RecordBatch, name string) arrow.Array {
	if at := rows.Schema().FieldIndices(name); len(at) > 0 {
		return rows.Column(at[0])
	}
	return nil
}

// NewSums implements evalmetrics.TaskMeasure.
func (measure) NewSums() evalmetrics.TaskSums { return new(sums) }

// sums adds up observations.
type sums struct {
	rows, rowsWithoutHistory int64
	catalogue                int64 // its largest size
	hits, hitsWithoutHistory [predictors]float64
	gain                     [predictors]float64 // discounted; with one relevant item, the ideal gain of a row is 1
	recommended              [predictors]distinctCount
}

// Add implements evalmetrics.TaskSums.
func (s *sums) Add(observed evalmetrics.Observation) {
	o := observed.(*observation)
	s.rows++
	s.catalogue = max(s.catalogue, o.catalogue)
	if o.noHistory {
		s.rowsWithoutHistory++
	}
	for p, place := range o.place {
		for _, hash := range o.items[p] {
			if hash != 0 {
				s.recommended[p].add(hash)
			}
		}
		if place == 0 {
			continue
		}
		s.hits[p]++
		s.gain[p] += 1 / math.Log2(float64(place)+1)
		if o.noHistory {
			s.hitsWithoutHistory[p]++
		}
	}
}

// Result implements evalmetrics.TaskSums.
func (s *sums) Result() *tidemill.TaskMetrics {
	if s.rows == 0 {
		return nil
	}
	share := func(name, title string, rows int64, parts [predictors]float64, whole int64) tidemill.TaskMetric {
		of := func(p int) float64 { return min(1, parts[p]/float64(max(1, whole))) }
		return tidemill.TaskMetric{Name: name, Title: title, Rows: rows, Value: of(ofModel), Baseline: of(ofBaseline)}
	}
	distinct := [predictors]float64{s.recommended[ofModel].count(), s.recommended[ofBaseline].count()}
	values := []tidemill.TaskMetric{
		share("hit_rate_at_10", "hit rate at 10", s.rows, s.hits, s.rows),
		share("ndcg_at_10", "NDCG at 10", s.rows, s.gain, s.rows),
		share("catalogue_coverage", "catalogue coverage", s.rows, distinct, s.catalogue),
		share("hit_rate_at_10_without_history", "hit rate without a history", s.rowsWithoutHistory, s.hitsWithoutHistory, s.rowsWithoutHistory),
	}
	return &tidemill.TaskMetrics{
		Baseline: task.Recommend.Baseline,
		Values:   slices.DeleteFunc(values, func(m tidemill.TaskMetric) bool { return m.Rows == 0 }),
	}
}

// maxKeptHashes is the number of distinct hashes that are counted exactly. Larger counts have a standard error below 1 %.
const maxKeptHashes = 1 << 15

// distinctCount counts distinct hashes by adaptive sampling (Flajolet, 1990): it keeps those whose low bits are 0, and tests one
// more bit whenever it holds too many. The zero value is ready to use.
type distinctCount struct {
	kept map[uint32]struct{}
	mask uint32 // the low bits
}

func (c *distinctCount) add(hash uint32) {
	if hash&c.mask != 0 {
		return
	}
	if c.kept == nil {
		c.kept = map[uint32]struct{}{}
	}
	c.kept[hash] = struct{}{}
	for len(c.kept) > maxKeptHashes {
		c.mask = c.mask<<1 | 1
		maps.DeleteFunc(c.kept, func(hash uint32, _ struct{}) bool { return hash&c.mask != 0 })
	}
}

func (c *distinctCount) count() float64 { return float64(len(c.kept)) * (float64(c.mask) + 1) }
