package spec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Write formats s as a file that Parse reads as the same job, with every default written out. If features were
// inferred, comments give the reasons. Offsets that were resolved from stream.from are omitted, because another submit
// resolves them again.
func Write(s *tidemill.Spec) []byte { return formatYAML(s, false) }

// WriteYAMLWithZeroLabelDelay formats s as a job file, as Write does, and adds an explicit "label.delay: 0". Use it for a job that
// has no label delay although its topic would imply one.
func WriteYAMLWithZeroLabelDelay(s *tidemill.Spec) []byte { return formatYAML(s, true) }

func formatYAML(s *tidemill.Spec, zeroDelay bool) []byte {
	c := keysOfTask(s).omitImplied(cloneSpec(s))
	if c.Stream.From != "" {
		c.Stream.Offsets = nil
	}
	if c.Train.Lanes == 1 && (len(s.Stream.Offsets) == 1 || s.Architecture.Kind == tidemill.Auto || windowed.NeedsOneLane(c)) {
		c.Train.Lanes = 0 // omit the default number of lanes
	}
	if c.Label.Column == "" {
		c.Label.Type = "" // a graph with targets has no label
	}
	if c.Gate.Clip == gateClip {
		c.Gate.Clip = 0 // omit gate.clip, which has no effect and would cause a note
	}
	if c.Gate.Prove == tidemill.ProveLine { // this rule does not read margin and max_examples
		usual := tidemill.GateSpec{MinExamples: c.Gate.MinExamples}
		gateDefaults(&usual)
		if c.Gate.Margin == usual.Margin && c.Gate.MaxExamples == usual.MaxExamples {
			c.Gate.Margin, c.Gate.MaxExamples = 0, 0
		}
	}
	if c.Engine == engine.DefaultForArchitecture(c.Architecture.Kind) {
		c.Engine = "" // omit the default engine
	}
	var b bytes.Buffer
	v := reflect.ValueOf(c).Elem()
	for i := range v.NumField() {
		k := yamlKeyOfField(v.Type().Field(i))
		if k == "" || k == "features" || v.Field(i).IsZero() {
			if k == "features" {
				writeFeaturesYAML(&b, c)
			}
			continue
		}
		if k == "label" && c.Choice != nil {
			fmt.Fprintf(&b, "# %s\n", sanitizeForComment(c.Choice.Label))
		}
		value := formatFlowStyle(v.Field(i))
		if k == "label" && zeroDelay {
			value = strings.TrimSuffix(value, "}") + ", delay: 0}"
		}
		if k == "joins" {
			value = "|-\n  " + strings.ReplaceAll(c.Joins, "\n", "\n  ")
		}
		fmt.Fprintf(&b, "%s: %s\n", k, value)
	}
	return b.Bytes()
}

// writeFeaturesYAML writes one line per feature. A comment before a column's first feature gives the reason for its inferred
// type.
func writeFeaturesYAML(b *bytes.Buffer, s *tidemill.Spec) {
	if s.Features == nil {
		return
	}
	b.WriteString("features:\n")
	explained := map[string]bool{}
	for i := range s.Features {
		if c := s.Choice; c != nil && !explained[s.Features[i].Column] {
			column := s.Features[i].Column
			explained[column] = true
			at := slices.IndexFunc(c.Columns, func(u tidemill.ColumnUse) bool { return u.Name == column })
			if at >= 0 {
				fmt.Fprintf(b, "  # %s: %s\n", c.Columns[at].As, sanitizeForComment(c.Columns[at].Why))
			}
		}
		fmt.Fprintf(b, "  - %s\n", formatFlowStyle(reflect.ValueOf(s.Features[i])))
	}
	if s.Choice == nil {
		return
	}
	for _, u := range s.Choice.Columns {
		if u.As == tidemill.AsLeftOut {
			fmt.Fprintf(b, "  # left out: %s: %s\n", sanitizeForComment(u.Name), sanitizeForComment(u.Why))
		}
	}
	for _, n := range s.Choice.Notes {
		fmt.Fprintf(b, "  # note: %s\n", sanitizeForComment(n))
	}
}

// sanitizeForComment replaces line breaks and control characters with spaces, so that s fits in a YAML comment.
func sanitizeForComment(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f || r == 0x85 || r == 0x2028 || r == 0x2029 || r == 0xfeff {
			return ' '
		}
		return r
	}, s)
}

