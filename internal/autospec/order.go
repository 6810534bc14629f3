package autospec

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// Order says whether a table's rows stand in an order that says something of their labels without being that of time: blocks of one label, rows sorted by
// the number to predict, or by a column that tells much of it. A model that learns row by row would take the order for knowledge that new rows lack.
type Order struct {
	label   string
	columns []*sequence
	rows    int     // with a label
	changes int     // of them whose label differs from the one before
	steps   float64 // squared differences from one label to the next
	mean    float64 // of the labels that are numbers
	square  float64 // squared differences from it
}

// sequence is how the values of a column follow one another.
type sequence struct {
	name            string
	kind            kind
	n, falls, rises int
	behind          int     // values that are less than an earlier one
	x, most         float64 // the last value, and the greatest
	s, mostText     string
	tried, times    int       // texts, and how many of them are times
	low, high       float64   // of numbers
	trail           []float64 // every stride-th number or time
	stride          int
	usual           float64 // with usualText, the candidate of a majority vote (Boyer and Moore) on the values
	usualText       string
	lead            int // the candidate's votes: it has at least so many rows
}

const (
	// fewOut is the share of steps that may go against an order.
	fewOut = 0.002
	// leastRows is from how many rows on an order is one.
	leastRows = 50
	// longTrail is how many values are kept to see in which order all stand.
	longTrail = 512
	// readTimes is of how many texts of a column it is tried whether they are times.
	readTimes = 200
)

// NewOrder returns that of a table without rows.
func NewOrder(label string) *Order { return &Order{label: label} }

// Add looks at the next rows.
func (o *Order) Add(rec arrow.RecordBatch) {
	for k, f := range rec.Schema().Fields() {
		at := slices.IndexFunc(o.columns, func(m *sequence) bool { return m.name == f.Name })
		if k < len(o.columns) && o.columns[k].name == f.Name {
			at = k
		}
		if at < 0 {
			at = len(o.columns)
			o.columns = append(o.columns, &sequence{name: f.Name, kind: kindOf(f.Type), low: math.Inf(1), high: math.Inf(-1), stride: 1})
		}
		m := o.columns[at]
		if m.kind == other || m.kind == list || m.kind != kindOf(f.Type) {
			continue
		}
		a := rec.Column(k)
		for i := range a.Len() {
			if a.IsNull(i) {
				continue
			}
			x, s := value(a, i)
			if x != x || m.kind == text && tidemill.NoLabel(s) {
				continue
			}
			if m.name == o.label {
				o.follow(m, x, s)
			}
			m.add(x, s)
		}
		m.s, m.mostText, m.usualText = strings.Clone(m.s), strings.Clone(m.mostText), strings.Clone(m.usualText) // the record's memory is its own
	}
}

// add goes on to the next value.
func (m *sequence) add(x float64, s string) {
	if m.n > 0 {
		switch step := cmp.Or(cmp.Compare(x, m.x), cmpText(m.kind, s, m.s)); {
		case step < 0:
			m.falls++
		case step > 0:
			m.rises++
		}
	}
	if m.n == 0 || cmp.Or(cmp.Compare(x, m.most), cmpText(m.kind, s, m.mostText)) >= 0 {
		m.most, m.mostText = x, s
	} else {
		m.behind++
	}
	switch {
	case m.lead == 0:
		m.usual, m.usualText, m.lead = x, s, 1
	case x == m.usual && s == m.usualText:
		m.lead++
	default:
		m.lead--
	}
	if m.kind == text && m.tried < readTimes {
		m.tried++
		if _, err := tidemill.ParseTime(strings.TrimSpace(s)); err == nil {
			m.times++
		}
	}
	if m.stride > 0 && m.n%m.stride == 0 {
		m.leave(x, s)
	}
	m.n, m.x, m.s = m.n+1, x, s
	m.low, m.high = min(m.low, x), max(m.high, x)
}

// leave adds to the trail, half of which goes where it is full.
func (m *sequence) leave(x float64, s string) {
	if m.kind == text {
		t, err := tidemill.ParseTime(strings.TrimSpace(s))
		if err != nil {
			return
		}
		x = float64(t.Unix())
	}
	if len(m.trail) == longTrail {
		for i := range longTrail / 2 {
			m.trail[i] = m.trail[2*i]
		}
		m.trail, m.stride = m.trail[:longTrail/2], 2*m.stride
		if m.n%m.stride != 0 {
			return
		}
	}
	m.trail = append(m.trail, x)
}

// against returns the share of pairs of values that stand against their order, of those that differ: 0 where all rise, 1 where all fall.
func (m *sequence) against() float64 {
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
	if up+down < leastRows {
		return math.NaN()
	}
	return down / (up + down)
}

