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
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// # Labels far from zero
//
// A label.offset is subtracted from each label in float64, and training, the gate and versions work on the float32 differences.
//
// Serving adds the offset back in float64. It declares the output as FP64 only for models that have an offset, so clients of other models
// see no change.
//
// An offset is chosen automatically if float32 has fewer than 256 distinct values within one standard deviation of the labels. A warm start
// must keep the offset, because the parameters are relative to it.
//
// Rejected:
//   - float64 in the engines. Every kernel would need a second version, for a problem that one subtraction solves.
//
// Limits. The Regress response of TensorFlow Serving's gRPC API holds float32, so its clients must call Predict for a model with an offset.

// maxLabels is the largest number of distinct label values that are counted separately.
const maxLabels = 10_000

// Labels counts a label's values over many rows.
type Labels struct {
	// Former is the label spec of the model's previous version, whose meaning is preserved. It is nil for a new model.
	Former *tidemill.LabelSpec
	// Inherited is true if the label settings come from the snapshot of a warm start, and must not be inferred.
	Inherited bool

	column  string
	counts  map[string]int // number of rows per label value, keyed by the value as a spec writes it
	rows    int            // number of rows that have a label
	missing int
	many    bool           // the label has more than maxLabels distinct values
	whole   bool           // all numeric labels are integers
	mean    float64        // mean of the numeric labels
	square  float64        // sum of the squared deviations of the numeric labels from their mean
	words   map[string]int // number of rows per placeholder for a missing label, such as NA
	kept    *labelSample   // sample of rows for the leak check; nil unless EnableLeakCheckSampling was called
}

// NewLabelCounts returns empty counts for a column.
func NewLabelCounts(column string) *Labels {
	return &Labels{column: column, counts: map[string]int{}, whole: true, words: map[string]int{}}
}

// EnableLeakCheckSampling turns on sampling: l then stores a sample of rows for each label value, however rare. Choose uses the sample
// to find columns that leak the label.
func (l *Labels) EnableLeakCheckSampling() *Labels {
	l.kept = newLabelSample()
	return l
}

// Add counts the labels in rec. If rec lacks the label column, its rows count as unlabelled.
func (l *Labels) Add(rec arrow.RecordBatch) {
	at := rec.Schema().FieldIndices(l.column)
	if len(at) == 0 {
		l.missing += int(rec.NumRows())
		return
	}
	c := readColumn(rec.Schema().Field(at[0]), []arrow.RecordBatch{rec})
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
		v := c.formatValue(i)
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
		l.counts[v]++
		if len(l.counts) > maxLabels {
			l.many = true
		}
	}
}

// areAllTimeStrings reports whether all values are times, written as text.
func (l *Labels) areAllTimeStrings() bool {
	for v := range l.counts {
		if _, err := tidemill.ParseTime(strings.TrimSpace(v)); err != nil {
			return false
		}
	}
	return len(l.counts) > 0
}

// Rows returns the numbers of rows with and without a label.
func (l *Labels) Rows() (with, without int) { return l.rows, l.missing }

// treatPlaceholdersAsClasses treats a placeholder such as NA as a class if it has the same form as all other labels. Examples
// are NA among the regions AS and EU, Na among Ca and Fe, and "-" next to "+". Next to yes and no, or to names of
// another form, it still means a missing label.
func (l *Labels) treatPlaceholdersAsClasses() {
	if l.many || len(l.counts) == 0 {
		return
	}
	for _, w := range sortByFrequency(l.words) {
		alike := strings.TrimSpace(w) == w && (strings.EqualFold(w, "na") || w == "-")
		for v := range l.counts {
			alike = alike && looksLikeSameKindOfCode(w, v) && !matchesAnyWord(positives, v) && !matchesAnyWord(negatives, v)
		}
		if alike {
			l.counts[w] = l.words[w]
			l.rows, l.missing = l.rows+l.words[w], l.missing-l.words[w]
			delete(l.words, w)
		}
	}
}

