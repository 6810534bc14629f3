package autospec

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// SortDetector detects whether a table is sorted in a way that reveals its labels but is not time order. Examples are blocks
// of one label, rows sorted by the regression label, and rows sorted by a column that largely determines the label. An
// online model would learn from that order, which new rows do not have.
type SortDetector struct {
	label   string
	columns []*columnSortStats
	rows    int     // number of rows that have a label
	changes int     // number of rows whose label differs from the previous row's
	steps   float64 // sum of the squared differences between consecutive labels
	mean    float64 // mean of the numeric labels
	square  float64 // sum of the squared deviations of the labels from their mean
}

// columnSortStats holds statistics on the order of one column's values.
type columnSortStats struct {
	name            string
	kind            columnKind
	n, falls, rises int
	behind          int     // number of values that are less than some earlier value
	x, most         float64 // the latest value, and the greatest value so far
	s, mostText     string
	tried, times    int       // number of texts tested, and how many of them parsed as times
	low, high       float64   // smallest and largest numeric value
	trail           []float64 // evenly spaced sample of the numbers or times: every stride-th value
	stride          int
	majority        float64 // majority and majorityText hold the current candidate of a Boyer-Moore majority vote on the values.
	majorityText    string
	lead            int // the candidate's vote count, a lower bound on its number of rows
}

const (
	// maxUnsorted is the share of row-to-row steps that may violate the order in a column that still counts as sorted.
	maxUnsorted = 0.002
	// minOrderRows is the number of rows needed to detect an order.
	minOrderRows = 50
	// maxTrail is the number of values that are sampled to estimate a column's overall order.
	maxTrail = 512
	// maxTimesTried is the number of texts per column that are tested for being times.
	maxTimesTried = 200
)

// NewSortDetector returns an SortDetector that has seen no rows. label is the name of the label column.
func NewSortDetector(label string) *SortDetector { return &SortDetector{label: label} }

// Add updates the statistics with the next rows of the table.
func (o *SortDetector) Add(rec arrow.RecordBatch) {
	for k, f := range rec.Schema().Fields() {
		at := k
		if k >= len(o.columns) || o.columns[k].name != f.Name {
			at = slices.IndexFunc(o.columns, func(m *columnSortStats) bool { return m.name == f.Name })
		}
		if at < 0 {
			at = len(o.columns)
			o.columns = append(o.columns, &columnSortStats{name: f.Name, kind: columnKindOfArrowType(f.Type), low: math.Inf(1), high: math.Inf(-1), stride: 1})
		}
		m := o.columns[at]
		if m.kind == other || m.kind == list || m.kind != columnKindOfArrowType(f.Type) {
			continue
		}
		if m.name != o.label && m.isPlainlyUnsorted(o.rows) {
			continue
		}
		o.addColumn(m, rec.Column(k))
		// the strings must not keep pointing into the record's memory
		m.s, m.mostText, m.majorityText = strings.Clone(m.s), strings.Clone(m.mostText), strings.Clone(m.majorityText)
	}
}

// isPlainlyUnsorted reports whether the column holds no times, and has several times as many steps in each direction as a sorted column
// may have in a table with the given number of rows. Its further values matter only once the table has grown.
func (m *columnSortStats) isPlainlyUnsorted(rows int) bool {
	const leastSteps, margin = 1000, 5
	return float64(min(m.falls, m.rises)) > max(leastSteps, margin*maxUnsorted*float64(rows)) && !m.isTimeColumn()
}

// addColumn updates the statistics of a column with its next values.
func (o *SortDetector) addColumn(m *columnSortStats, a arrow.Array) {
	isLabel, hasNulls := m.name == o.label, a.NullN() > 0
	valid, first := a.NullBitmapBytes(), a.Data().Offset()
	for i := range a.Len() {
		if hasNulls && (len(valid) == 0 || bitutil.BitIsNotSet(valid, first+i)) {
			continue
		}
		x, s := cellAsNumberOrText(a, i)
		switch {
		case x != x || m.kind == text && tidemill.NoLabel(s):
			continue
		case isLabel:
			o.addLabel(m, x, s)
		case m.kind == text:
			x = textSortKey(s)
		}
		m.add(x, s)
	}
}

// textSortKey returns the first six bytes of a text as a number. Texts with different prefixes are ordered as these are,
// which saves most comparisons of the texts.
func textSortKey(s string) float64 {
	if len(s) >= 8 {
		return float64(int64(binary.BigEndian.Uint64([]byte(s[:8])) >> 16))
	}
	var n int64
	for i := range min(len(s), 6) {
		n |= int64(s[i]) << (40 - 8*i)
	}
	return float64(n)
}

// compare orders two values of the column, each given as a number and a text.
func (m *columnSortStats) compare(x float64, s string, y float64, t string) int {
	switch {
	case x != y:
		return 2*boolToInt(x > y) - 1
	case len(s)+len(t) == 0:
		return 0
	}
	return cmpText(m.kind, s, t)
}

func boolToInt(is bool) int {
	if is {
		return 1
	}
	return 0
}

