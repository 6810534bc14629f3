package evalmetrics

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/tidemill/tidemill"
)

// A GroupMetrics holds the metrics of the rows that have the same value in a column, or a number in the same bin.
type GroupMetrics struct {
	Value string `json:"value"`
	// From and To are the lowest and the highest number among the rows of a bin, and nil in other groups. Times are Unix milliseconds.
	From *float64 `json:"from,omitempty"`
	To   *float64 `json:"to,omitempty"`
	Result
	Metrics *tidemill.TaskMetrics `json:"metrics,omitempty"` // set if the model's task has metrics of its own
}

// measure fills in the metrics of the group's rows.
func (m *GroupMetrics) measure(rows *PredictionSet) {
	m.Result, m.Metrics = rows.Result(), SumObservations(rows.measure, rows.observations)
}

const (
	// MaxGroups is the number of the most frequent values that get their own GroupMetrics.
	MaxGroups = 1000
	// Numeric columns with more than unbinnedValues distinct values are put into defaultBins bins. With this limit,
	// hours and days of the month are not binned.
	unbinnedValues, defaultBins = 31, 10
	// AutoBins lets Groups choose whether to bin numbers.
	AutoBins = -1
	// Missing is the Value of the group of rows that have no value in the column.
	Missing = "–"
)

// A GroupingColumn records the value of one column for each row of a PredictionSet. The zero value is ready to use.
type GroupingColumn struct {
	index   map[string]int32 // maps each distinct value to its index in the slice values
	values  []string
	rows    []int32   // for each row, the index of its value among the distinct values
	numbers []float64 // for each row, its value as a number, or NaN
}

// Add records the next row's value as text, and as a number. The number is NaN if the value is missing or not numeric.
func (g *GroupingColumn) Add(text string, number float64) {
	at, ok := g.index[text]
	if !ok {
		if g.index == nil {
			g.index = map[string]int32{}
		}
		at = int32(len(g.values)) //nolint:gosec // the values are in memory, so their number fits an int32
		g.index[text], g.values = at, append(g.values, text)
	}
	g.rows, g.numbers = append(g.rows, at), append(g.numbers, number)
}

// MetricsByGroup computes the metrics of each group of the rows of s, and counts the rows that are in no group.
//
// Numbers are put into at most bins bins of about equally many rows, in rising order; format prints their bounds. With bins 0, and for
// other values, each value is a group, and the largest group comes first.
func (g *GroupingColumn) MetricsByGroup(s *PredictionSet, bins int, format func(float64) string) (groups []GroupMetrics, ungrouped int64) {
	if bins == AutoBins {
		bins = 0
		if len(g.values) > unbinnedValues {
			bins = defaultBins
		}
	}
	if sorted := slices.DeleteFunc(slices.Clone(g.numbers), math.IsNaN); bins > 0 && len(sorted) > 0 {
		slices.Sort(sorted)
		return g.groupByNumericBin(s, sorted, bins, format), 0
	}
	members := g.rowsByValue()
	value := func(rows []int) string { return g.values[g.rows[rows[0]]] }
	slices.SortFunc(members, func(a, b []int) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(value(a), value(b))) })
	for at, rows := range members {
		if at < MaxGroups {
			groups = append(groups, GroupMetrics{Value: value(rows)})
			groups[at].measure(s.subset(rows))
		} else {
			ungrouped += int64(len(rows))
		}
	}
	return groups, ungrouped
}

// rowsByValue returns the row indexes for each distinct value.
func (g *GroupingColumn) rowsByValue() [][]int {
	members := make([][]int, len(g.values))
	for row, at := range g.rows {
		members[at] = append(members[at], row)
	}
	return members
}

// GroupAUC is the mean of the AUCs computed separately for each value of a column, weighted by each value's rows.
// Values without an AUC are left out.
type GroupAUC struct {
	MeanAUC   *float64 `json:"group_auc,omitempty"` // nil if no value has an AUC
	AUCValues int64    `json:"group_auc_values,omitempty"`
	AUCRows   int64    `json:"group_auc_rows,omitempty"` // number of rows whose value has an AUC
}

// AUC computes the GroupAUC of the rows of s. It covers every distinct value, regardless of MaxGroups and of bins.
func (g *GroupingColumn) AUC(s *PredictionSet) (out GroupAUC) {
	if s.label.Type == tidemill.Regression {
		return out
	}
	var sum, total float64
	for _, rows := range g.rowsByValue() {
		auc := s.subset(rows).Result().AUC
		if auc == nil {
			continue
		}
		out.AUCValues, out.AUCRows = out.AUCValues+1, out.AUCRows+int64(len(rows))
		for _, i := range rows {
			sum, total = sum+s.weight(i)**auc, total+s.weight(i)
		}
	}
	out.MeanAUC = ratioOrNil(sum, total)
	return out
}

// groupByNumericBin splits the rows of s into bins by their numeric value, and returns a GroupMetrics for each bin. Equal numbers go to
// the same bin, and the remaining rows are divided evenly among the later bins.
func (g *GroupingColumn) groupByNumericBin(s *PredictionSet, sorted []float64, bins int, format func(float64) string) []GroupMetrics {
	var groups []GroupMetrics
	for rest := sorted; len(rest) > 0; {
		left := bins - len(groups)
		from, to := rest[0], rest[(len(rest)+left-1)/left-1]
		rest = rest[sort.Search(len(rest), func(i int) bool { return rest[i] > to }):]
		value := format(from)
		if to > from {
			value += " to " + format(to)
		}
		groups = append(groups, GroupMetrics{Value: value, From: &from, To: &to})
	}
	members := make([][]int, len(groups)+1)
	for row, x := range g.numbers {
		// a NaN matches no bin, so it goes to the extra group at the end
		at := sort.Search(len(groups), func(i int) bool { return *groups[i].To >= x })
		members[at] = append(members[at], row)
	}
	if len(members[len(groups)]) > 0 {
		groups = append(groups, GroupMetrics{Value: Missing})
	}
	for at := range groups {
		groups[at].measure(s.subset(members[at]))
	}
	return groups
}

// subset returns a PredictionSet with the given rows of s.
func (s *PredictionSet) subset(rows []int) *PredictionSet {
	out := New(s.label)
	out.scores, out.likelihoods, out.measure, out.otherLoss = s.scores, s.likelihoods, s.measure, s.otherLoss
	for _, i := range rows {
		out.labels, out.predictions = append(out.labels, s.labels[i]), append(out.predictions, s.predictions[i*s.outputs:(i+1)*s.outputs]...)
		if s.weights != nil {
			out.weights = append(out.weights, s.weights[i])
		}
		if s.ranking != nil {
			out.ranking = append(out.ranking, s.ranking[i*s.outputs:(i+1)*s.outputs]...)
		}
		if s.losses != nil {
			out.losses = append(out.losses, s.losses[i])
		}
		if s.baseline != nil {
			out.baseline = append(out.baseline, s.baseline[i])
		}
		if s.observations != nil {
			out.observations = append(out.observations, s.observations[i])
		}
	}
	return out
}
