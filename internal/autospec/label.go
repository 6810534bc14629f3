package autospec

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// mostLabels is how many different label values are told apart.
const mostLabels = 10_000

// Labels counts a label's values over many rows.
type Labels struct {
	// Former is the label of the model's former version, whose meaning stays; nil: there is none.
	Former *tidemill.LabelSpec

	column  string
	counts  map[string]int // by how a spec writes them
	rows    int            // with a label
	missing int
	many    bool           // there are more than mostLabels
	whole   bool           // all are whole numbers
	mean    float64        // of numbers
	square  float64        // the sum of their squared differences from it
	words   map[string]int // of the missing ones, how often each word such as NA stands for that
	kept    *labelSample   // nil: none are kept
}

// NewLabels returns empty counts for a column.
func NewLabels(column string) *Labels {
	return &Labels{column: column, counts: map[string]int{}, whole: true, words: map[string]int{}}
}

// Keeping has l keep some rows of each label, however rare it is, from which Choose sees whether a column gives the label away.
func (l *Labels) Keeping() *Labels {
	l.kept = newLabelSample()
	return l
}

// Add counts the rows of a record, which may lack the column.
func (l *Labels) Add(rec arrow.RecordBatch) {
	at := rec.Schema().FieldIndices(l.column)
	if len(at) == 0 {
		l.missing += int(rec.NumRows())
		return
	}
	c := read(rec.Schema().Field(at[0]), []arrow.RecordBatch{rec})
	if l.kept != nil {
		l.kept.add(rec, at[0], c)
	}
	for i, ok := range c.present {
		if !ok || c.kind == text && tidemill.NoLabel(c.texts[i]) {
			l.missing++
			if ok && len(l.words) < 100 {
				l.words[c.texts[i]]++
			}
			continue
		}
		v := c.write(i)
		l.rows++
		if c.kind == number {
			l.whole = l.whole && c.numbers[i] == math.Trunc(c.numbers[i])
			d := c.numbers[i] - l.mean
			l.mean += d / float64(l.rows)
			l.square += d * (c.numbers[i] - l.mean)
		}
		if l.many {
			continue
		}
		if l.counts[v]++; len(l.counts) > mostLabels {
			l.many = true
		}
	}
}

// times reports whether all values are times, written as text.
func (l *Labels) times() bool {
	for v := range l.counts {
		if _, err := tidemill.ParseTime(strings.TrimSpace(v)); err != nil {
			return false
		}
	}
	return len(l.counts) > 0
}

// Rows returns how many rows have a label, and how many have none.
func (l *Labels) Rows() (with, without int) { return l.rows, l.missing }

// classesAmongMissing takes a word such as NA for a class where it looks like all others: a region among AS and EU, sodium among Ca and Fe, a minus
// among pluses. Beside yes and no, or names of another form, it stands for no label.
func (l *Labels) classesAmongMissing() {
	if l.many || len(l.counts) == 0 {
		return
	}
	for _, w := range byCount(l.words) {
		alike := strings.TrimSpace(w) == w && (strings.EqualFold(w, "na") || w == "-")
		for v := range l.counts {
			alike = alike && sameForm(w, v) && !meant(positives, v) && !meant(negatives, v)
		}
		if alike {
			l.counts[w] = l.words[w]
			l.rows, l.missing = l.rows+l.words[w], l.missing-l.words[w]
			delete(l.words, w)
		}
	}
}

// sameForm reports whether v could be a code of the same list as w: both are signs, or short words in the same letters.
func sameForm(w, v string) bool {
	if w == "-" {
		return len(v) == 1 && !unicode.IsLetter(rune(v[0])) && !unicode.IsDigit(rune(v[0]))
	}
	if len(v) > 5 {
		return false
	}
	switch w {
	case strings.ToUpper(w):
		return len(v) > 1 && v == strings.ToUpper(v) && strings.ContainsFunc(v, unicode.IsLetter)
	case strings.ToLower(w):
		return len(v) == 2 && v == strings.ToLower(v) && strings.ContainsFunc(v, unicode.IsLetter)
	}
	return len(v) <= 2 && unicode.IsUpper(rune(v[0])) && v[1:] == strings.ToLower(v[1:]) // Na, as sodium is written
}

// meant reports whether a label is one of the words.
func meant(words []string, v string) bool {
	return slices.Contains(words, strings.ToLower(strings.TrimSpace(v)))
}

// deviation is the standard deviation of labels that are numbers.
func (l *Labels) deviation() float64 { return math.Sqrt(l.square / float64(max(1, l.rows))) }