// add updates the statistics with the column's next value.
func (m *columnSortStats) add(x float64, s string) {
	if m.n > 0 {
		step := m.compare(x, s, m.x, m.s)
		m.falls, m.rises = m.falls+boolToInt(step < 0), m.rises+boolToInt(step > 0)
	}
	if m.n == 0 || m.compare(x, s, m.most, m.mostText) >= 0 {
		m.most, m.mostText = x, s
	} else {
		m.behind++
	}
	switch {
	case m.lead == 0:
		m.majority, m.majorityText, m.lead = x, s, 1
	case x == m.majority && s == m.majorityText:
		m.lead++
	default:
		m.lead--
	}
	if m.kind == text && m.tried < maxTimesTried {
		m.tried++
		if _, err := tidemill.ParseTime(strings.TrimSpace(s)); err == nil {
			m.times++
		}
	}
	// Only the sample of a column of times is used, and one text that is no time rules that out.
	if m.stride > 0 && m.n&(m.stride-1) == 0 && m.times == m.tried {
		m.addToSample(x, s)
	}
	m.n, m.x, m.s = m.n+1, x, s
	if x < m.low {
		m.low = x
	}
	if x > m.high {
		m.high = x
	}
}

// addToSample appends a value to the evenly spaced sample m.trail. If that sample is full, it first drops every second
// entry.
func (m *columnSortStats) addToSample(x float64, s string) {
	if m.kind == text {
		t, err := tidemill.ParseTime(strings.TrimSpace(s))
		if err != nil {
			return
		}
		x = float64(t.Unix())
	}
	if len(m.trail) == maxTrail {
		for i := range maxTrail / 2 {
			m.trail[i] = m.trail[2*i]
		}
		m.trail, m.stride = m.trail[:maxTrail/2], 2*m.stride
		if m.n%m.stride != 0 {
			return
		}
	}
	m.trail = append(m.trail, x)
}

// inversionShare returns the share of unequal pairs of sampled values that are in descending order: 0 if the values rise, 1
// if they fall. It returns NaN if there are too few pairs.
func (m *columnSortStats) inversionShare() float64 {
	var up, down float64
	for i, a := range m.trail {
		for _, b := range m.trail[i+1:] {
			switch {
			case a < b:
				up++
			case a > b:
				down++
			}
		}
	}
	if up+down < minOrderRows {
		return math.NaN()
	}
	return down / (up + down)
}