// looksLikeSameKindOfCode reports whether v and w could be codes from the same list: both are symbols, or both are short words in the
// same letter case.
func looksLikeSameKindOfCode(w, v string) bool {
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
	return len(v) <= 2 && unicode.IsUpper(rune(v[0])) && v[1:] == strings.ToLower(v[1:]) // w is capitalized like the element symbol Na
}

// matchesAnyWord reports whether the label v is in words, ignoring case and surrounding spaces.
func matchesAnyWord(words []string, v string) bool {
	return slices.Contains(words, strings.ToLower(strings.TrimSpace(v)))
}

// standardDeviation returns the standard deviation of the numeric labels.
func (l *Labels) standardDeviation() float64 { return math.Sqrt(l.square / float64(max(1, l.rows))) }

// centeringOffset returns a round number near the labels' mean, to be subtracted from them. It returns 0 unless the labels are
// so far from 0 that one standard deviation spans fewer than 256 float32 values.
func (l *Labels) centeringOffset() float64 {
	step := math.Abs(l.mean) / (1 << 23)
	if l.rows < 2 || !(l.standardDeviation() > 0 && l.standardDeviation() < 256*step) {
		return 0
	}
	unit := math.Pow10(int(math.Ceil(math.Log10(l.standardDeviation()))) + 1)
	return math.Round(l.mean/unit) * unit
}

// chooseLabelOffset sets label.offset for a regression label that needs it. An existing model keeps its offset, so that it
// can warm start.
func (c *settingsChooser) chooseLabelOffset(l *Labels) {
	s := &c.s.Label
	if s.Type != tidemill.Regression || s.Offset != 0 || l.Inherited {
		return
	}
	s.Offset = l.centeringOffset()
	if l.Former != nil && l.Former.Column == s.Column && l.Former.Offset != 0 {
		s.Offset = l.Former.Offset
	}
	if s.Offset != 0 {
		c.note("the labels vary little compared with their size, so the model learns their difference from %s (label.offset) and predicts 64-bit numbers",
			strconv.FormatFloat(s.Offset, 'f', -1, 64))
	}
}

// AreMostlyBoolean reports whether at least 95 % of the labels are 0, 1, true or false. It also returns true if there are no
// labels.
func (l *Labels) AreMostlyBoolean() bool {
	return 20*(l.counts["0"]+l.counts["1"]+l.counts["true"]+l.counts["false"]) >= 19*l.rows
}

// Words that identify the positive or the negative class of a binary label.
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

// inferLabel infers the task (binary, multiclass or regression) and completes the label spec.
func (c *settingsChooser) inferLabel(f arrow.Field, l *Labels) error {
	s, k := &c.s.Label, columnKindOfArrowType(f.Type)
	if k == list || k == other || k == moment {
		return tidemill.Invalid("column %q is of type %s and cannot be a label", "choose a numeric, text or boolean column", f.Name, f.Type)
	}
	if k == text && l.areAllTimeStrings() {
		return tidemill.Invalid("column %q holds times, which cannot be a label", "choose a numeric, text or boolean column", f.Name)
	}
	if s.Missing == "" {
		s.Missing = tidemill.MissingSkip
	}
	l.treatPlaceholdersAsClasses()
	if l.missing > 0 && l.rows > 0 {
		c.note("%d of %d rows have no label and are skipped", l.missing, l.missing+l.rows)
	}
	values := sortByFrequency(l.counts)
	specified := s.Type != "" || len(s.Positive)+len(s.Negative) > 0 || s.AtLeast != nil || len(s.Classes) > 0
	switch {
	case l.Inherited || s.Type == tidemill.Regression || s.AtLeast != nil || len(s.Classes) > 0 || len(s.Positive)+len(s.Negative) > 0:
		// The job specifies the label completely.
	case s.Type == tidemill.Multiclass:
		return c.setClasses(k, values, l)
	case !specified && k == number && len(values) == 0:
		s.Type = tidemill.Regression
		if arrow.IsInteger(f.Type.ID()) {
			s.Type = tidemill.Binary
		}
		c.note("no row has a label yet, so column %q is assumed to be a %s label because of its type; set label.type to override this", f.Name, s.Type)
		if s.Type == tidemill.Binary {
			return c.setBinaryLabel(k, values, l)
		}
	case s.Type == tidemill.Binary || !specified && (k == boolean || len(values) <= 2 && !l.many && !c.tooFewRowsForBinaryLabel(k, values, l)):
		return c.setBinaryLabel(k, values, l)
	case k == number && !c.numbersAreClasses(values, l):
		s.Type = tidemill.Regression
	case k == number || k == text:
		return c.setClasses(k, values, l)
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
		c.choice.Label = fmt.Sprintf("yes or no (binary): values of %s or more are positive", numtext.Exact(*s.AtLeast))
	default:
		c.choice.Label = s.Type + whyGiven
	}
	return nil
}

