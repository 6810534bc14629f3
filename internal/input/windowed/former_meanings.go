package windowed

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// Most fields of tidemill.Former that concern a group change the layout of its pages, and so its seed. The others change only
// which rows or values a page gets. Stored pages fix the seeds, so Lacks compares these fields separately.

// describeFormerMeanings adds to p.counts and to each group's reads the former meanings that apply to them.
func (p *Plan) describeFormerMeanings() {
	if len(p.groups) == 0 {
		return
	}
	s, computed := p.spec, map[string]string{}
	for i := range s.Columns {
		computed[s.Columns[i].Name] = s.Columns[i].Expr
	}
	missesRepeats := s.Former.OnlyLaterRepeats && p.hasDedup() && p.Aggregates()
	p.counts += fmt.Sprint(p.formerMeanings(s.Where, computed[s.Time.Column], s.Dedup.Column), missesRepeats, s.Former.DaysAsSeconds && s.Time.Column != "")
	for i := range p.groups {
		g := &p.groups[i]
		inputs := slices.Clone(g.by)
		for _, m := range g.measures {
			if !m.label {
				inputs = append(inputs, m.column)
			}
		}
		if g.history != nil {
			inputs = append(inputs, g.history.of.column)
		}
		if g.label {
			inputs = append(inputs, computed[s.Label.Column])
			g.reads = fmt.Sprintf("%q", p.labels.sources) // VisibleLabelSources finds no source that is spelled in another case
		}
		for _, name := range g.by {
			inputs = append(inputs, computed[name])
		}
		g.reads += p.formerMeanings(inputs...)
	}
}

// formerMeanings describes the former meanings that change a value of one of the inputs, which are columns or expressions.
func (p *Plan) formerMeanings(inputs ...string) string {
	var texts, templates bool
	for _, input := range inputs {
		columns := []string{input}
		if n, err := expr.Parse(input, p.spec.Stream.Topic); err == nil && !p.schema.HasField(input) {
			columns = n.Columns()
			templates = templates || strings.Contains(strings.ToUpper(input), "LOG_TEMPLATE")
		}
		for _, name := range columns {
			f, found := colname.Field(p.schema, name)
			texts = texts || found && isText(f.Type)
		}
	}
	return fmt.Sprint(texts && p.spec.Former.EmptyIsText, templates && p.spec.Former.CutTracebacks)
}
