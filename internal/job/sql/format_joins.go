package sql

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// FormatJoins returns the SQL query that adds the columns of the given joins to the rows of a topic.
func FormatJoins(topic string, lookups []tidemill.Lookup) string {
	own := "p"
	for slices.ContainsFunc(lookups, func(l tidemill.Lookup) bool { return strings.EqualFold(l.Name, own) }) {
		own += "_"
	}
	var items, tables strings.Builder
	for i := range lookups {
		l, kind := &lookups[i], "LEFT JOIN"
		if l.Aggregate != nil {
			items.WriteString(",\n  " + FormatAggregate(l, own+"."))
			continue
		}
		if l.Time != "" {
			kind = "ASOF " + kind
		}
		fmt.Fprintf(&tables, "\n%s %s AS %s %s", kind, formatTable(l), expr.QuoteIdentifier(l.Name), FormatJoinCondition(l, own+"."))
	}
	separator := " "
	if items.Len() > 0 {
		separator = "\n"
	}
	return "SELECT *" + items.String() + separator + "FROM " + expr.QuoteIdentifier(topic) + " AS " + own + tables.String()
}

// formatTable returns the topic of a join, as it follows JOIN or FROM.
func formatTable(l *tidemill.Lookup) string {
	if l.Current {
		return expr.QuoteIdentifier(l.Topic) + " " + lookup.CurrentClause
	}
	return expr.QuoteIdentifier(l.Topic)
}

// ParseJoins returns the joins in a query that FormatJoins has written. Their Columns are not set. An empty query has no joins. zone is
// the time zone of local times. Errors are *tidemill.InputError.
func ParseJoins(query, zone string) (lookups []tidemill.Lookup, err error) {
	if query == "" {
		return nil, nil
	}
	defer func() {
		if e := (*expr.Error)(nil); errors.As(err, &e) {
			err = &tidemill.InputError{What: "in the key joins, " + e.What, Remedy: e.Remedy}
		}
	}()
	defer expr.RecoverParseError(&err)
	text := "INSERT INTO joined " + query
	r := &parser{Parser: expr.NewParser(text), text: text}
	s := r.statement()
	computes := slices.ContainsFunc(s.items, func(it selectItem) bool { return !it.all && it.earlier == nil })
	if computes || s.where != nil || s.qualify != nil || len(s.options) > 0 {
		r.Fail(0, "write other columns under the key columns, and conditions under the key where", "the query can have only *, subqueries and joins")
	}
	for _, j := range s.lookups() {
		j.Zone = zone
		lookups = append(lookups, j.Lookup)
	}
	return lookups, nil
}

// FormatJoinCondition returns the ON clause of a joined table. The events' own columns get the given prefix, such as "p.".
func FormatJoinCondition(l *tidemill.Lookup, prefix string) string {
	return "ON " + strings.Join(comparisons(l, l.Name, prefix), " AND ")
}

// FormatAggregate returns the item of a SELECT list that computes an aggregate. The events' own columns get the given prefix, such as
// "p.". The prefix must not be empty.
func FormatAggregate(l *tidemill.Lookup, prefix string) string {
	a := l.Aggregate
	terms := comparisons(l, "d", prefix)
	if a.Where != "" {
		terms = append(terms, a.Where)
	}
	rows := "FROM " + formatTable(l) + " d WHERE " + strings.Join(terms, " AND ")
	rowTime := "d." + expr.QuoteIdentifier(l.Time)
	var text string
	switch join.Function(a.Function) {
	case join.Exists:
		text = fmt.Sprintf("EXISTS (SELECT 1 %s)", rows)
		if a.Negate {
			text = "NOT " + text
		}
	case join.Since:
		text = fmt.Sprintf("EXTRACT(EPOCH FROM %s - (SELECT MAX(%s) %s))", prefix+expr.QuoteIdentifier(l.At), rowTime, rows)
	case join.First:
		text = fmt.Sprintf("(SELECT %s %s ORDER BY %s LIMIT 1)", a.Value, rows, rowTime)
	case join.Last:
		text = fmt.Sprintf("(SELECT %s %s ORDER BY %s DESC LIMIT 1)", a.Value, rows, rowTime)
	case join.Mean:
		text = fmt.Sprintf("(SELECT AVG(%s) %s)", a.Value, rows)
	default:
		text = fmt.Sprintf("(SELECT %s(%s) %s)", strings.ToUpper(a.Function), cmp.Or(a.Value, "*"), rows)
	}
	if a.Default != nil {
		text = fmt.Sprintf("COALESCE(%s, %s)", text, numtext.Exact(*a.Default))
	}
	return text + " AS " + expr.QuoteIdentifier(l.Name)
}

// comparisons returns the SQL conditions on the keys and the times of the join l. alias is the joined table's name in the query.
func comparisons(l *tidemill.Lookup, alias, prefix string) (terms []string) {
	theirs := func(column string) string { return expr.QuoteIdentifier(alias) + "." + expr.QuoteIdentifier(column) }
	for i, key := range l.Keys {
		terms = append(terms, theirs(key)+" = "+prefix+expr.QuoteIdentifier(l.By[i]))
	}
	if l.Time == "" {
		return terms
	}
	// A Lookup does not store whether a comparison of times is strict. It shifts the time offset by one millisecond instead.
	// For example, a > b is stored as a - 1ms >= b. operator recovers the SQL operator from the offset d. It returns the argument
	// whole if d is a whole number of seconds, and the argument other if d was shifted.
	operator := func(d time.Duration, whole, other string) string {
		if d%time.Second == 0 {
			return " " + whole + " "
		}
		return " " + other + " "
	}
	at := prefix + expr.QuoteIdentifier(l.At)
	terms = append(terms, at+formatOffset("-", l.Back)+operator(l.Back, ">=", ">")+theirs(l.Time))
	if a := l.Aggregate; a != nil {
		reach := l.Back + a.Within
		return append(terms, theirs(l.Time)+operator(reach, ">=", ">")+at+formatOffset("-", reach))
	}
	if e := l.End; e.Column != "" {
		op := operator(e.Offset, "<", "<=")
		end := at + op + theirs(e.Column) + formatOffset("+", e.Offset)
		if e.Months > 0 {
			end = fmt.Sprintf("%s + INTERVAL '%d' MONTH", at+formatOffset("-", e.Offset)+op+theirs(e.Column), e.Months)
		}
		if !lookup.IsCalendar(l) {
			end = "(" + end + " OR " + theirs(e.Column) + " IS NULL)"
		}
		terms = append(terms, end)
	}
	return terms
}

// formatOffset returns the SQL text that adds d to a time if sign is "+", or subtracts d if sign is "-". It rounds d to seconds, and
// returns "" if the result is 0.
func formatOffset(sign string, d time.Duration) string {
	d = d.Round(time.Second)
	if d == 0 {
		return ""
	}
	return " " + sign + " " + formatInterval(d)
}