// tooFewRowsForBinaryLabel reports whether a numeric label has too little data to be called binary: no rows at all, or fewer than 20 rows
// that include fractions.
func (c *settingsChooser) tooFewRowsForBinaryLabel(k columnKind, values []string, l *Labels) bool {
	return k == number && (len(values) == 0 || !l.whole && l.rows < 20)
}

// numbersAreClasses reports whether numeric labels are class ids: a few consecutive integers from 0, none much rarer
// than the others. Ratings, counts and sizes are better learned by regression, which uses their order.
func (c *settingsChooser) numbersAreClasses(values []string, l *Labels) bool {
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

func (c *settingsChooser) setBinaryLabel(k columnKind, values []string, l *Labels) error {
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
			return tidemill.Invalid("no sampled row has a label in column %q, so its classes are unknown", "list them: label: {column: …, positive: [yes]}", s.Column)
		}
		values = []string{"0", "1"}
	case len(values) > 2 || l.many:
		return tidemill.Invalid("column %q has %d different values, but a binary label needs two", "list the positive values in label.positive, or choose another label.type", s.Column, len(values))
	}
	yes, why := pickPositiveClass(k, values)
	s.Positive, s.Negative = []string{yes}, nil
	for _, v := range values {
		if v != yes {
			s.Negative = []string{v}
		}
	}
	if s.Negative == nil {
		c.note("all sampled rows have the label %q; a model needs at least two classes to learn", yes)
		c.choice.Label = fmt.Sprintf("yes or no (binary): positive is %q; all other values are negative", yes)
		return nil
	}
	if len(l.counts) == 1 {
		c.note("all sampled rows have the label %q; a model needs at least two classes to learn", sortByFrequency(l.counts)[0])
	}
	c.choice.Label = fmt.Sprintf("yes or no (binary): positive is %q (%s), negative is %q", yes, why, s.Negative[0])
	return nil
}

// pickPositiveClass picks the positive class from one or two values, and returns the reason. It ignores their frequencies, so
// that the meaning of a prediction cannot flip when the data changes.
func pickPositiveClass(k columnKind, values []string) (yes, why string) {
	if len(values) == 1 {
		return values[0], "the only value"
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
	case isNegationOf(a, b):
		return b, "the other value is its negation"
	case isNegationOf(b, a):
		return a, "the other value is its negation"
	case matchesAnyWord(positives, a) != matchesAnyWord(positives, b):
		if matchesAnyWord(positives, a) {
			return a, "a usual name for the positive class"
		}
		return b, "a usual name for the positive class"
	case matchesAnyWord(negatives, a) != matchesAnyWord(negatives, b):
		if matchesAnyWord(negatives, a) {
			return b, "the other value is a usual name for the negative class"
		}
		return a, "the other value is a usual name for the negative class"
	}
	return b, "last in alphabetical order"
}

