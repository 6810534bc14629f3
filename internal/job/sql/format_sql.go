package sql

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// Write formats s as a statement that translates to the same job. It omits settings that have their default. The
// features may be reordered as the statement requires.
func Write(s *tidemill.Spec) (string, error) {
	s = spec.WithoutAliases(s)
	w := newStatementBuilder(s)
	features := w.buildSelectList()
	for _, p := range spec.JobSettings(s) {
		switch path := strings.Join(p.Path, "."); {
		case path == "stream.offsets" && s.Stream.From != "": // another submit resolves the offsets again
		case path == "gate.clip": // this key has no effect
		case path == "label.column" && w.label, path == "time.column" && w.order != "":
		default:
			w.options = append(w.options, formattedWithOption{p.Path, formatValue(p)})
		}
	}
	w.options = append(w.options, features...)
	want := jobSemanticHash(s)
	same := func() bool {
		t, err := Translate([]byte(w.sqlText()), "job.sql")
		if err != nil {
			return false
		}
		doc, err := spec.Parse(t.YAML, "job.sql")
		return err == nil && jobSemanticHash(doc.Spec) == want
	}
	if !same() {
		return "", tidemill.Invalid("the job cannot be expressed in SQL", "print it by `tidemill job "+s.Model+" --yaml`")
	}
	for i := min(len(w.options), maxTried) - 1; i >= 0; i-- { // start at the end, because earlier options determine the defaults of later ones
		all := w.options
		w.options = slices.Delete(slices.Clone(all), i, i+1)
		if !same() {
			w.options = all
		}
	}
	return w.sqlText(), nil
}

// WriteColumns formats some derived columns of s as a query on one line.
func WriteColumns(s *tidemill.Spec, names []string) string {
	w := newStatementBuilder(s)
	for _, name := range names {
		w.addSelectItem(w.columns[name])
	}
	w.options = nil
	_, query, _ := strings.Cut(w.sqlText(), "\n")
	return strings.NewReplacer("\n       ", " ", "\n", " ").Replace(strings.TrimSpace(query))
}

// maxTried is the number of options that Write tries to omit. Each try parses the whole statement again, so further
// options are written even if they state a default.
const maxTried = 100

// jobSemanticHash returns a hash of a job's meaning. It ignores the spelling of expressions and the order of columns and
// features.
func jobSemanticHash(s *tidemill.Spec) string {
	c := *spec.WithoutAliases(s)
	c.Features = slices.Clone(s.Features)
	readCopiesDirectly(&c)
	c.Choice, c.Ignore, c.Stream.Events, c.Stream.Pipes, c.Stream.Lookups, c.CPUReason = nil, nil, "", nil, nil, ""
	c.Stream.History = nil
	if c.Stream.From != "" {
		c.Stream.Offsets = nil
	}
	c.Where = canonicalExpression(c.Where, s.Stream.Topic)
	for i := range c.Columns {
		m := &c.Columns[i]
		m.Expr = canonicalExpression(m.Expr, s.Stream.Topic)
		texts := spec.Arguments(m)
		m.By = slices.Clone(m.By)
		m.ExcludeCurrent = m.ExcludeCurrent && m.Lag+m.Since+m.Recent == ""
		for k := range m.By {
			texts = append(texts, &m.By[k])
		}
		for _, of := range texts {
			if n := windowed.ParseArgument(*of, s.Stream.Topic, nil); n != nil {
				*of = "(" + n.String() + ")"
			}
		}
	}
	slices.SortFunc(c.Columns, func(a, b tidemill.MemorySpec) int { return strings.Compare(a.Name, b.Name) })
	for i := range c.Features {
		if hasDefaultStandardize(s, &c.Features[i]) {
			c.Features[i].Standardize = nil
		}
	}
	slices.SortFunc(c.Features, func(a, b tidemill.FeatureSpec) int { return strings.Compare(a.Name, b.Name) })
	return c.Hash()
}

// readCopiesDirectly removes the expressions that only repeat a window or an earlier expression, and lets their features read that one.
func readCopiesDirectly(s *tidemill.Spec) {
	copied, first := map[string]string{}, map[string]string{}
	for _, m := range s.Columns {
		text := canonicalExpression(cmp.Or(m.Expr, expr.QuoteIdentifier(m.Name)), s.Stream.Topic)
		if first[text] = cmp.Or(first[text], m.Name); first[text] != m.Name && m.Name != s.Label.Column {
			copied[m.Name] = first[text]
		}
	}
	s.Columns = slices.DeleteFunc(s.Columns, func(m tidemill.MemorySpec) bool { return copied[m.Name] != "" })
	for i := range s.Features {
		s.Features[i].Column = cmp.Or(copied[s.Features[i].Column], s.Features[i].Column)
	}
}

