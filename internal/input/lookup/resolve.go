package lookup

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// Resolve checks a look-up as a statement gives it, and returns it with the columns' own spellings. A table gets all its columns, and its
// time column if only At is given. events has the columns of the events and of earlier look-ups. Errors are *tidemill.InputError.
func Resolve(l tidemill.Lookup, events, table *arrow.Schema) (_ tidemill.Lookup, err error) {
	if l.At != "" && l.Time == "" {
		if l.Time, err = onlyTimeColumn(&l, table); err != nil {
			return l, err
		}
	}
	l.Keys, l.By = slices.Clone(l.Keys), slices.Clone(l.By)
	for i := range l.Keys {
		if err := resolvePair(&l, &l.Keys[i], &l.By[i], table, events, false); err != nil {
			return l, err
		}
	}
	if l.Time != "" {
		if err := resolvePair(&l, &l.Time, &l.At, table, events, true); err != nil {
			return l, err
		}
	}
	if l.End.Column != "" {
		if err := resolvePair(&l, &l.End.Column, &l.At, table, events, true); err != nil {
			return l, err
		}
	}

	l.Columns = nil
	if l.Aggregate != nil {
		q := queryOf(l.Aggregate)
		if _, err := join.NewReader(&q, table); err != nil {
			return l, err
		}
		l.Columns = []tidemill.LookupColumn{{Name: l.Name}}
	}
	for _, f := range table.Fields() {
		if l.Aggregate == nil && !IsChangeColumn(f.Name) {
			l.Columns = append(l.Columns, tidemill.LookupColumn{Name: l.Name + "." + f.Name, Column: f.Name})
		}
	}
	for _, c := range l.Columns {
		if _, taken := colname.Field(events, c.Name); taken {
			return l, tidemill.Invalid("the events have a column %q already", "choose another alias than "+l.Name, c.Name)
		}
	}
	return l, nil
}

// resolvePair resolves a column of the table and the column of the events that it is compared with.
func resolvePair(l *tidemill.Lookup, theirs, own *string, table, events *arrow.Schema, times bool) error {
	a, err := findColumn(table, "topic "+l.Topic+" has", *theirs)
	if err != nil {
		return err
	}
	b, err := findColumn(events, "the events have", *own)
	if err != nil {
		return err
	}
	*theirs, *own = a.Name, b.Name
	for _, f := range []arrow.Field{a, b} {
		if _, ok := expr.TypeOf(f.Type); !ok && !times {
			return tidemill.Invalid("column %q is of type %s, which cannot be a key", "join by numbers, texts or times", f.Name, f.Type)
		}
		if times && !isTime(f) && !isNumber(f) && !feature.IsText(f.Type) {
			return noTimeError(f.Name)
		}
	}
	if !times && isTime(a) != isTime(b) {
		return tidemill.Invalid("only one of the keys %s.%s and %s is a time, so no row would be found", "give both the same type", l.Topic, a.Name, b.Name)
	}
	return nil
}

func noTimeError(column string) error {
	return tidemill.Invalid("column %q is not a timestamp", "name a column of dates, timestamps or Unix times", column)
}

func findColumn(schema *arrow.Schema, owner, name string) (arrow.Field, error) {
	if f, ok := colname.Field(schema, name); ok {
		return f, nil
	}
	names := colname.ListFromSchema(schema)
	remedy := "there are " + strings.Join(names, ", ")
	if near := tidemill.Nearest(name, names); near != "" {
		remedy = "did you mean " + expr.QuoteIdentifier(near) + "?"
	}
	return arrow.Field{}, tidemill.Invalid("%s no column %q", remedy, owner, name)
}

func isTime(f arrow.Field) bool {
	t, _ := expr.TypeOf(f.Type)
	return t == expr.Timestamp
}

func isNumber(f arrow.Field) bool {
	t, _ := expr.TypeOf(f.Type)
	return t == expr.BigInt || t == expr.Double
}

// timeColumns returns the names of the timestamps and dates in a schema.
func timeColumns(schema *arrow.Schema) (names []string) {
	for _, f := range schema.Fields() {
		if isTime(f) {
			names = append(names, f.Name)
		}
	}
	return names
}

// onlyTimeColumn returns the time column of a table that is joined FOR SYSTEM_TIME AS OF.
func onlyTimeColumn(l *tidemill.Lookup, table *arrow.Schema) (string, error) {
	names := timeColumns(table)
	switch len(names) {
	case 0:
		return "", tidemill.Invalid("topic %s has no timestamp column, so it has no history", "write LEFT JOIN without FOR SYSTEM_TIME AS OF", l.Topic)
	case 1:
		return names[0], nil
	}
	return "", tidemill.Invalid("topic %s has several timestamp columns: %s", "name one: write ASOF LEFT JOIN, and add to ON a comparison such as "+
		l.At+" >= "+l.Name+"."+expr.QuoteIdentifier(names[len(names)-1]), l.Topic, strings.Join(names, ", "))
}

