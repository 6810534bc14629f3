package autospec

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// WhyID returns the reason why the definition of a job suggests that a feature holds ids, such as "is the key of a window", or "".
// joins are the job's look-ups.
func WhyID(s *tidemill.Spec, f *tidemill.FeatureSpec, joins []tidemill.Lookup) string {
	switch {
	case slices.ContainsFunc(joins, func(l tidemill.Lookup) bool { return l.Aggregate != nil && lookup.MayGive(&l, f.Column) }):
		return ""
	case slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return isKeyOf(&m, f.Column) }):
		return "is the key of a window"
	case slices.ContainsFunc(joins, func(l tidemill.Lookup) bool { return slices.Contains(l.By, f.Column) }):
		return "is the key of a join"
	case NameSuggestsID(f.Column) || NameSuggestsID(f.Name):
		return "has the name of an id"
	}
	return ""
}

// isKeyOf reports whether a window has a column in its key, as it is or cast to text.
func isKeyOf(window *tidemill.MemorySpec, column string) bool {
	return slices.Contains(window.By, column) || slices.Contains(window.By, "(CAST("+expr.QuoteIdentifier(column)+" AS VARCHAR))")
}

// IntegerIDs returns, for each listed feature that would read an integer id as a number, the reason why it is an id. The other
// features get "". So does a feature whose column another feature reads too, because the job then states both uses.
func (j *Job) IntegerIDs(ctx context.Context, joins []tidemill.Lookup) (why []string, err error) {
	s, readers := j.Doc.Spec, map[string]int{}
	for i := range s.Features {
		readers[s.Features[i].Column]++
	}
	var sample TopicRowSample
	defer func() { sample.Release() }()
	schema := feature.SchemaWithComputedColumns(s, j.Info.Schema)
	why = make([]string, len(s.Features))
	for i := range s.Features {
		f := &s.Features[i]
		fields, _ := schema.FieldsByName(f.Column)
		isInteger := len(fields) == 1 && arrow.IsInteger(fields[0].Type.ID())
		if !isInteger || windowed.IsAlias(s, f.Column) || !spec.HasNoTransform(f) || f.Impute != nil || readers[f.Column] > 1 || f.Column == s.Time.Column {
			continue
		}
		if why[i] = WhyID(s, f, joins); why[i] != "" {
			continue
		}
		if sample == nil {
			if sample, err = j.Sample(ctx); err != nil {
				return nil, err
			}
		}
		c, parts := newSettingsChooser(s, sample)
		if facts := readColumn(fields[0], parts).summarize(c.ends); facts.holdsLongIDs() {
			why[i] = "holds long ids"
		}
	}
	return why, nil
}

// holdsLongIDs reports whether a column has integers that repeat, are too large for a float64, and are no times.
func (f *columnSummary) holdsLongIDs() bool { return f.wide && f.distinct < f.n && f.unit == 0 }