// hasDefaultStandardize reports whether a feature's standardize setting only repeats the default for numbers. It returns false for
// the time column and for ids, where the setting marks them as numbers.
func hasDefaultStandardize(s *tidemill.Spec, f *tidemill.FeatureSpec) bool {
	return f.Standardize != nil && f.Bucketize == nil && f.Column != s.Time.Column && autospec.WhyID(s, f, nil) == ""
}

func canonicalExpression(text, topic string) string {
	if n, err := expr.Parse(text, topic); text != "" && err == nil {
		return n.String()
	}
	return text
}

// formattedWithOption is an option of WITH.
type formattedWithOption struct {
	path  []string
	value string
}

// formatValue formats the value of a job key as SQL.
func formatValue(p spec.Setting) string {
	switch {
	case p.Value == "true" && !p.Text || p.Value == "false" && !p.Text:
		return strings.ToUpper(p.Value)
	case p.Text || strings.HasPrefix(p.Value, "{") || strings.HasPrefix(p.Value, "["):
		return expr.QuoteText(p.Value)
	}
	return p.Value
}

// statementBuilder collects the parts of a statement.
type statementBuilder struct {
	s       *tidemill.Spec
	made    map[string]bool                 // names of the computed columns that are already in the SELECT list
	list    []string                        // items of the SELECT list
	columns map[string]*tidemill.MemorySpec // the job's computed columns and windowed aggregates, by name
	windows []string
	numbers map[string]int // index in windows of each window definition
	order   string         // name of the time column; "" if there are no windows
	label   bool           // whether the SELECT list has an item named label
	options []formattedWithOption
}

func newStatementBuilder(s *tidemill.Spec) *statementBuilder {
	w := &statementBuilder{s: s, made: map[string]bool{}, columns: map[string]*tidemill.MemorySpec{}, numbers: map[string]int{}}
	for i := range slices.Backward(s.Columns) {
		w.columns[s.Columns[i].Name] = &s.Columns[i]
	}
	return w
}

// buildSelectList builds the SELECT list from the features, the other columns of the job, and the label. It returns the features'
// options.
func (w *statementBuilder) buildSelectList() (options []formattedWithOption) {
	var renamed []formattedWithOption // renames come last, after the options that use the old name
	for i := range w.s.Features {
		f := &w.s.Features[i]
		own := f.Name
		switch m := w.columns[f.Column]; {
		case len(f.Cross) > 0:
		case m != nil && !w.made[m.Name]:
			w.addSelectItem(m)
			own = m.Name
			if f.Name != m.Name {
				renamed = append(renamed, formattedWithOption{[]string{"features", m.Name, "name"}, expr.QuoteText(f.Name)})
			}
		case m != nil && m.Expr != "": // the name could also mean a column of the topic
			w.list = append(w.list, w.formatColumn(m)+" AS "+expr.QuoteIdentifier(f.Name))
		case f.Name == f.Column:
			w.list = append(w.list, expr.QuoteIdentifier(f.Column))
		default:
			w.list = append(w.list, expr.QuoteIdentifier(f.Column)+" AS "+expr.QuoteIdentifier(f.Name))
		}
		explicit := *f
		if hasDefaultStandardize(w.s, f) {
			explicit.Standardize = nil
		}
		for _, p := range spec.FeatureSettings(&explicit) {
			options = append(options, formattedWithOption{append([]string{"features", own}, p.Path...), formatValue(p)})
		}
	}
	label := w.s.Label.Column
	for i := range w.s.Columns {
		if m := &w.s.Columns[i]; !w.made[m.Name] {
			w.addSelectItem(m)
			w.label = w.label || m.Name == label && strings.EqualFold(label, "label")
		}
	}
	if task.Label.In(w.s) && !w.made[label] {
		w.list, w.label = append(w.list, expr.QuoteIdentifier(label)+" AS label"), true
	}
	return append(options, renamed...)
}

// addSelectItem appends a computed column or windowed aggregate to the SELECT list.
func (w *statementBuilder) addSelectItem(m *tidemill.MemorySpec) {
	w.made[m.Name] = true
	w.list = append(w.list, w.formatColumn(m)+" AS "+expr.QuoteIdentifier(m.Name))
}

