package feature

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// Definition describes what a feature's ids or number mean, in a form that people can read and programs can compare. If a
// feature has the same Definition in two specs, one can reuse the parameters trained with the other.
type Definition struct {
	Name string `json:"name"`
	// Dense is set if the feature is a dense number. Otherwise the feature produces ids, which are keys into the
	// tables.
	Dense bool `json:"dense,omitempty"`
	// Means lists the settings that determine which id or number a value becomes. If any entry differs between two
	// specs, the same id means different things in them.
	Means []string `json:"means"`
	// Merges describes which values share an id or are dropped. If only Merges differs between two specs, an id that
	// both use still stands for the same value.
	Merges string `json:"merges,omitempty"`
	// Window describes the windowed aggregate that the feature reads, or is "" for other columns. If only Window
	// differs, ids and numbers have the same form but summarize different rows.
	Window string `json:"window,omitempty"`
	// Learns describes the state that the feature learns from rows, with its parameters. It is "" if the feature learns
	// nothing.
	Learns string `json:"learns,omitempty"`
}

// DescribeDifference describes how the meaning of ids or numbers differs from a to b. It returns "" if the meaning is the same.
func (a Definition) DescribeDifference(b Definition) string {
	if a.Dense != b.Dense {
		if a.Dense {
			return "it was a dense number and becomes categories"
		}
		return "it was categories and becomes a dense number"
	}
	var was, is []string
	for _, m := range a.Means {
		if !slices.Contains(b.Means, m) {
			was = append(was, m)
		}
	}
	for _, m := range b.Means {
		if !slices.Contains(a.Means, m) {
			is = append(is, m)
		}
	}
	list := func(s []string) string {
		if len(s) == 0 {
			return "nothing of the kind"
		}
		return strings.Join(s, ", ")
	}
	if len(was)+len(is) == 0 {
		if !slices.Equal(a.Means, b.Means) {
			return "its parts come in another order"
		}
		return ""
	}
	return fmt.Sprintf("%s before, %s now", list(was), list(is))
}

// DefinitionFromStored builds the Definition of a feature of an earlier spec from its stored name and Definition.Means. Older records
// list the feature's windowed aggregate among those entries, so DefinitionFromStored removes it.
func DefinitionFromStored(name string, means []string) Definition {
	return Definition{Name: name, Means: slices.DeleteFunc(slices.Clone(means), func(m string) bool {
		return strings.Contains(m, " within ") && (strings.HasPrefix(m, "count of ") || strings.HasPrefix(m, "sum of ") || strings.HasPrefix(m, "mean of "))
	})}
}

// Definitions returns the Definition of every feature of s, in order, for a topic with the given schema. If the spec does not fit
// the schema, it returns the error of Compile.
func Definitions(s *tidemill.Spec, schema *arrow.Schema) ([]Definition, error) {
	p, err := Compile(s, schema)
	if err != nil {
		return nil, err
	}
	schema = p.computed.Schema(schema)
	madeOf, dense, windows := ComputedColumnExprs(s), map[string]bool{}, map[string]*tidemill.MemorySpec{}
	for _, name := range p.denseNames {
		dense[name] = true
	}
	for i := range slices.Backward(s.Columns) {
		if m := &s.Columns[i]; m.Expr == "" {
			windows[m.Name] = m
		}
	}
	var out []Definition
	all := WithSeriesFeatures(s)
	for i, f := range all[:len(all)-len(series.SimpleForecastsOf(s).NearColumnNames())] { // a state fits with and without the near columns
		f.Bucketize, f.Vocabulary, f.MultiHot = clone(f.Bucketize), clone(f.Vocabulary), clone(f.MultiHot)
		SetDefaults(&f)
		if f.Part != "" && f.Zone == "" {
			f.Zone = s.Time.Zone
		}
		if len(f.Cross) > 0 {
			out = append(out, Definition{Name: f.Name, Means: []string{"cross of " + strings.Join(f.Cross, " and ")}})
			continue
		}
		c := columnTypeClassOf(schema.Field(findColumn(schema, f.Column, 0)).Type)
		sense := definitionOf(&f, c, dense[f.Name] || f.Length > 0)
		if e := madeOf[f.Column]; e != "" {
			sense.Means = append(sense.Means, "made of "+e)
		}
		var read []string
		for _, name := range p.Sources(f.Column) {
			if m := windows[name]; m != nil {
				read = append(read, describeWindow(m))
			}
		}
		if read != nil {
			sense.Window = strings.Join(read, ", and ")
		} else if i >= len(s.Features) && task.SimpleForecasts.In(s) {
			sense.Window = fmt.Sprintf("forecast by %s in steps of %s", strings.Join(s.Series.By, " and "), s.Series.Step)
		}
		out = append(out, sense)
	}
	return out, nil
}

// describeWindow describes a windowed aggregate for Definition.Window.
func describeWindow(m *tidemill.MemorySpec) string {
	what := "count"
	for _, x := range m.Measures() {
		what = x.Kind + " of " + x.Of
	}
	if m.ExcludeCurrent {
		what += " without the current row"
	}
	if m.N > 0 {
		what = fmt.Sprintf("%d %s", m.N, what)
	}
	if m.Period > 0 {
		what = fmt.Sprintf("%s every %v", what, m.Period)
	}
	if m.Rows > 0 {
		return fmt.Sprintf("%s in %d rows", what, m.Rows)
	}
	return fmt.Sprintf("%s by %s within %v", what, strings.Join(m.By, " and "), m.Within)
}

