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

// A joinKey lists the columns of a table, and the columns of the events that they must equal, in the same order.
type joinKey struct{ tableColumns, eventColumns []string }

func (k joinKey) with(other joinKey) joinKey {
	return joinKey{slices.Concat(k.tableColumns, other.tableColumns), slices.Concat(k.eventColumns, other.eventColumns)}
}

// namedKeys returns the one-column join keys that the column names suggest, such as customer_id for the column id of a table customers. own
// is the original schema of the events, and joined is their schema after earlier joins. excluded lists the table's columns that cannot be
// keys.
func namedKeys(table rowset.Set, topic, events string, own, joined *arrow.Schema, excluded []string) (keys []joinKey) {
	add := func(theirs, name string) {
		for _, column := range lookup.ColumnsNamed(name, own, joined) {
			keys = append(keys, joinKey{[]string{theirs}, []string{column}})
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

// possibleKeys returns the keys by which the events may be joined to a table, the likeliest first. named holds the one-column keys that
// the column names suggest. The values in the rows decide which of these are kept, and which are combined into a key of several columns.
func possibleKeys(named []joinKey, table, events *hashedRows) []joinKey {
	if len(named) == 1 {
		return named
	}
	distinct := map[string]int{}
	var matching, unique []joinKey
	for _, k := range named {
		rows := table.groupBy(k.tableColumns)
		if events.groupBy(k.eventColumns).shareIn(rows) == 0 {
			continue
		}
		distinct[k.tableColumns[0]] = len(rows)
		matching = append(matching, k)
		if rows.rowsPerKey() == 1 {
			unique = append(unique, k)
		}
	}
	switch {
	// No key has values in common with the events. Return the first anyway, so that the later check of the join reports the mismatch.
	case len(matching) == 0:
		return named[:1]
	case len(unique) > 0:
		return unique
	}
	slices.SortStableFunc(matching, func(a, b joinKey) int { return distinct[b.tableColumns[0]] - distinct[a.tableColumns[0]] })

	// Build a composite key, such as product and store. Start with the column that has the most distinct values, and add each column that
	// raises the number of distinct keys by over 10 %.
	all, keys := matching[0], distinct[matching[0].tableColumns[0]]
	singles := []joinKey{all}
	for _, k := range matching[1:] {
		n := len(table.groupBy(all.with(k).tableColumns))
		splits := 10*n > 11*keys
		if splits {
			all, keys = all.with(k), n
		}
		if len(singles) < maxSingleKeys && distinct[k.tableColumns[0]] >= autospec.MinKeyValues {
			singles = append(singles, k)
		}
	}
	if len(all.tableColumns) == 1 {
		return singles
	}
	if table.groupBy(all.tableColumns).rowsPerKey() == 1 && len(table.timeColumns) == 0 && events.groupBy(singles[0].eventColumns).rowsPerKey() > 1 {
		return []joinKey{all}
	}
	return append([]joinKey{all}, singles...)
}

// repeatsTimes reports whether more than a few rows have the same key and the same times as an earlier row. columns names the columns of
// the key.
func (f *hashedRows) repeatsTimes(columns []string) bool {
	var repeated conditionTally
	for _, members := range f.groupBy(columns) {
		seen := map[uint64]bool{}
		for _, i := range members {
			var times uint64
			for _, name := range f.timeColumns {
				times = combine(times, uint64(f.timeMillisByColumn[name][i]))
			}
			repeated.add(seen[times])
			seen[times] = true
		}
	}
	return repeated.share() > few
}
