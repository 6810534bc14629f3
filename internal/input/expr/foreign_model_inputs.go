package expr

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	trained "github.com/tidemill/tidemill/internal/compute/foreign"
)

// Join describes which column feeds one input of a model that another library trained.
type Join struct {
	Input  string `json:"input"` // name of the input; "" if the file does not name it
	Column string `json:"column"`
	// Categorical is true if the model file lists the input's categories. In that case, Join.Values counts the sampled
	// rows that have a value in the column, and Join.Unknown counts the rows whose value is not among the categories.
	Categorical bool  `json:"categorical,omitempty"`
	Values      int64 `json:"values,omitempty"`
	Unknown     int64 `json:"unknown,omitempty"`
	// Example is one of the listed values.
	Example string `json:"-"`
}

// MatchModelInputs checks the inputs of an imported file against a sample of its topic, and describes them. The sample may be
// empty. columns names the inputs in order, or is nil. The file must already be loaded in this process.
func MatchModelInputs(s *tidemill.Spec, sample arrow.RecordBatch, file string, columns []string) ([]Join, error) {
	return modelFilesOf(s).matchInputs(s, sample, file, columns)
}

// InferCategoricalColumns returns the columns that were pandas categories in a LightGBM model, if the file does not record them
// and the sample's values identify them. Otherwise it returns nil.
func InferCategoricalColumns(s *tidemill.Spec, sample arrow.RecordBatch, file string, columns []string) (names []string) {
	f, none := modelFilesOf(s), sample.NewSlice(0, 0)
	defer none.Release()
	if _, err := f.matchInputs(s, none, file, columns); err == nil {
		return nil
	}
	f.sample = sample
	joins, _ := f.matchInputs(s, none, file, columns) // the error is ignored here, because the function MatchModelInputs reports it
	for _, j := range joins {
		if j.Categorical {
			names = append(names, j.Column)
		}
	}
	return names
}

// mostValuesAreCategories reports whether nine in ten sampled values of a numeric column are among the categories. Without a sample it returns true.
func (f *modelFiles) mostValuesAreCategories(column string, categories []string) bool {
	if f.sample == nil || !f.sample.Schema().HasField(column) {
		return true
	}
	values, found := f.sample.Column(f.sample.Schema().FieldIndices(column)[0]), 0
	find := categoryIndexFinder(categories, func(s string) (float64, bool) { return parseFloat(trimSpacesAndUnits(s)) })
	for i := range values.Len() {
		if x, ok := parseFloat(values.ValueStr(i)); ok {
			if _, ok := find(x); ok {
				found++
			}
		}
	}
	return 10*found >= 9*(values.Len()-values.NullN())
}

func (f *modelFiles) matchInputs(s *tidemill.Spec, sample arrow.RecordBatch, file string, columns []string) (out []Join, err error) {
	class := "0"
	f.joins = &out
	if m := f.model(file); m != nil && len(m.Classes) > 0 {
		class = m.Classes[0]
	}
	n, err := Parse(FormatScoreCall(file, class, columns), s.Stream.Topic)
	if err != nil {
		return nil, err
	}
	p, err := compileWithFiles(n, sample.Schema(), s.Former, s.Time.Zone, f, true)
	if err == nil && sample.NumRows() > 0 {
		_, err = p.NewEvaluator().run(sample)
	}
	return out, err
}

// describeInput adds the description of a model input to f.joins. The last argument is the function that reads the input's
// values. describeInput returns it wrapped, so that it also counts the values that match no category.
func (f *modelFiles) describeInput(in *trained.Input, v typedRegister, take func(*Evaluator, *trained.Values)) func(*Evaluator, *trained.Values) {
	at, known := len(*f.joins), slices.Concat(in.Categories, in.Encoded)
	*f.joins = append(*f.joins, Join{Input: in.Name, Column: v.n.Name, Categorical: len(known) > 0})
	if len(known) == 0 {
		return take
	}
	code := categoryIndexWriter(known, v, f.former)
	return func(e *Evaluator, to *trained.Values) {
		j := &(*f.joins)[at]
		j.Example = known[0]
		code(e, to)
		for r, k := range to.Numbers {
			if e.regs[v.reg].null[r] != 0 || v.typ == VarChar && e.regs[v.reg].texts[r] == "" {
				continue
			}
			j.Values++
			if math.IsNaN(k) {
				j.Unknown++
			}
		}
		take(e, to)
	}
}
