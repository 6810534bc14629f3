package windowed

import "slices"

// Lacks returns the columns of p that cannot be computed from the pages of an earlier plan on the same log; the
// argument is that plan. A column is listed if the earlier plan had no such group, kept its pages for a shorter window,
// or counted different rows. The second result is true if none of the earlier plan's pages can be reused.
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