// formatFlowStyle formats a value on one line, in YAML flow style.
func formatFlowStyle(v reflect.Value) string {
	if v.Kind() == reflect.Pointer {
		v = v.Elem()
	}
	switch x := v.Interface().(type) {
	case time.Duration:
		return x.String()
	case tidemill.Delay:
		return x.String()
	case tidemill.Span:
		return x.String()
	case tidemill.HalfLife:
		return x.String()
	case tidemill.SeriesSpec:
		if x.Off {
			return seriesOff
		}
	case tidemill.BadBudget:
		return x.String()
	case tidemill.Interval:
		every := x.Time.String()
		if x.Rows > 0 {
			every = fmt.Sprintf("%d rows", x.Rows)
		}
		if x.Keep > 0 {
			return fmt.Sprintf("{every: %s, keep: %d}", every, x.Keep)
		}
		return fmt.Sprintf("{every: %s}", every)
	case tidemill.OptimizerChoice:
		kind := x.Kind
		x.Kind = ""
		return fmt.Sprintf("{%s: %s}", kind, formatNonZeroFields(reflect.ValueOf(x)))
	}
	switch v.Kind() {
	case reflect.Struct:
		return formatNonZeroFields(v)
	case reflect.Slice:
		var items []string
		for i := range v.Len() {
			items = append(items, formatFlowStyle(v.Index(i)))
		}
		return "[" + strings.Join(items, ", ") + "]"
	case reflect.Map:
		var items []string
		for _, k := range v.MapKeys() {
			items = append(items, formatString(k.String())+": "+formatFlowStyle(v.MapIndex(k)))
		}
		slices.Sort(items)
		return "{" + strings.Join(items, ", ") + "}"
	case reflect.String:
		return formatString(v.String())
	case reflect.Float64:
		return numtext.Exact(v.Float())
	}
	return fmt.Sprint(v.Interface())
}

// formatNonZeroFields formats the non-zero fields of a struct. A pointer to a zero value counts as set.
func formatNonZeroFields(v reflect.Value) string {
	var items []string
	for i := range v.NumField() {
		if k := yamlKeyOfField(v.Type().Field(i)); k != "" && !v.Field(i).IsZero() {
			items = append(items, k+": "+formatFlowStyle(v.Field(i)))
		}
	}
	return "{" + strings.Join(items, ", ") + "}"
}

var (
	plainWord    = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)
	yamlKeywords = []string{"yes", "no", "y", "n", "on", "off", "true", "false", "null", "nan", "inf"}
)

// formatString formats a string, and quotes it if YAML could read it as another type.
func formatString(s string) string {
	if plainWord.MatchString(s) && !slices.Contains(yamlKeywords, strings.ToLower(s)) {
		return s
	}
	return Quote(s)
}

// Quote writes text in quotes, so that YAML reads it as one string.
func Quote(s string) string {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(s); err != nil {
		return strconv.Quote(s)
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// Setting is one key of a job file, with its value.
type Setting struct {
	Path  []string // components of the key, such as gate and margin
	Value string   // the value in one-line YAML; a string has no quotes
	Text  bool     // whether the value is a string
}

// JobSettings returns one Setting for each key that s sets, except the model, the topic, joins, columns, where and features.
func JobSettings(s *tidemill.Spec) []Setting {
	var out []Setting
	v := reflect.ValueOf(keysOfTask(s).omitImplied(s)).Elem()
	for i := range v.NumField() {
		k := yamlKeyOfField(v.Type().Field(i))
		if k == "" || slices.Contains([]string{"model", "joins", "columns", "where", "features"}, k) {
			continue
		}
		out = append(out, flattenSettings([]string{k}, v.Field(i))...)
	}
	return slices.DeleteFunc(out, func(p Setting) bool { return slices.Equal(p.Path, []string{"stream", "topic"}) })
}

// FeatureSettings returns one Setting for each key that a feature sets, except its column and its name.
func FeatureSettings(f *tidemill.FeatureSpec) []Setting {
	c := *f
	c.Name, c.Column = "", ""
	return flattenSettings(nil, reflect.ValueOf(c))
}

// flattenSettings flattens v, the value at path, into one Setting per key, descending into structs. A zero value yields no Setting.
func flattenSettings(path []string, v reflect.Value) []Setting {
	if v.IsZero() {
		return nil
	}
	if v.Type() == typeAnomalies || v.Type() == typeRecommend || v.Type() == reflect.TypeFor[*string]() {
		v = v.Elem()
	}
	whole := []reflect.Type{typeInterval, typeBudget, typeDelay, typeOptimizer, typeDuration, typeSpan, typeHalfLife}
	if s, ok := v.Interface().(tidemill.SeriesSpec); ok && s.Off {
		return []Setting{{Path: path, Value: seriesOff, Text: true}}
	}
	if v.Kind() != reflect.Struct || slices.Contains(whole, v.Type()) {
		p := Setting{Path: path, Value: formatFlowStyle(v)}
		switch {
		case v.Kind() == reflect.String:
			p.Text, p.Value = true, v.String()
		case v.Type() == typeBudget, v.Type() == typeDelay, v.Type() == typeDuration, v.Type() == typeSpan, v.Type() == typeOneIn, v.Type() == typeHalfLife:
			p.Text = true
		}
		return []Setting{p}
	}
	var out []Setting
	for i := range v.NumField() {
		if k := yamlKeyOfField(v.Type().Field(i)); k != "" {
			out = append(out, flattenSettings(append(slices.Clone(path), k), v.Field(i))...)
		}
	}
	return out
}
