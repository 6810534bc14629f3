package windowed

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// A job with dedup has an extra windowed column, feature.CopiesColumn, which counts the rows of each id. It is the
// plan's first column, and has the first group and the first table to itself. A duplicate row is not added to any other
// group, and feature.Plan.Check reports it.

// idTable is the name of the parameter table that counts the occurrences of each row id, for dedup.
const idTable = "dedup"

// KeepsStatePerKey reports whether a job keeps state per key, for windowed aggregates or for dedup.
func KeepsStatePerKey(s *tidemill.Spec) bool { return s.Remembers() || s.Dedup.Column != "" }

// NeedsOneLane reports whether a job keeps state per key that several lanes cannot share.
func NeedsOneLane(s *tidemill.Spec) bool {
	return KeepsStatePerKey(s) && s.Train.Staleness != 0
}

// columnsWithDedup returns the columns that Columns returns, preceded by the id count if the job has dedup.
func columnsWithDedup(s *tidemill.Spec) []tidemill.MemorySpec {
	id := s.Dedup.Column
	if id == "" {
		return Columns(s)
	}
	return slices.Concat([]tidemill.MemorySpec{{Name: feature.CopiesColumn, Count: id, By: []string{id}, Within: s.Dedup.Within}}, Columns(s))
}

// IDColumns returns the columns by which the plan finds duplicates and updates. If rows lack such a column, none of them
// is a duplicate or an update.
func (p *Plan) IDColumns() (names []string) {
	for i := range p.groups {
		if g := &p.groups[i]; !g.hasAggregates() {
			names = append(names, g.by...)
		}
	}
	return names
}

// hasAggregates reports whether the group computes aggregates for the model, and does not only recognize ids.
func (g *aggregateGroup) hasAggregates() bool { return !g.ids && g.wait == 0 }

// CompileDedupPlan returns the plan by which a pipe finds repeats: it counts the values of the column d.Column.
// It counts all rows, whatever the condition of s.
func CompileDedupPlan(s tidemill.Spec, d tidemill.DedupSpec, schema *arrow.Schema) (*Plan, error) {
	s.Where, s.Series = "", tidemill.SeriesSpec{}
	s.Columns = []tidemill.MemorySpec{{Name: feature.CopiesColumn, Count: d.Column, By: []string{d.Column}, Within: d.Within, Exact: d.Exact}}
	return Compile(&s, schema, nil)
}

// hasDedup reports whether the first group counts ids.
func (p *Plan) hasDedup() bool { return len(p.groups) > 0 && p.groups[0].ids }

// Aggregates reports whether the plan computes aggregates for the model, as opposed to only finding duplicates. p may
// be nil.
func (p *Plan) Aggregates() bool {
	return p != nil && slices.ContainsFunc(p.groups, func(g aggregateGroup) bool { return g.hasAggregates() })
}

// HasNonLabelAggregates reports whether the plan has aggregates that are not over the label. p may be nil.
func (p *Plan) HasNonLabelAggregates() bool {
	return p != nil && slices.ContainsFunc(p.groups, func(g aggregateGroup) bool { return g.hasAggregates() && !g.label })
}

// isDuplicateOrUpdate reports whether the group omits row i, as a duplicate or an update. The row's id must have been looked up.
func (r *groupInput) isDuplicateOrUpdate(i int) bool {
	return r.copies != nil && r.copies.valid[i] && r.copies.whole[i] > 1 || r.omitted != nil && r.omitted[i]
}

// setNullDedupIDs fills in the dedup group for n rows that lack the id column, treating their ids as null.
func (r *groupInput) setNullDedupIDs(n int) {
	r.keys, r.values = make([]uint64, n), [][]float64{slices.Repeat([]float64{missingValue}, n)}
}

// expireIDsEvery is the number of rows between checks for expired ids. Most ids occur only once, so a reader that
// waited for a full table would keep a page for every row.
const expireIDsEvery = 1 << 16

// checkDedupSettings checks the job's dedup settings.
func (c *checker) checkDedupSettings() {
	d := c.s.Dedup
	if d.Column == "" {
		return
	}
	if t := c.inputColumnType("dedup.column", d.Column); t != nil && !feature.Keyed(t) {
		c.addProblem("dedup.column", "use a number, a text or a time", "column %q is %s and cannot be an id", d.Column, feature.DescribeType(t))
	}
	if d.Within <= 0 {
		c.addProblem("dedup.within", "write a duration such as 1h", "the window must be longer than 0, not %v", d.Within)
	} else if tile, near := DefaultTileLength(d.Within); tile == 0 {
		c.addProblem("dedup.within", "write "+Span(near), "a window of %s cannot be divided into tiles", Span(d.Within))
	}
}
