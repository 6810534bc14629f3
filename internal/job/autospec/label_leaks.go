package autospec

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

const (
	// leakShare is the share of the label that a single column must explain to be reported as a leak. Legitimate
	// columns rarely reach it.
	leakShare = 0.9
	// minRarer is the number of rows outside the most frequent label value that the leak check needs.
	minRarer = 10
	buckets  = 16
	// maxWordsTried is the number of distinct words in a text column that are tested individually.
	maxWordsTried = 2000
)

// leakCheck holds the state of the check for label leakage, which tests each column on a sample of labelled rows.
type leakCheck struct {
	w       *labelSample
	at      []int
	weights []float64
	classes []string  // label of each checked row; nil for regression
	numbers []float64 // the labels as numbers
	changes []int     // positions in l.at of the rows whose label differs from the previous row's
	series  *column   // label of each row's predecessor if labels change slowly, as hourly temperatures do; otherwise nil
}

// newLeakCheck prepares the check for columns that leak the label. It returns nil if the sample has too few rows for it.
func (all *Labels) newLeakCheck(task string) *leakCheck {
	w := all.kept
	if w == nil || w.columns[all.column] == nil {
		return nil
	}
	y := w.columns[all.column]
	l := &leakCheck{w: w}
	l.at, l.weights = w.leakCheckRows(task != tidemill.Regression)
	counts := map[string]int{}
	for k := 0; k < len(l.at); k++ {
		i := l.at[k]
		v := y.formatValue(i)
		if _, none := all.words[v]; none {
			l.at, l.weights = slices.Delete(l.at, k, k+1), slices.Delete(l.weights, k, k+1)
			k--
			continue
		}
		counts[v]++
		if task != tidemill.Regression {
			l.classes = append(l.classes, v)
		}
		if w.before[i] != "" && w.before[i] != v {
			l.changes = append(l.changes, k)
		}
		if y.kind != text {
			l.numbers = append(l.numbers, y.numbers[i])
		}
	}
	most := 0
	for _, n := range counts {
		most = max(most, n)
	}
	if len(l.at)-most < minRarer || task == tidemill.Regression && len(l.numbers) < len(l.at) {
		return nil
	}
	if l.classes == nil {
		l.series = l.priorLabelsIfAutocorrelated(w.prior[all.column])
	}
	return l
}

// priorLabelsIfAutocorrelated returns prior, the labels of the preceding rows, if consecutive labels are close to each other. Otherwise
// it returns nil.
func (l *leakCheck) priorLabelsIfAutocorrelated(prior *column) *column {
	var n, mean, square, step float64
	for k, i := range l.at {
		if i < prior.len() && prior.present[i] {
			n++
			d := l.numbers[k] - mean
			mean += d / n
			square += d * (l.numbers[k] - mean)
			step += (l.numbers[k] - prior.numbers[i]) * (l.numbers[k] - prior.numbers[i])
		}
	}
	if step < square { // in random order, the sum of squared steps would be twice the sum of squared deviations
		return prior
	}
	return nil
}

// labelShareExplainedByColumn returns the share of the label that one column explains: the reduction in log loss or squared error relative
// to the constant baseline. Each row is predicted from the other rows of its group.
//
// Rows are grouped by whether the column has a value, by the value, by its range, and by whether it contains a certain
// word. A time column is grouped only by whether it has a value, because rows from the same time tend to be alike.
func (l *leakCheck) labelShareExplainedByColumn(f arrow.Field, time bool) float64 {
	if l == nil {
		return 0
	}
	x := l.w.columns[f.Name]
	if x == nil {
		return 0
	}
	best := l.labelShareExplainedByGroups(l.groupNamePerRow(func(int) string { return "" }, x))
	if time {
		return best
	}
	if l.series != nil { // any two slowly changing series correlate, so compare only their row-to-row changes
		if x.kind != number {
			return best
		}
		return max(best, l.rSquaredOfRowDifferences(x, l.w.prior[f.Name]))
	}
	switch x.kind {
	case text:
		best = max(best, l.labelShareExplainedByGroups(l.groupNamePerRow(func(i int) string { return x.texts[i] }, x)), l.labelShareExplainedByWord(x))
	default:
		cut := l.bucketEdges(x)
		best = max(best, l.labelShareExplainedByGroups(l.groupNamePerRow(func(i int) string {
			b, _ := slices.BinarySearch(cut, x.numbers[i])
			return string(rune('a' + b))
		}, x)))
		if l.classes == nil {
			best = max(best, l.correlation(x))
		}
	}
	return best
}

// groupNamePerRow returns the group name of each row. All rows without a value form one group.
func (l *leakCheck) groupNamePerRow(name func(i int) string, x *column) []string {
	out := make([]string, len(l.at))
	for k, i := range l.at {
		out[k] = "\x00none"
		if i < x.len() && x.present[i] {
			out[k] = "=" + name(i)
		}
	}
	return out
}