// Extend returns the schema of events after a look-up in a topic with the columns in table.
func Extend(events *arrow.Schema, l *tidemill.Lookup, table *arrow.Schema) (*arrow.Schema, error) {
	fields := events.Fields()
	for _, c := range l.Columns {
		switch {
		case events.HasField(c.Name):
		case l.Aggregate != nil:
			fields = append(fields, arrow.Field{Name: c.Name, Type: join.Function(l.Aggregate.Function).Type(), Nullable: true})
		default:
			f, err := findColumn(table, "topic "+l.Topic+" has", c.Column)
			if err != nil {
				return nil, err
			}
			fields = append(fields, joinedField(c.Name, f))
		}
	}
	return arrow.NewSchema(fields, nil), nil
}

// Needed reduces look-ups to those that give the named columns, and to these columns. It also returns the columns that events must
// have: the other names, and the keys and times of the look-ups.
func Needed(lookups []tidemill.Lookup, names []string) (needed []tidemill.Lookup, inputs []string) {
	inputs = slices.Clone(names)
	for _, l := range slices.Backward(lookups) {
		var all []string
		for _, c := range l.Columns {
			all = append(all, c.Name)
		}
		gives, wanted := colname.NewSet(all...), map[string]bool{}
		inputs = slices.DeleteFunc(inputs, func(name string) bool {
			name, ok := gives.Find(name)
			wanted[name] = ok
			return ok
		})
		l.Columns = slices.DeleteFunc(slices.Clone(l.Columns), func(c tidemill.LookupColumn) bool { return !wanted[c.Name] })
		if len(l.Columns) == 0 {
			continue
		}
		needed, inputs = slices.Insert(needed, 0, l), append(inputs, l.By...)
		if l.At != "" {
			inputs = append(inputs, l.At)
		}
	}
	return needed, inputs
}

// Giving returns the look-up that gives the named column, or nil.
func Giving(lookups []tidemill.Lookup, name string) *tidemill.Lookup {
	for i := range lookups {
		if slices.ContainsFunc(lookups[i].Columns, func(c tidemill.LookupColumn) bool { return c.Name == name }) {
			return &lookups[i]
		}
	}
	return nil
}

// MayGive reports whether a look-up that has no columns yet may give a column of this name.
func MayGive(l *tidemill.Lookup, name string) bool {
	return (l.Aggregate != nil && strings.EqualFold(name, l.Name)) || strings.HasPrefix(strings.ToLower(name), strings.ToLower(l.Name)+".")
}

// Topics returns the topics that look-ups read, sorted.
func Topics(lookups []tidemill.Lookup) (names []string) {
	for i := range lookups {
		names = append(names, lookups[i].Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// NonFeatureColumns returns the joined columns that are not inferred as features: a table's own key and times, and the values that its
// rows get in hindsight. A table that only lists periods keeps a key, which shows whether an event lies in one.
func NonFeatureColumns(lookups []tidemill.Lookup) (names []string) {
	for i := range lookups {
		l := &lookups[i]
		isValue := func(c tidemill.LookupColumn) bool {
			return l.Aggregate != nil || !(c.Hindsight || c.Column == l.Time || c.Column == l.End.Column || slices.Contains(l.Keys, c.Column))
		}
		keptKey := ""
		if l.End.Column != "" && len(l.Keys) > 0 && !slices.ContainsFunc(l.Columns, isValue) {
			keptKey = l.Keys[len(l.Keys)-1]
		}
		for _, c := range l.Columns {
			if !isValue(c) && c.Column != keptKey {
				names = append(names, c.Name)
			}
		}
	}
	return names
}

// ValueColumns returns the joined columns that NonFeatureColumns does not list.
func ValueColumns(lookups []tidemill.Lookup) (names []string) {
	keys := NonFeatureColumns(lookups)
	for i := range lookups {
		for _, c := range lookups[i].Columns {
			if !slices.Contains(keys, c.Name) {
				names = append(names, c.Name)
			}
		}
	}
	return names
}

// IsCalendar reports whether each row of a joined table is valid for a period of fixed length.
func IsCalendar(l *tidemill.Lookup) bool { return l.Time != "" && l.End.Column == l.Time }