// DenseNames returns the names of the dense numbers, in the order of Inputs.Dense.
func (p *Plan) DenseNames() []string { return slices.Clone(p.denseNames) }

// classNames holds the name of each class in a Definition. Integers and floats share a name, because equal values have equal
// ids.
var classNames = map[columnTypeClass]string{
	classInt: "numbers", classFloat: "numbers", classBool: "booleans", classTime: "times", classText: "text", classList: "lists", classVector: "lists",
}

// definitionOf returns the Definition of feature f, given the class c of its column's type.
func definitionOf(f *tidemill.FeatureSpec, c columnTypeClass, dense bool) Definition {
	s := Definition{Name: f.Name, Dense: dense, Means: []string{fmt.Sprintf("column %s of %s", f.Column, classNames[c])}}
	add := func(format string, args ...any) { s.Means = append(s.Means, fmt.Sprintf(format, args...)) }
	if f.Length > 0 {
		add("length: %d", f.Length)
	}
	if f.IDs != "" && f.IDs != f.Name {
		add("ids: %s", f.IDs)
	}
	if dense || f.Bucketize != nil {
		impute := 0.0
		if f.Impute != nil {
			impute = *f.Impute
		}
		switch {
		case f.Impute != nil, f.Bucketize == nil && f.Standardize == nil:
			add("impute: %v", impute)
		}
		for _, step := range fixedTransforms() {
			if setting := step.describe(f); setting != "" {
				s.Means = append(s.Means, setting)
			}
		}
		if f.Standardize != nil {
			add("standardize")
			s.Learns = "moments"
		}
	}
	switch b := f.Bucketize; {
	case b == nil:
	case b.Quantiles > 0:
		// Learned edges are hashed into the ids, so different edges give different ids anyway.
		add("learned buckets")
		s.Learns = strings.TrimPrefix(s.Learns+" and ", " and ") + fmt.Sprintf("%d quantiles of %d rows", b.Quantiles, b.LearnRows)
	default:
		edges := specifiedBucketEdges(b)
		add("%d bucket edges from %v to %v (%08x)", len(edges), edges[0], edges[len(edges)-1], uint32(hashBucketEdges(edges)))
	}
	if dense || f.Bucketize != nil {
		return s
	}
	if f.Part != "" {
		add("part: %s", f.Part)
		if f.Zone != "" {
			add("zone: %s", f.Zone)
		}
	}
	if f.Hash != nil && f.Hash.Buckets > 0 {
		add("hash into %d buckets", f.Hash.Buckets)
	}
	if v := f.Vocabulary; v != nil && v.LearnRows > 0 {
		s.Learns = fmt.Sprintf("a vocabulary of %d from %d rows", v.MaxSize, v.LearnRows)
	} else if v != nil {
		s.Merges = fmt.Sprintf("a vocabulary of %d values (%08x)", len(v.Values), uint32(xxh3.HashString(strings.Join(v.Values, "\x00"))))
	}
	if m := f.MultiHot; m != nil {
		add("several values a row")
		if m.Attend != "" {
			add("attend: %s", m.Attend)
		}
		how := fmt.Sprintf("split at %q", m.Separator)
		if m.Words {
			how = "its words"
		}
		s.Merges = strings.TrimPrefix(s.Merges+", ", ", ") + fmt.Sprintf("%s, at most %d", how, m.Max)
	}
	return s
}

// CarryState returns a state for p that takes over the learned state of another plan, for a warm start. It carries the
// features for which the function same returns true; their meaning and learning parameters must be unchanged. All other
// features start afresh. It also returns the names of the carried features, in p's order. The source state is not
// changed and shares no memory with the result.
func (p *Plan) CarryState(from *State, same func(name string) bool) (*State, []string, error) {
	if from.partial {
		return nil, nil, tidemill.Invalid("a transform state without samples cannot be carried over", "carry over the state of the home shard")
	}
	to, old := p.NewState(), from.plan
	var names []string
	carried := func(name string) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	// The label's class counts can be copied by position, because new classes come last and have no rows yet.
	if p.starts && old.starts && len(to.labels.counts) >= len(from.labels.counts) {
		to.labels.moments = from.labels.moments
		copy(to.labels.counts, from.labels.counts)
	}
	for i, name := range p.standardizedNames {
		if k := slices.Index(old.standardizedNames, name); k >= 0 && same(name) {
			// all elements of a vector share one name, so k is the first element's index
			to.moments[i] = from.moments[k+p.standardized[i].element]
			carried(name)
		}
	}
	for i := range p.quantiles {
		name := p.fields[p.quantiles[i].field].name
		for k := range old.quantiles {
			if old.fields[old.quantiles[k].field].name != name || !same(name) {
				continue
			}
			if q := &from.quantiles[k]; q.frozen {
				to.setBucketEdges(i, slices.Clone(q.edges))
			} else {
				to.quantiles[i].samples, to.quantiles[i].weights = slices.Clone(q.samples), slices.Clone(q.weights)
			}
			carried(name)
		}
	}
	for i := range p.vocabs {
		name := p.fields[p.vocabs[i].field].name
		for k := range old.vocabs {
			if old.fields[old.vocabs[k].field].name != name || !same(name) {
				continue
			}
			if v := &from.vocabs[k]; v.frozen {
				to.setVocab(i, slices.Clone(v.known))
			} else {
				to.vocabs[i].rows = v.rows
				to.vocabs[i].counts = make(map[uint64]float64, len(v.counts))
				for id, n := range v.counts {
					to.vocabs[i].counts[id] = n
				}
			}
			carried(name)
		}
	}
	return to, names, nil
}