// formatColumn returns the SQL of a computed column with its operands, or of a windowed aggregate.
func (w *statementBuilder) formatColumn(m *tidemill.MemorySpec) string {
	if m.Expr != "" {
		text := canonicalExpression(m.Expr, w.s.Stream.Topic)
		for _, name := range expr.ReferencedColumns(m.Expr) {
			if operand := w.columns[name]; operand != nil && operand.Expr == "" && strings.HasPrefix(name, m.Name+windowInfix) && !w.isFeature(name) {
				w.made[name] = true
				text = strings.Replace(text, expr.QuoteIdentifier(name), w.formatColumn(operand), 1)
			}
		}
		return text
	}
	w.order = w.s.Time.Column
	of := func(text string) string {
		if n := windowed.ParseArgument(text, w.s.Stream.Topic, nil); n != nil {
			return n.String()
		}
		return expr.QuoteIdentifier(text)
	}
	var by []string
	for _, c := range m.By {
		by = append(by, of(c))
	}
	end := "CURRENT ROW"
	if m.Period > 0 {
		end = formatInterval(m.Period) + " PRECEDING"
	}
	over := "ORDER BY " + expr.QuoteIdentifier(w.order)
	if m.Within != windowed.Unbounded || m.Lag+m.Since == "" || m.ExcludeCurrent {
		over += " RANGE BETWEEN " + formatInterval(m.Within) + " PRECEDING AND " + end
	}
	if by != nil {
		over = "PARTITION BY " + strings.Join(by, ", ") + " " + over
	}
	if m.Recent != "" || m.ExcludeCurrent {
		over += " EXCLUDE CURRENT ROW"
	}
	at, known := w.numbers[over]
	if !known {
		at, w.windows = len(w.windows), append(w.windows, over)
		w.numbers[over] = at
	}

	x := m.Measures()[0]
	what, nulls := "*", ""
	if x.Of != "*" {
		what = of(x.Of)
	}
	if x.Known && (x.Kind == tidemill.MeasureFirst || x.Kind == tidemill.MeasureLast || x.Kind == tidemill.MeasureLag) {
		nulls = ignoreNulls
	}
	item := fmt.Sprintf("%s(%s%s) OVER w%d", functions[x.Kind], what, nulls, at+1)
	if x.Kind == tidemill.MeasureSince {
		item = fmt.Sprintf("EXTRACT(EPOCH FROM %[1]s - LAG(%[1]s) OVER w%[2]d)", expr.QuoteIdentifier(w.order), at+1)
	}
	if x.Kind == tidemill.MeasureRecent {
		item = fmt.Sprintf("MAX_BY(%s, %s, %d) OVER w%d", what, expr.QuoteIdentifier(w.order), m.N, at+1)
	}
	if m.MaxBytes > 0 {
		w.options = append(w.options, formattedWithOption{[]string{"columns", m.Name, "max_bytes"}, fmt.Sprint(m.MaxBytes)})
	}
	if m.Tile > 0 {
		w.options = append(w.options, formattedWithOption{[]string{"columns", m.Name, "tile"}, expr.QuoteText(m.Tile.String())})
	}
	return item
}

func (w *statementBuilder) isFeature(column string) bool {
	return slices.ContainsFunc(w.s.Features, func(f tidemill.FeatureSpec) bool { return f.Column == column })
}

// functions maps the keys of a job file to window functions.
var functions = map[string]string{
	tidemill.MeasureCount: "COUNT", tidemill.MeasureSum: "SUM", tidemill.MeasureMean: "AVG", tidemill.MeasureMin: "MIN", tidemill.MeasureMax: "MAX",
	tidemill.MeasureFirst: "FIRST_VALUE", tidemill.MeasureLast: "LAST_VALUE", tidemill.MeasureLag: "LAG", tidemill.MeasureDistinct: "APPROX_COUNT_DISTINCT",
	tidemill.MeasureStddev: "STDDEV",
}

// formatInterval formats a duration as an INTERVAL, in the largest unit that divides it.
func formatInterval(d time.Duration) string {
	for _, unit := range []string{"DAY", "HOUR", "MINUTE"} {
		if d%units[unit] == 0 {
			return fmt.Sprintf("INTERVAL '%d' %s", d/units[unit], unit)
		}
	}
	return fmt.Sprintf("INTERVAL '%d' SECOND", d/time.Second)
}

// sqlText returns the complete SQL statement.
func (w *statementBuilder) sqlText() string {
	var b strings.Builder
	b.WriteString("CREATE MODEL " + expr.QuoteIdentifier(w.s.Model))
	for i, o := range w.options {
		var path []string
		for _, p := range o.path {
			if !plainKey.MatchString(p) {
				p = expr.QuoteIdentifier(p)
			}
			path = append(path, p)
		}
		open := ",\n  "
		if i == 0 {
			open = " WITH (\n  "
		}
		b.WriteString(open + strings.Join(path, ".") + " = " + o.value)
	}
	if len(w.options) > 0 {
		b.WriteString("\n)")
	}
	b.WriteString(" AS\nSELECT " + strings.Join(w.list, ",\n       ") + "\nFROM " + expr.QuoteIdentifier(w.s.Stream.Topic))
	if w.s.Where != "" {
		b.WriteString("\nWHERE " + canonicalExpression(w.s.Where, w.s.Stream.Topic))
	}
	for i, over := range w.windows {
		open := ",\n       "
		if i == 0 {
			open = "\nWINDOW "
		}
		fmt.Fprintf(&b, "%sw%d AS (%s)", open, i+1, over)
	}
	return b.String() + "\n"
}