// isNegationOf reports whether the first label equals the second with a negating prefix, such as "not".
func isNegationOf(no, yes string) bool {
	no, yes = strings.ToLower(strings.TrimSpace(no)), strings.ToLower(strings.TrimSpace(yes))
	rest, ok := strings.CutSuffix(no, yes)
	return ok && yes != "" && slices.Contains([]string{"not", "no", "non", "un", "in", "dis", "never", "without"}, strings.TrimRight(rest, " _-."))
}

func (c *settingsChooser) setClasses(k columnKind, values []string, l *Labels) error {
	s := &c.s.Label
	const most = 1000
	switch {
	case l.many || len(values) > most:
		return tidemill.Invalid("label column %q has more than %d different values, which is too many for classes", "choose another label column, or list label.classes", s.Column, min(most, len(values)-1))
	case k == text && len(values)*2 > l.rows && l.rows > 4:
		return tidemill.Invalid("label column %q has %d different values in %d rows, which is too many for classes", "choose another label column, or list label.classes", s.Column, len(values), l.rows)
	case len(values) < 2:
		return tidemill.Invalid("the sampled rows have %d different labels in column %q, which is too few to infer the classes", "list them: label: {column: …, type: multiclass, classes: […]}", len(values), s.Column)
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
	c.choice.Label = fmt.Sprintf("one of %d classes (multiclass): %s", len(values), formatClasses(values))
	return nil
}

// formatClasses formats the first six classes for a message.
func formatClasses(classes []string) string {
	out := strings.Join(classes[:min(len(classes), 6)], ", ")
	if len(classes) > 6 {
		out += ", …"
	}
	return out
}

// alignLabelWithPreviousVersion makes an inferred label consistent with the model's previous version. The positive class stays positive. Known
// classes keep their positions, and new classes are appended. A regression label stays a regression label.
func (c *settingsChooser) alignLabelWithPreviousVersion(former *tidemill.LabelSpec) {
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
		c.choice.Label = "a number to predict (regression), as in the previous version"
	case former.Type == tidemill.Binary && s.Type == tidemill.Binary:
		known := slices.Concat(former.Positive, former.Negative)
		if len(former.Positive) != 1 || len(former.Negative) != 1 || slices.ContainsFunc(values, func(v string) bool { return !slices.Contains(known, v) }) || slices.Equal(s.Positive, former.Positive) {
			return
		}
		s.Positive, s.Negative = slices.Clone(former.Positive), slices.Clone(former.Negative)
		c.choice.Label = fmt.Sprintf("yes or no (binary): positive is %q (as in the previous version), negative is %q", s.Positive[0], s.Negative[0])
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
		c.choice.Label = fmt.Sprintf("one of %d classes (multiclass), in the order of the previous version: %s", len(all), formatClasses(all))
	}
}

// InferTask completes s from the counts of the label's values, as InferSettings does. It returns a description of the inferred
// task. The error wraps tidemill.ErrInvalid.
func InferTask(s *tidemill.LabelSpec, f arrow.Field, l *Labels) (label string, notes []string, err error) {
	c := &settingsChooser{s: &tidemill.Spec{Label: *s}, choice: &tidemill.Choice{}}
	if err = c.inferLabel(f, l); err == nil {
		c.chooseLabelOffset(l)
	}
	*s = c.s.Label
	return c.choice.Label, c.choice.Notes, err
}

// Numbers returns the label of each row as a number, according to a completed label spec. A binary label becomes 1 or
// 0, a regression label stays as it is, and a class becomes its index. A missing or unknown label becomes NaN.
func Numbers(label *tidemill.LabelSpec, rec arrow.RecordBatch) []float64 {
	out := make([]float64, rec.NumRows())
	at := rec.Schema().FieldIndices(label.Column)
	if len(at) == 0 {
		for i := range out {
			out[i] = math.NaN()
		}
		return out
	}
	c := readColumn(rec.Schema().Field(at[0]), []arrow.RecordBatch{rec})
	for i, ok := range c.present {
		out[i] = math.NaN()
		if !ok {
			continue
		}
		switch v := c.formatValue(i); label.Type {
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
