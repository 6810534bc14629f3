package windowed

import (
	"encoding/json"
	"slices"

	"github.com/tidemill/tidemill"
)

// Lacks returns the columns of p that cannot be computed from the pages of an earlier plan on the same log; the
// argument is that plan. A column is listed if the earlier plan had no such group, kept its pages for a shorter window,
// counted different rows, or read their values differently. The second result is true if none of the earlier plan's pages can be reused.
func (p *Plan) Lacks(was *Plan) (names []string, all bool) {
	all = was == nil || was.counts != p.counts
	for i := range p.groups {
		g := &p.groups[i]
		if !all && slices.ContainsFunc(was.groups, func(o aggregateGroup) bool {
			return o.seed == g.seed && o.reads == g.reads && o.horizon >= g.horizon
		}) {
			continue
		}
		for _, c := range g.columns {
			names = append(names, p.columns[c].name)
		}
	}
	return names, all
}

// Key returns a text that is equal for two plans only if they compute the same columns from the same topic, so that
// they can share their pages.
func (p *Plan) Key() string {
	s := p.spec
	var label *tidemill.LabelSpec
	if p.labels != nil {
		label = &s.Label
	}
	key, _ := json.Marshal([]any{s.Columns, s.Series, s.Where, s.Dedup, s.Updates, s.Time, s.Stream.Topic, s.Stream.Kafka, label, s.Former, Limit(s)}) // a spec always marshals
	return string(key)
}
