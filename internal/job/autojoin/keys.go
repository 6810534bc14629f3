package autojoin

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// A keySet lists columns of a table, and the columns of the events that they must equal.
type keySet struct{ theirs, own []string }

func (k keySet) with(other keySet) keySet {
	return keySet{slices.Concat(k.theirs, other.theirs), slices.Concat(k.own, other.own)}
}

// namedKeys returns the single columns that can be keys by their names. own has the events' columns, and joined also those of earlier
// joins. excluded lists columns of the table that are no keys.
func namedKeys(table rowset.Set, topic, events string, own, joined *arrow.Schema, excluded []string) (keys []keySet) {
	add := func(theirs, name string) {
		for _, column := range lookup.ColumnsNamed(name, own, joined) {
			keys = append(keys, keySet{[]string{theirs}, []string{column}})
		}
	}
	if id, ok := colname.Field(table.Schema, "id"); ok {
		for _, name := range lookup.ReferenceNames(topic) {
			add(id.Name, name)
		}
	}
	if len(keys) > 0 {
		return keys
	}
	for _, f := range table.Schema.Fields() {
		if _, keyed := expr.TypeOf(f.Type); !keyed || strings.EqualFold(f.Name, "id") || slices.Contains(excluded, f.Name) {
			continue
		}
		before := len(keys)
		add(f.Name, f.Name)
		if id, ok := colname.Field(own, "id"); ok && len(keys) == before && refersTo(f.Name, events) {
			add(f.Name, id.Name)
		}
	}
	return keys
}

// refersTo reports whether a column is named after a table, as customer_id is after customers.
func refersTo(column, table string) bool {
	return slices.Contains(lookup.ReferenceNames(table), strings.ToLower(column))
}

// maxSingleKeys is the number of single columns that are tried as the key of one table.
const maxSingleKeys = 3

// possibleKeys returns the keys by which the events may be joined, the likeliest first. named holds single columns.
func possibleKeys(named []keySet, table, events *frame) []keySet {
	if len(named) == 1 {
		return named
	}
	distinct := map[string]int{}
	var matching, unique []keySet
	for _, k := range named {
		rows := table.groupBy(k.theirs)
		if events.groupBy(k.own).shareIn(rows) == 0 {
			continue
		}
		distinct[k.theirs[0]] = len(rows)
		matching = append(matching, k)
		if rows.rowsPerKey() == 1 {
			unique = append(unique, k)
		}
	}
	switch {
	case len(matching) == 0: // the survey of the join shows how the values differ
		return named[:1]
	case len(unique) > 0:
		return unique
	}
	slices.SortStableFunc(matching, func(a, b keySet) int { return distinct[b.theirs[0]] - distinct[a.theirs[0]] })

	// A further column belongs to the key if it tells rows apart, as a store does for a product.
	all, keys := matching[0], distinct[matching[0].theirs[0]]
	singles := []keySet{all}
	for _, k := range matching[1:] {
		n := len(table.groupBy(all.with(k).theirs))
		splits := 10*n > 11*keys
		if splits {
			all, keys = all.with(k), n
		}
		if len(singles) < maxSingleKeys && distinct[k.theirs[0]] >= autospec.MinKeyValues {
			singles = append(singles, k)
		}
	}
	if len(all.theirs) == 1 {
		return singles
	}
	if table.groupBy(all.theirs).rowsPerKey() == 1 && len(table.timeColumns) == 0 && events.groupBy(singles[0].own).rowsPerKey() > 1 {
		return []keySet{all}
	}
	return append([]keySet{all}, singles...)
}

// repeatsTimes reports whether the given columns and the times often fail to identify a row.
func (f *frame) repeatsTimes(columns []string) bool {
	var repeated tally
	for _, members := range f.groupBy(columns) {
		seen := map[uint64]bool{}
		for _, i := range members {
			var times uint64
			for _, name := range f.timeColumns {
				times = combine(times, uint64(f.times[name][i]))
			}
			repeated.add(seen[times])
			seen[times] = true
		}
	}
	return repeated.share() > few
}
