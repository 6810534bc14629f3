package evalmetrics

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// topRanks is the number of ranks that NDCGAt10 covers.
const topRanks = 10

// RankMetrics says how well scores order the rows within groups. Each metric is a mean over groups, in which a row's label is its
// relevance. Rows with equal scores count as if they were in random order.
type RankMetrics struct {
	NDCG     float64 `json:"ndcg"`
	NDCGAt10 float64 `json:"ndcg_at_10"`
	MRR      float64 `json:"mrr"` // mean reciprocal rank of a group's first row with a label above 0
}

// RankingVsPopularity holds the RankMetrics of a model, and those of ranking by popularity.
type RankingVsPopularity struct {
	RankMetrics
	Groups int64 `json:"groups"` // number of groups with at least two rows, and a label above 0; the others are left out
	// Popular ranks a row by the sum of its item's labels in the other groups. Item is the column of the items. Both are
	// unset if there is no such column.
	Popular *RankMetrics `json:"most_popular,omitempty"`
	Item    string       `json:"item,omitempty"`
}

// MeasureRanking measures the order of the rows of s that have the same value. items may be nil. The result is nil for a multiclass
// label, if a label is negative, or if no group can be measured.
func (g *GroupingColumn) MeasureRanking(s *PredictionSet, items *GroupingColumn) *RankingVsPopularity {
	if s.outputs > 1 || s.label.Type == tidemill.Multiclass || slices.ContainsFunc(s.labels, func(y float64) bool { return y < 0 }) {
		return nil
	}
	groups := slices.DeleteFunc(g.rowsByValue(), func(rows []int) bool {
		return len(rows) < 2 || !slices.ContainsFunc(rows, func(i int) bool { return s.labels[i] > 0 })
	})
	if len(groups) == 0 {
		return nil
	}

	out := &RankingVsPopularity{Groups: int64(len(groups))}
	for _, rows := range groups {
		out.addGroupToMeans(s.labels, rows, func(i int) float64 { return float64(s.predictions[i]) }, len(groups))
	}
	if items == nil {
		return out
	}

	totals, own := make([]float64, len(items.values)), map[int32]float64{}
	for i, item := range items.rows {
		totals[item] += s.labels[i]
	}
	out.Popular = &RankMetrics{}
	for _, rows := range groups {
		clear(own)
		for _, i := range rows {
			own[items.rows[i]] += s.labels[i]
		}
		out.Popular.addGroupToMeans(s.labels, rows, func(i int) float64 { return totals[items.rows[i]] - own[items.rows[i]] }, len(groups))
	}
	return out
}

// addGroupToMeans adds the metrics of one of n groups to their means. It reorders rows.
func (m *RankMetrics) addGroupToMeans(labels []float64, rows []int, score func(row int) float64, n int) {
	bestAll, bestTop, _ := dcgAndReciprocalRank(labels, rows, func(i int) float64 { return labels[i] })
	all, top, reciprocal := dcgAndReciprocalRank(labels, rows, score)
	m.NDCG += all / bestAll / float64(n)
	m.NDCGAt10 += top / bestTop / float64(n)
	m.MRR += reciprocal / float64(n)
}

// dcgAndReciprocalRank sorts rows by falling score. It returns their discounted cumulative gain, that of the first topRanks rows, and the
// reciprocal rank of the first relevant row.
func dcgAndReciprocalRank(labels []float64, rows []int, score func(row int) float64) (all, top, reciprocal float64) {
	slices.SortFunc(rows, func(a, b int) int { return cmp.Compare(score(b), score(a)) })
	unfound := 1.0 // probability that no earlier rank has a relevant row
	for from := 0; from < len(rows); {
		to, gain, relevant := from, 0.0, 0.0
		for ; to < len(rows) && cmp.Compare(score(rows[to]), score(rows[from])) == 0; to++ {
			gain += labels[rows[to]]
			if labels[rows[to]] > 0 {
				relevant++
			}
		}
		for rank := from; rank < to; rank++ {
			discounted := gain / float64(to-from) / math.Log2(float64(rank+2))
			all += discounted
			if rank < topRanks {
				top += discounted
			}
			found := unfound * min(1, relevant/float64(to-rank))
			reciprocal += found / float64(rank+1)
			unfound -= found
		}
		from = to
	}
	return all, top, reciprocal
}

// CountDistinctItems returns the number of distinct values of items, or 0 if the rows of each of g's groups all have the same one.
func (g *GroupingColumn) CountDistinctItems(items *GroupingColumn) int {
	for _, rows := range g.rowsByValue() {
		if slices.ContainsFunc(rows, func(i int) bool { return items.rows[i] != items.rows[rows[0]] }) {
			return len(items.values)
		}
	}
	return 0
}