// cmpText compares texts, or the digits of whole numbers that a float64 does not tell apart.
func cmpText(k kind, a, b string) int {
	if k == text {
		return cmp.Compare(a, b)
	}
	return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

// follow counts how a label follows the one before.
func (o *Order) follow(m *sequence, x float64, s string) {
	if m.n > 0 && (x != m.x || s != m.s) {
		o.changes++
		o.steps += (x - m.x) * (x - m.x)
	}
	o.rows++
	d := x - o.mean
	o.mean += d / float64(o.rows)
	o.square += d * (x - o.mean)
}

// Verdict is what to do about a table's order.
type Verdict struct {
	// By is the column that the rows are sorted by, or the label where they stand in blocks of it or rise with it; "": they stay as they are.
	By string
	// Time is the column with the rows' own times, in whose order they belong; "": there is none, and they are shuffled.
	Time string
}

// Judge returns what to do about the order of the rows that were added, of which l has counted the labels.
func (o *Order) Judge(l *Labels, task string) Verdict {
	if o.rows < leastRows || len(l.counts) < 2 {
		return Verdict{}
	}
	time, against := o.time()
	switch {
	case time != "" && against < 0.1 && o.sequence(time).ascends(): // a series, in which labels last
		return Verdict{}
	case time != "" && against > 0.9: // the newest row first
		return Verdict{By: time, Time: time}
	}
	// How often a label would differ from the one before, or by how much, if rows came in no order.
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
			return Verdict{}
		}
		rate = float64(o.changes) / expected
	}
	label := o.sequence(o.label)
	by := ""
	switch {
	case task == tidemill.Regression && label.ordered(), task != tidemill.Regression && rate < 0.1:
		by = o.label
	case rate > 1-max(0.04, 5/math.Sqrt(float64(o.rows))):
		return Verdict{}
	}
	for _, m := range o.columns {
		if by == "" && m != label && m.ordered() && (birth(m.name) || !m.timed() && !serial(m.name)) && !m.counts(o.rows) {
			by = m.name
		}
	}
	if by == "" {
		return Verdict{}
	}
	return Verdict{By: by, Time: time}
}

func (o *Order) sequence(name string) *sequence {
	return o.columns[slices.IndexFunc(o.columns, func(m *sequence) bool { return m.name == name })]
}

// ordered reports whether hardly any value goes against the order of the others, rising or falling. Equal neighbours are no evidence of
// an order in a column that mostly has one value, so there only the steps that change count.
func (m *sequence) ordered() bool {
	against, changes, steps := min(m.falls, m.rises), m.falls+m.rises, m.n
	if 2*m.lead > m.n {
		steps = changes
	}
	return m.n >= leastRows && changes >= 2 && 4*against <= changes && float64(against) <= fewOut*float64(steps)
}

// ascends reports whether nearly every value is no less than all before: rows may also come in order from month to month, and in blocks within.
func (m *sequence) ascends() bool { return 20*m.behind <= m.n }

// counts reports whether the column has a number for each of so many rows.
func (m *sequence) counts(rows int) bool {
	return m.kind == number && m.rises == m.n-1 && m.high-m.low < 1.5*float64(rows)
}

// timed reports whether the column's values are times.
func (m *sequence) timed() bool {
	return m.kind == moment || m.kind == text && m.times > 0 && m.times == m.tried || m.kind == number && timely(m.name) && m.low >= 315_532_800
}

// serial reports whether a column's name says that its order is that of time, as years and ids are.
func serial(name string) bool {
	if timely(name) || idLike(name) || framed(name) {
		return true
	}
	name = strings.ToLower(name)
	return slices.ContainsFunc([]string{"year", "month", "week", "day", "hour", "minute", "second", "period", "quarter", "season", "step", "round", "epoch", "cycle", "version"}, func(w string) bool {
		return strings.Contains(name, w)
	})
}

// time returns the column with the rows' own times, and the share of pairs of rows that stand against its order. A time whose order has nothing to do with
// that of the rows is theirs only by its name.
func (o *Order) time() (name string, against float64) {
	const related = 0.4 // a time that has nothing to do with the order has half of the pairs against it
	for _, m := range o.columns {
		if m.name == o.label || !m.timed() || birth(m.name) || m.falls+m.rises < 10 || 20*m.n < 19*o.rows {
			continue
		}
		share := m.against()
		far := math.Abs(share - 0.5)
		if !(far > 0.5-related) && (!timely(m.name) || another(m.name)) {
			continue
		}
		if name == "" || far > math.Abs(against-0.5) {
			name, against = m.name, share
		}
	}
	return name, against
}

// birth reports whether a column's name is that of dates of birth, which are no row's own time in whatever order they stand.
func birth(name string) bool {
	name = strings.ToLower(name)
	return strings.Contains(name, "birth") || strings.Contains(name, "born") || strings.Contains(name, "dob")
}

// another reports whether a column's name is that of a time beside the row's own.
func another(name string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc([]string{"expir", "valid", "due", "hire", "join", "since", "contract", "deadline", "until"}, func(w string) bool {
		return strings.Contains(name, w)
	})
}