// offset returns a round number near the labels if they lie so far from 0 that a float32 has fewer than 256 values within their
// standard deviation, and 0 otherwise.
func (l *Labels) offset() float64 {
	step := math.Abs(l.mean) / (1 << 23)
	if l.rows < 2 || !(l.deviation() > 0 && l.deviation() < 256*step) {
		return 0
	}
	unit := math.Pow10(int(math.Ceil(math.Log10(l.deviation()))) + 1)
	return math.Round(l.mean/unit) * unit
}

// chooseOffset gives a numeric label an offset where it needs one. A model keeps the offset that it had, so that it can go on from
// what it has learned.
func (c *chooser) chooseOffset(l *Labels) {
	s := &c.s.Label
	if s.Type != tidemill.Regression || s.Offset != 0 {
		return
	}
	if s.Offset = l.offset(); l.Former != nil && l.Former.Column == s.Column && l.Former.Offset != 0 {
		s.Offset = l.Former.Offset
	}
	if s.Offset != 0 {
		c.note("the labels lie far from 0 and close together: the model learns their difference from %s (label.offset), and answers in 64 bits",
			strconv.FormatFloat(s.Offset, 'f', -1, 64))
	}
}

// Plain reports whether nearly all labels are 0 or 1, or true or false; so it is where there are none.
func (l *Labels) Plain() bool {
	return 20*(l.counts["0"]+l.counts["1"]+l.counts["true"]+l.counts["false"]) >= 19*l.rows
}

// Words that say which of two classes is the one to find.
var (
	positives = []string{
		"1", "yes", "y", "true", "t", "positive", "pos", "spam", "fraud", "attack", "anomaly", "malicious", "malignant", "churn", "churned", "default",
		"click", "clicked", "buy", "bought", "sold", "won", "win", "up", "sick", "dead", "died", "fail", "failed", "phishing", "hit", "ja", "oui", "si", "sí", "high",
	}
	negatives = []string{
		"0", "-1", "no", "n", "false", "f", "negative", "neg", "ham", "legit", "legitimate", "normal", "benign", "none", "ok", "down", "healthy", "alive",
		"lost", "loss", "pass", "passed", "miss", "nein", "non", "low", "stayed", "stay", "retained", "kept", "survived",
	}
)

// label decides the task.
func (c *chooser) label(f arrow.Field, l *Labels) error {
	s, k := &c.s.Label, kindOf(f.Type)
	if k == list || k == other || k == moment {
		return tidemill.Invalid("column %q is of type %s and cannot be a label", "name a column of numbers, words, or true and false", f.Name, f.Type)
	}
	if k == text && l.times() {
		return tidemill.Invalid("column %q holds times, which cannot be a label", "name a column of numbers, words, or true and false", f.Name)
	}
	if s.Missing == "" {
		s.Missing = tidemill.MissingSkip
	}
	l.classesAmongMissing()
	if l.missing > 0 && l.rows > 0 {
		c.note("%d of %d rows have no label: they are passed over", l.missing, l.missing+l.rows)
	}
	values := byCount(l.counts)
	said := s.Type != "" || len(s.Positive)+len(s.Negative) > 0 || s.AtLeast != nil || len(s.Classes) > 0
	switch {
	case s.Type == tidemill.Regression || s.AtLeast != nil || len(s.Classes) > 0 || len(s.Positive)+len(s.Negative) > 0:
		// The job says it all.
	case s.Type == tidemill.Multiclass:
		return c.classes(k, values, l)
	case !said && k == number && len(values) == 0 && c.s.Rules >= tidemill.RulesLanes:
		if s.Type = tidemill.Regression; arrow.IsInteger(f.Type.ID()) {
			s.Type = tidemill.Binary
		}
		c.note("no row has a label yet, so column %q is assumed to be a %s label by its type; label.type says otherwise", f.Name, s.Type)
		if s.Type == tidemill.Binary {
			return c.binary(k, values, l)
		}
	case s.Type == tidemill.Binary || !said && (k == boolean || len(values) <= 2 && !l.many && !c.sparse(k, values, l)):
		return c.binary(k, values, l)
	case k == number && !c.classed(values, l):
		s.Type = tidemill.Regression
	case k == number || k == text:
		return c.classes(k, values, l)
	}
	if s.Type == "" {
		s.Type = tidemill.Binary
		if len(s.Classes) > 0 {
			s.Type = tidemill.Multiclass
		}
	}
	switch {
	case s.Type == tidemill.Regression:
		c.choice.Label = "a number to predict (regression)"
	case s.AtLeast != nil:
		c.choice.Label = fmt.Sprintf("yes or no (binary): positive from %s on", short(*s.AtLeast))
	default:
		c.choice.Label = s.Type + whyGiven
	}
	return nil
}

