package lookup

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// Infer returns the key and the time by which edition 5 joined a table without ON; its job files do not state them.
// The table's name is in l.Topic and l.Name.
// joined has the columns of the events and of earlier joins. isUnique reports whether the given columns identify the table's rows. Infer refuses if there is a choice.
func Infer(l tidemill.Lookup, events, joined, table *arrow.Schema, isUnique func(columns []string) (bool, error)) (tidemill.Lookup, error) {
	refuse := func(what string, args ...any) error {
		return tidemill.Invalid(what, "write the condition after the file's name, as in \"FILE AS t ON t.id = customer AND ts >= t.changed\"", args...)
	}
	switch own, theirs := timeColumns(events), timeColumns(table); {
	case len(theirs) > 1:
		return l, refuse("table %s has several timestamp columns: %s", l.Topic, strings.Join(theirs, ", "))
	case len(theirs) == 1 && len(own) != 1:
		return l, refuse("table %s has the time column %s, and the events have %d timestamp columns", l.Topic, theirs[0], len(own))
	case len(theirs) == 1:
		l.Time, l.At = theirs[0], own[0]
	}

	if id, ok := colname.Field(table, "id"); ok {
		for _, name := range ReferenceNames(l.Topic) {
			for _, own := range ColumnsNamed(name, events, joined) {
				l.Keys, l.By = append(l.Keys, id.Name), append(l.By, own)
			}
		}
	}
	var shared []tidemill.Lookup
	for _, f := range table.Fields() {
		if _, keyed := expr.TypeOf(f.Type); len(l.Keys) > 0 || !keyed || f.Name == l.Time || strings.EqualFold(f.Name, "id") {
			continue
		}
		for _, own := range ColumnsNamed(f.Name, events, joined) {
			shared = append(shared, tidemill.Lookup{Keys: []string{f.Name}, By: []string{own}})
		}
	}
	for _, s := range shared {
		unique, err := isUnique(slices.DeleteFunc([]string{s.Keys[0], l.Time}, func(name string) bool { return name == "" }))
		if err != nil {
			return l, err
		}
		if unique {
			l.Keys, l.By = append(l.Keys, s.Keys[0]), append(l.By, s.By[0])
		}
	}
	switch {
	case len(l.Keys) > 1:
		return l, refuse("table %s could be joined by any of %s", l.Topic, strings.Join(l.By, ", "))
	case len(l.Keys) == 0 && len(shared) > 0:
		return l, refuse("table %s has several rows for a value of %s, and of any other column that the events have too", l.Topic, shared[0].Keys[0])
	case len(l.Keys) == 0:
		return l, refuse("no column of the events is named like table %s or like one of its columns", l.Topic)
	}
	return l, nil
}

// ColumnsNamed returns the events' column of a name, or else the columns of that name in the tables that are joined already.
func ColumnsNamed(name string, events, joined *arrow.Schema) (names []string) {
	if f, ok := colname.Field(events, name); ok {
		return []string{f.Name}
	}
	for _, f := range joined.Fields()[events.NumFields():] {
		if strings.HasSuffix(strings.ToLower(f.Name), "."+strings.ToLower(name)) {
			names = append(names, f.Name)
		}
	}
	return names
}

// ReferenceNames returns the names of a column that refers to the column id of a table, such as customer and customer_id.
func ReferenceNames(table string) (names []string) {
	for _, plural := range [][2]string{{"", ""}, {"s", ""}, {"es", ""}, {"ies", "y"}} {
		if stem, ok := strings.CutSuffix(strings.ToLower(table), plural[0]); ok {
			names = append(names, stem+plural[1], stem+plural[1]+"_id", stem+plural[1]+"id")
		}
	}
	return names
}