// cmpText compares two texts, or the digits of two integers that round to the same float64.
func cmpText(k columnKind, a, b string) int {
	if k == text {
		return strings.Compare(a, b)
	}
	return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

// addLabel updates the label statistics with the next row's label.
func (o *SortDetector) addLabel(m *columnSortStats, x float64, s string) {
	if m.n > 0 && (x != m.x || s != m.s) {
		o.changes++
		o.steps += (x - m.x) * (x - m.x)
	}
	o.rows++
	d := x - o.mean
	o.mean += d / float64(o.rows)
	o.square += d * (x - o.mean)
}

// RowReorderDecision states whether and how a table's rows must be reordered before training.
type RowReorderDecision struct {
	// By names the column by which the rows are sorted. It is the label column if the rows are grouped or sorted by
	// label. It is "" if the rows can keep their order.
	By string
	// Time names the event-time column by which the rows should be sorted. If it is "", the rows should be shuffled.
	Time string
}

// DecideRowReorder decides whether the added rows must be reordered. l holds the label counts of the same rows.
func (o *SortDetector) DecideRowReorder(l *Labels, task string) RowReorderDecision {
	if o.rows < minOrderRows || len(l.counts) < 2 {
		return RowReorderDecision{}
	}
	time, against := o.eventTimeColumn()
	switch {
	case time != "" && against < 0.1 && o.sortStatsOfColumn(time).isMostlyAscending(): // a time series, where runs of equal labels are natural
		return RowReorderDecision{}
	case time != "" && against > 0.9: // the rows are sorted newest first
		return RowReorderDecision{By: time, Time: time}
	}
	// rate measures how often, or how much, consecutive labels differ, relative to the expectation for rows in random
	// order.
	rate := 0.0
	if task == tidemill.Regression {
		rate = o.steps / (2 * o.square)
	} else {
		same := 0.0
		for _, n := range l.counts {
			same += float64(n) / float64(l.rows) * float64(n) / float64(l.rows)
		}
		expected := float64(o.rows) * (1 - same)
		if expected < 10 {
			return RowReorderDecision{}
		}
		rate = float64(o.changes) / expected
	}
	label := o.sortStatsOfColumn(o.label)
	by := ""
	switch {
	case task == tidemill.Regression && label.isMostlySorted(), task != tidemill.Regression && rate < 0.1:
		by = o.label
	case rate > 1-max(0.04, 5/math.Sqrt(float64(o.rows))):
		return RowReorderDecision{}
	}
	for _, m := range o.columns {
		if by == "" && m != label && m.isMostlySorted() && (NameSuggestsBirthDate(m.name) || !m.isTimeColumn() && !nameSuggestsTimeOrder(m.name)) && !m.isRowNumber(o.rows) {
			by = m.name
		}
	}
	if by == "" {
		return RowReorderDecision{}
	}
	return RowReorderDecision{By: by, Time: time}
}

func (o *SortDetector) sortStatsOfColumn(name string) *columnSortStats {
	return o.columns[slices.IndexFunc(o.columns, func(m *columnSortStats) bool { return m.name == name })]
}

// isMostlySorted reports whether the column is almost entirely sorted, ascending or descending. If most rows have the same
// value, equal neighbours are no evidence of order, so only the steps that change the value are counted.
func (m *columnSortStats) isMostlySorted() bool {
	against, changes, steps := min(m.falls, m.rises), m.falls+m.rises, m.n
	if 2*m.lead > m.n {
		steps = changes
	}
	return m.n >= minOrderRows && changes >= 2 && 4*against <= changes && float64(against) <= maxUnsorted*float64(steps)
}

// isMostlyAscending reports whether nearly every value is at least as large as all earlier values. Comparing neighbours is not
// enough, because rows may be in order from month to month but grouped in blocks within a month.
func (m *columnSortStats) isMostlyAscending() bool { return 20*m.behind <= m.n }

// isRowNumber reports whether the column just numbers the rows of a table with the given number of rows.
func (m *columnSortStats) isRowNumber(rows int) bool {
	return m.kind == number && m.rises == m.n-1 && m.high-m.low < 1.5*float64(rows)
}

// isTimeColumn reports whether the column's values are times.
func (m *columnSortStats) isTimeColumn() bool {
	if m.kind == number && nameSuggestsTimeOrder(m.name) && (feature.TimeNumbers{m.low, m.high}).AreDates() {
		return true
	}
	return m.kind == moment || m.kind == text && m.times > 0 && m.times == m.tried || m.kind == number && nameSuggestsTime(m.name) && m.low >= 315_532_800
}

// nameSuggestsTimeOrder reports whether a column's name suggests that its values grow with time, as years and ids do.
func nameSuggestsTimeOrder(name string) bool {
	if nameSuggestsTime(name) || NameSuggestsID(name) || isRowNumberName(name) {
		return true
	}
	name = strings.ToLower(name)
	return slices.ContainsFunc([]string{"year", "month", "week", "day", "hour", "minute", "second", "period", "quarter", "season", "step", "round", "epoch", "cycle", "version"}, func(w string) bool {
		return strings.Contains(name, w)
	})
}

// eventTimeColumn returns the event-time column, and the share of row pairs that are out of order by it. A time column that is
// unrelated to the row order qualifies only if its name suggests an event time.
func (o *SortDetector) eventTimeColumn() (name string, against float64) {
	const related = 0.4 // with an unrelated time, about half of the pairs are out of order
	for _, m := range o.columns {
		if m.name == o.label || !m.isTimeColumn() || NameSuggestsBirthDate(m.name) || m.falls+m.rises < 10 || 20*m.n < 19*o.rows {
			continue
		}
		share := m.inversionShare()
		far := math.Abs(share - 0.5)
		if !(far > 0.5-related) && (!nameSuggestsTime(m.name) || nameSuggestsNonEventTime(m.name)) {
			continue
		}
		if name == "" || far > math.Abs(against-0.5) {
			name, against = m.name, share
		}
	}
	return name, against
}

// NameSuggestsBirthDate reports whether a column's name suggests a date of birth. Such a column is never the event time, even if the
// rows are sorted by it.
func NameSuggestsBirthDate(name string) bool {
	name = strings.ToLower(name)
	return strings.Contains(name, "birth") || strings.Contains(name, "born") || strings.Contains(name, "dob")
}

// nameSuggestsNonEventTime reports whether a column's name suggests a time other than the event time, such as an expiry date.
func nameSuggestsNonEventTime(name string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc([]string{"expir", "valid", "due", "hire", "join", "since", "contract", "deadline", "until"}, func(w string) bool {
		return strings.Contains(name, w)
	})
}

// LikelyTimeColumn returns the column that most likely holds the event time of the added rows, or "" if they have no time. It
// prefers a column whose times rise.
func (o *SortDetector) LikelyTimeColumn() string {
	var rising *columnSortStats
	name, _ := o.eventTimeColumn()
	for _, m := range o.columns {
		if m.name == o.label || !m.isTimeColumn() || NameSuggestsBirthDate(m.name) || m.falls+m.rises == 0 {
			continue
		}
		if m.isMostlyAscending() && (rising == nil || m.behind < rising.behind) {
			rising = m
		}
		if name == "" && !nameSuggestsNonEventTime(m.name) {
			name = m.name
		}
	}
	if rising != nil {
		return rising.name
	}
	return name
}

// TimesAscend reports whether no value of the named column of times is less than an earlier one. Texts must also ascend as times, as far
// as their sample shows.
func (o *SortDetector) TimesAscend(name string) bool {
	return slices.ContainsFunc(o.columns, func(m *columnSortStats) bool { return m.name == name && m.behind == 0 && m.inversionShare() == 0 })
}