// sparse reports whether two different numbers are no classes: a few rows of fractions say nothing.
func (c *chooser) sparse(k kind, values []string, l *Labels) bool {
	return k == number && (len(values) == 0 || !l.whole && l.rows < 20)
}

// classed reports whether numbers are names of classes: few whole ones from 0 on without a gap, none much rarer than others.
// Ratings, counts and sizes have an order that regression uses.
func (c *chooser) classed(values []string, l *Labels) bool {
	if l.many || !l.whole || len(values) < 3 || len(values) > 100 || len(values)*5 > l.rows {
		return false
	}
	for i := range values {
		if l.counts[strconv.Itoa(i)]*5*len(values) < l.rows {
			return false
		}
	}
	return true
}

func (c *chooser) binary(k kind, values []string, l *Labels) error {
	s := &c.s.Label
	s.Type = tidemill.Binary
	if k == boolean {
		values = []string{"true", "false"}
	}
	if k == number && len(values) == 1 && (values[0] == "0" || values[0] == "1") {
		values = []string{"0", "1"}
	}
	switch {
	case len(values) == 0:
		if k == text {
			return tidemill.Invalid("no row looked at has a label in column %q, so the words to tell apart are not known", "list them: label: {column: …, positive: [yes]}", s.Column)
		}
		values = []string{"0", "1"}
	case len(values) > 2 || l.many:
		return tidemill.Invalid("column %q has %d different values, not two", "list those that count as positive, or take another label.type", s.Column, len(values))
	}
	yes, why := positive(k, values)
	s.Positive, s.Negative = []string{yes}, nil
	for _, v := range values {
		if v != yes {
			s.Negative = []string{v}
		}
	}
	if s.Negative == nil {
		c.note("every row looked at has the label %q: no model can learn from one class", yes)
		c.choice.Label = fmt.Sprintf("yes or no (binary): positive is %q, anything else is not", yes)
		return nil
	}
	if len(l.counts) == 1 {
		c.note("every row looked at has the label %q: no model can learn from one class", byCount(l.counts)[0])
	}
	c.choice.Label = fmt.Sprintf("yes or no (binary): positive is %q, %s; the other is %q", yes, why, s.Negative[0])
	return nil
}

// positive returns which of one or two values is the positive class. It does not look at how often each is there: what a model's number says must
// not turn round from one month's rows to the next.
func positive(k kind, values []string) (yes, why string) {
	if len(values) == 1 {
		return values[0], "the only one"
	}
	a, b := values[0], values[1]
	if k == number {
		x, _ := strconv.ParseFloat(a, 64)
		y, _ := strconv.ParseFloat(b, 64)
		if x > y {
			return a, "the greater number"
		}
		return b, "the greater number"
	}
	if b < a {
		a, b = b, a
	}
	switch {
	case denies(a, b):
		return b, "which the other denies"
	case denies(b, a):
		return a, "which the other denies"
	case meant(positives, a) != meant(positives, b):
		if meant(positives, a) {
			return a, "by its meaning"
		}
		return b, "by its meaning"
	case meant(negatives, a) != meant(negatives, b):
		if meant(negatives, a) {
			return b, "by the other's meaning"
		}
		return a, "by the other's meaning"
	}
	return b, "the later one by the alphabet"
}

// denies reports whether one label is the other with a word such as "not" before it.
func denies(no, yes string) bool {
	no, yes = strings.ToLower(strings.TrimSpace(no)), strings.ToLower(strings.TrimSpace(yes))
	rest, ok := strings.CutSuffix(no, yes)
	return ok && yes != "" && slices.Contains([]string{"not", "no", "non", "un", "in", "dis", "never", "without"}, strings.TrimRight(rest, " _-."))
}

