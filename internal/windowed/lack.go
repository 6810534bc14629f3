package windowed

import "slices"

// Lacks returns the columns of p whose pages another plan, which read the same log, does not have: it had no such group, kept its pages for
// a shorter window, or counted other rows. all: none of its pages means to p what it meant.
func (p *Plan) Lacks(was *Plan) (names []string, all bool) {
	all = was == nil || was.counts != p.counts
	for i := range p.groups {
		g := &p.groups[i]
		if !all && slices.ContainsFunc(was.groups, func(o group) bool { return o.seed == g.seed && o.horizon >= g.horizon }) {
			continue
		}
		for _, c := range g.columns {
			names = append(names, p.columns[c].name)
		}
	}
	return names, all
}