// bucketEdges returns the inner bucket edges for a column: the quantiles of all rows, and the range of each class, because a
// class may have few rows.
func (l *leakCheck) bucketEdges(x *column) []float64 {
	of := map[string][]float64{}
	for k, i := range l.at {
		if i < x.len() && x.present[i] && !math.IsInf(x.numbers[i], 0) {
			of[""] = append(of[""], x.numbers[i])
			if l.classes != nil {
				of["="+l.classes[k]] = append(of["="+l.classes[k]], x.numbers[i])
			}
		}
	}
	var out []float64
	for name, v := range of {
		slices.Sort(v)
		if name != "" { // add bucket edges at the class's minimum and just above its maximum
			out = append(out, v[0], math.Nextafter(v[len(v)-1], math.Inf(1)))
			continue
		}
		for k := 1; k < buckets; k++ {
			out = append(out, v[k*len(v)/buckets])
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// labelShareExplainedByWord returns the largest share of the label that a single word of a text column explains.
func (l *leakCheck) labelShareExplainedByWord(x *column) float64 {
	rows := map[string][]int{}
	for k, i := range l.at {
		if i >= x.len() || !x.present[i] {
			continue
		}
		for _, w := range strings.Fields(strings.ToLower(x.texts[i])) {
			if r := rows[w]; len(r) == 0 || r[len(r)-1] != k {
				rows[w] = append(r, k)
			}
		}
	}
	tried := slices.SortedFunc(maps.Keys(rows), func(a, b string) int { return cmp.Or(cmp.Compare(len(rows[b]), len(rows[a])), cmp.Compare(a, b)) })
	best, groups := 0.0, make([]string, len(l.at))
	for _, w := range tried[:min(len(tried), maxWordsTried)] {
		if len(rows[w]) < minRarer {
			break
		}
		clear(groups)
		for _, k := range rows[w] {
			groups[k] = w
		}
		best = max(best, l.labelShareExplainedByGroups(groups))
	}
	return best
}

func (l *leakCheck) labelShareExplainedByGroups(groups []string) float64 {
	if l.classes != nil {
		return l.explainedLogLossShare(groups)
	}
	return l.explainedVarianceShare(groups)
}

// explainedLogLossShare returns the share of the log loss that the groups explain, or 0 if that is below leakShare. It also
// returns 0 if the groups fail on the rows where the label changes. Such groups reveal only the row's time or the
// previous label, and both are known at prediction time.
func (l *leakCheck) explainedLogLossShare(groups []string) float64 {
	n := 0.0
	total, in, both := map[string]float64{}, map[string]float64{}, map[[2]string]float64{}
	for k, y := range l.classes {
		w := l.weights[k]
		n += w
		total[y] += w
		in[groups[k]] += w
		both[[2]string{groups[k], y}] += w
	}
	var base, loss float64
	for k, y := range l.classes {
		w, p := l.weights[k], total[y]/n
		base -= w * math.Log(p)
		loss -= w * math.Log((both[[2]string{groups[k], y}]-w*(1-p))/in[groups[k]])
	}
	share := 1 - loss/base
	if !(share >= leakShare) {
		return 0
	}
	right, changes := 0.0, 0.0
	for _, k := range l.changes {
		y := l.classes[k]
		changes++
		if p := both[[2]string{groups[k], y}] / in[groups[k]]; p > 0.5 {
			right++
		}
	}
	if changes < minRarer/2 || right < 0.8*changes {
		return 0
	}
	return share
}

func (l *leakCheck) explainedVarianceShare(groups []string) float64 {
	n := float64(len(l.numbers))
	var mean float64
	for _, v := range l.numbers {
		mean += v / n
	}
	count, sum := map[string]float64{}, map[string]float64{}
	for k, g := range groups {
		count[g]++
		sum[g] += l.numbers[k] - mean
	}
	var base, loss float64
	for k, g := range groups {
		d := l.numbers[k] - mean
		base += d * d
		e := d - (sum[g]-d)/count[g]
		loss += e * e
	}
	if !(base > 0) {
		return 0
	}
	return 1 - loss/base
}

// rSquaredOfRowDifferences returns the squared correlation between the label's row-to-row changes and a column's row-to-row changes.
func (l *leakCheck) rSquaredOfRowDifferences(x, before *column) float64 {
	var n, xx, yy, xy float64
	for k, i := range l.at {
		if i >= before.len() || !x.present[i] || !before.present[i] || !l.series.present[i] {
			continue
		}
		n++
		dx, dy := x.numbers[i]-before.numbers[i], l.numbers[k]-l.series.numbers[i]
		xx, yy, xy = xx+dx*dx, yy+dy*dy, xy+dx*dy
	}
	if n < minRarer || !(xx > 0) || !(yy > 0) {
		return 0
	}
	return xy * xy / xx / yy
}

// correlation returns the squared correlation between the label and a numeric column.
func (l *leakCheck) correlation(x *column) float64 {
	var n, mx, my, xx, yy, xy float64
	for k, i := range l.at {
		if i >= x.len() || !x.present[i] {
			continue
		}
		n++
		dx, dy := x.numbers[i]-mx, l.numbers[k]-my
		mx += dx / n
		my += dy / n
		xx += dx * (x.numbers[i] - mx)
		yy += dy * (l.numbers[k] - my)
		xy += dx * (l.numbers[k] - my)
	}
	if n < minRarer || !(xx > 0) || !(yy > 0) {
		return 0
	}
	return xy * xy / xx / yy
}

// leakNote returns the note on a column that may leak the label.
func leakNote(u *tidemill.ColumnUse) string {
	return fmt.Sprintf("column %q alone explains %.0f %% of the label, so it may leak the label. If its value is not known at prediction time, exclude it with ignore: [%[1]s]", u.Name, 100*u.Tells)
}

// WithdrawLeakWarning removes the warning that a column of c may leak the label, if there is one.
func WithdrawLeakWarning(c *tidemill.Choice, u *tidemill.ColumnUse) {
	c.Notes = slices.DeleteFunc(c.Notes, func(note string) bool { return note == leakNote(u) })
	u.Tells = 0
}