func (c *chooser) classes(k kind, values []string, l *Labels) error {
	s := &c.s.Label
	const most = 1000
	switch {
	case l.many || len(values) > most:
		return tidemill.Invalid("label column %q has more than %d different values, which is more like names than like classes", "name another label, or list label.classes", s.Column, min(most, len(values)-1))
	case k == text && len(values)*2 > l.rows && l.rows > 4:
		return tidemill.Invalid("label column %q has %d different values in %d rows, which is more like names than like classes", "name another label, or list label.classes", s.Column, len(values), l.rows)
	case len(values) < 2:
		return tidemill.Invalid("the rows looked at have %d different labels in column %q, and classes cannot be told", "list them: label: {column: …, type: multiclass, classes: […]}", len(values), s.Column)
	}
	s.Type = tidemill.Multiclass
	slices.SortFunc(values, func(a, b string) int {
		x, errx := strconv.ParseFloat(a, 64)
		y, erry := strconv.ParseFloat(b, 64)
		if errx == nil && erry == nil {
			return cmp.Compare(x, y)
		}
		return cmp.Compare(a, b)
	})
	s.Classes = values
	c.choice.Label = fmt.Sprintf("one of %d classes (multiclass): %s", len(values), shown(values))
	return nil
}

// shown lists the first classes.
func shown(classes []string) string {
	out := strings.Join(classes[:min(len(classes), 6)], ", ")
	if len(classes) > 6 {
		out += ", …"
	}
	return out
}

// keep has a label that was completed from data mean what it meant to the model's former version: the positive class stays the positive one, classes
// keep their places, behind which new ones come, and what was a number stays one.
func (c *chooser) keep(former *tidemill.LabelSpec) {
	s := &c.s.Label
	if former == nil || former.Column != s.Column || former.AtLeast != nil {
		return
	}
	values := slices.Concat(s.Classes, s.Positive, s.Negative)
	switch {
	case former.Type == tidemill.Regression && s.Type != tidemill.Regression:
		for _, v := range values {
			if _, err := strconv.ParseFloat(v, 64); err != nil {
				return
			}
		}
		s.Type, s.Classes, s.Positive, s.Negative = tidemill.Regression, nil, nil, nil
		c.choice.Label = "a number to predict (regression), as it was before"
	case former.Type == tidemill.Binary && s.Type == tidemill.Binary:
		known := slices.Concat(former.Positive, former.Negative)
		if len(former.Positive) != 1 || len(former.Negative) != 1 || slices.ContainsFunc(values, func(v string) bool { return !slices.Contains(known, v) }) || slices.Equal(s.Positive, former.Positive) {
			return
		}
		s.Positive, s.Negative = slices.Clone(former.Positive), slices.Clone(former.Negative)
		c.choice.Label = fmt.Sprintf("yes or no (binary): positive is %q, as it was before; the other is %q", s.Positive[0], s.Negative[0])
	case former.Type == tidemill.Multiclass && s.Type != tidemill.Regression:
		all, known := slices.Clone(former.Classes), 0
		for _, v := range values {
			if slices.Contains(former.Classes, v) {
				known++
			} else {
				all = append(all, v)
			}
		}
		if known == 0 || slices.Equal(all, s.Classes) {
			return
		}
		s.Type, s.Classes, s.Positive, s.Negative = tidemill.Multiclass, all, nil, nil
		c.choice.Label = fmt.Sprintf("one of %d classes (multiclass), in the order that they had before: %s", len(all), shown(all))
	}
}

// Task completes s from counts of the label's values alone, as Choose does, and returns what it took the label for. The
// error wraps tidemill.ErrInvalid.
func Task(s *tidemill.LabelSpec, f arrow.Field, l *Labels) (label string, notes []string, err error) {
	c := &chooser{s: &tidemill.Spec{Label: *s}, choice: &tidemill.Choice{}}
	if err = c.label(f, l); err == nil {
		c.chooseOffset(l)
	}
	*s = c.s.Label
	return c.choice.Label, c.choice.Notes, err
}

// Numbers returns the labels of rows as numbers, by what a label was completed to: 1 for the positive class and 0 for the other, the number itself, or
// that of the class from 0; NaN where there is none.
func Numbers(label *tidemill.LabelSpec, rec arrow.RecordBatch) []float64 {
	out := make([]float64, rec.NumRows())
	at := rec.Schema().FieldIndices(label.Column)
	if len(at) == 0 {
		for i := range out {
			out[i] = math.NaN()
		}
		return out
	}
	c := read(rec.Schema().Field(at[0]), []arrow.RecordBatch{rec})
	for i, ok := range c.present {
		out[i] = math.NaN()
		if !ok {
			continue
		}
		switch v := c.write(i); label.Type {
		case tidemill.Regression:
			out[i] = c.numbers[i]
		case tidemill.Multiclass:
			if k := slices.Index(label.Classes, v); k >= 0 {
				out[i] = float64(k)
			}
		default:
			if slices.Contains(label.Positive, v) {
				out[i] = 1
			} else if slices.Contains(label.Negative, v) {
				out[i] = 0
			}
		}
	}
	return out
}
