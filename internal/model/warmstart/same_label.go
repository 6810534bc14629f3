package warmstart

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/classes"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// checkSameLabel compares the labels of the old and the new job, to check that both predict the same target.
func (p *Plan) checkSameLabel() {
	const what = "label"
	a, b := p.from.Spec, p.to.Spec
	const remedy = "a different target needs a new model: train it from the start"
	values, recommends := labelValuesOf(p.to), task.Catalogue.In(a)
	loss := func(s *tidemill.Spec) string {
		// These losses all predict the label's value, so they are compatible.
		if s.Architecture.Loss == "huber" || slices.Contains(engine.GraphLosses(), s.Architecture.Loss) {
			return "squared"
		}
		return s.Architecture.Loss
	}
	if a.Label.Delay != b.Label.Delay {
		p.addDecision(jobs.Carried, "label.delay", "it was %s and is %s", a.Label.Delay, b.Label.Delay)
	}
	switch {
	case task.Label.In(a) != task.Label.In(b):
		p.addDecision(jobs.Refused, what, "only one of the two jobs has a label; %s", remedy)
	case !task.Label.In(a) && task.Of(a) != task.Of(b):
		p.addDecision(jobs.Refused, what, "the two jobs have different tasks; %s", remedy)
	case recommends && a.Recommend.Column != b.Recommend.Column:
		p.addDecision(jobs.Refused, "recommend.column", "it was %s and is %s; %s", a.Recommend.Column, b.Recommend.Column, remedy)
	case recommends && a.Recommend.Type != b.Recommend.Type && b.Recommend.Type != tidemill.ItemsText:
		p.addDecision(jobs.Refused, "recommend.type", "it was %s and is %s, which cannot hold all learned items; %s", a.Recommend.Type, b.Recommend.Type, remedy)
	case recommends && task.MaxItemBytes(b) < task.MaxItemBytes(a):
		p.addDecision(jobs.Refused, "max_bytes of "+task.HistoryColumn, "it was %d and is %d, which cannot hold all learned items; keep it or raise it", task.MaxItemBytes(a), task.MaxItemBytes(b))
	case task.ValueCounts.In(a) && a.Seed != b.Seed:
		p.addDecision(jobs.Refused, "seed", "it was %d and is %d, and decides which columns are counted together; keep it as it was", a.Seed, b.Seed)
	case a.Label.Type != b.Label.Type:
		p.addDecision(jobs.Refused, what, "its type was %s and is %s; %s", a.Label.Type, b.Label.Type, remedy)
	case a.Label.Column != b.Label.Column:
		p.addDecision(jobs.Refused, what, "its column was %s and is %s; %s", a.Label.Column, b.Label.Column, remedy)
	case a.Label.Offset != b.Label.Offset:
		p.addDecision(jobs.Refused, what, "its offset was %s and is %s; keep label.offset as it was", numtext.Exact(a.Label.Offset), numtext.Exact(b.Label.Offset))
	case values.acceptsMore(a.Label, b.Label):
		p.addDecision(jobs.Carried, what, "it now accepts values that were bad rows before")
	case !values.samePositives(a.Label, b.Label):
		p.addDecision(jobs.Refused, what, "other values are positive; %s", remedy)
	case classes.ExtendsClassList(b.Label.Classes, a.Label.Classes):
		p.addClasses()
	case !slices.EqualFunc(a.Label.Classes, b.Label.Classes, values.equal):
		p.addDecision(jobs.Refused, what, "its classes were %v and are %v; list the old classes first, in their order, or train from the start", a.Label.Classes, b.Label.Classes)
	case loss(a) != loss(b):
		p.addDecision(jobs.Refused, what, "the loss was %s and is %s, which changes the meaning of the scores; %s", a.Architecture.Loss, b.Architecture.Loss, remedy)
	}
}

// labelValues compares listed label values by the rows that they match.
type labelValues struct{ columnType arrow.DataType }

func labelValuesOf(m *model.Model) labelValues {
	if fields, ok := feature.SchemaWithComputedColumns(m.Spec, m.Schema).FieldsByName(m.Spec.Label.Column); ok {
		return labelValues{fields[0].Type}
	}
	return labelValues{arrow.BinaryTypes.String}
}

func (v labelValues) equal(a, b string) bool { return feature.SameLabelValue(a, b, v.columnType) }

func (v labelValues) containsAll(all, some []string) bool {
	return !slices.ContainsFunc(some, func(a string) bool {
		return !slices.ContainsFunc(all, func(b string) bool { return v.equal(a, b) })
	})
}

func (v labelValues) sameSet(a, b []string) bool { return v.containsAll(a, b) && v.containsAll(b, a) }

// samePositives reports whether two labels divide the values that both accept into the same two classes.
func (v labelValues) samePositives(a, b tidemill.LabelSpec) bool {
	if a.AtLeast != nil || b.AtLeast != nil {
		return a.AtLeast != nil && b.AtLeast != nil && *a.AtLeast == *b.AtLeast
	}
	positiveA, negativeA := feature.BinaryLabelValues(&a)
	positiveB, negativeB := feature.BinaryLabelValues(&b)
	switch {
	case len(positiveA) > 0 && len(positiveB) > 0:
		return v.sameSet(positiveA, positiveB)
	case len(negativeA) > 0 && len(negativeB) > 0:
		return v.sameSet(negativeA, negativeB)
	}
	// One label lists only positive values, and the other only negative ones. They agree only if no third value exists.
	return v.columnType.ID() == arrow.BOOL && !v.sameSet(slices.Concat(positiveA, negativeA), slices.Concat(positiveB, negativeB))
}

// acceptsMore reports whether the label b accepts values that the label a rejected as bad rows, while all other values
// keep their meaning.
func (v labelValues) acceptsMore(a, b tidemill.LabelSpec) bool {
	positiveA, negativeA := feature.BinaryLabelValues(&a)
	positiveB, negativeB := feature.BinaryLabelValues(&b)
	// If only one list is given, every other value belongs to the other class, so no value is bad.
	both := len(positiveA) > 0 && len(negativeA) > 0
	return both && a.AtLeast == nil && b.AtLeast == nil && v.containsAll(positiveB, positiveA) && v.containsAll(negativeB, negativeA) &&
		len(positiveB)+len(negativeB) > len(positiveA)+len(negativeA)
}
