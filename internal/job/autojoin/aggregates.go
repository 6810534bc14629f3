package autojoin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// Limits on the aggregates that are tried for one table.
const (
	maxValues         = 32 // the maximum number of expressions, such as a column or a product of two, to aggregate
	maxCategoryValues = 8  // the maximum number of categories of one column that each get their own aggregates
	maxFactors        = 4  // products of two columns are tried only in tables with at most this many numeric columns
)

// An aggregateInput is a SQL expression over one row of a joined table, with the aggregate functions to try on it.
type aggregateInput struct {
	name      string // a short name for the expression, such as quantity_times_price; used in the names of the output columns
	sqlExpr   string // the expression as SQL text; empty for functions that need no argument, such as COUNT(*)
	functions []join.Function
	columns   []string   // the columns other than times that the expression reads
	from      *laterTime // the time from which the value counts; nil for the row's own time
}

// The functions that are tried on rows, and on numbers.
var (
	ofRows    = []join.Function{join.Count, join.Since}
	ofNumbers = []join.Function{join.Mean, join.Sum, join.Max, join.Min, join.Last}
)

// valuesOf returns the expressions to aggregate for a table with many rows per key, the simplest first. The first element has an empty
// expression, because its functions need no argument: they return the number of rows and the time since the last row.
func valuesOf(t *tableSample, r *candidateJoin) (known []aggregateInput) {
	values := []aggregateInput{{functions: ofRows}}
	var whole, fractional []string
	var categories []aggregateInput
	for c, f := range t.Rows.Schema.Fields() {
		column, kind := expr.QuoteIdentifier(f.Name), typeOf(f)
		number := aggregateInput{name: f.Name, sqlExpr: column, functions: ofNumbers, columns: []string{f.Name}}
		switch {
		case slices.Contains(r.clause.Keys, f.Name) || f.Name == r.clause.Time || slices.Contains(t.ignoredColumns, f.Name):
		case slices.Contains(t.timeColumns, f.Name):
			values = append(values, valuesOfTime(t.Rows.Schema, r, f.Name)...)
		case kind == expr.Boolean:
			values = append(values, indicator(f.Name, f.Name, column))
		case kind == expr.VarChar || (kind == expr.BigInt && autospec.NameSuggestsID(f.Name)):
			for _, text := range frequentValues(t.sampledRows, c) {
				literal := text
				if kind == expr.VarChar {
					literal = expr.QuoteText(text)
				}
				categories = append(categories, indicator(f.Name+"_"+text, f.Name, column+" = "+literal))
			}
		case kind == expr.BigInt:
			values = append(values, number)
			whole = append(whole, f.Name)
		case kind == expr.Double:
			values = append(values, number)
			fractional = append(fractional, f.Name)
		}
	}
	// If the join compares no times and the table has few numeric columns, also try summing the product of each integer column and
	// each floating-point column. This finds totals such as quantity times price.
	if r.clause.Time == "" && len(whole)+len(fractional) <= maxFactors {
		for _, a := range whole {
			for _, b := range fractional {
				product := expr.QuoteIdentifier(a) + " * " + expr.QuoteIdentifier(b)
				values = append(values, aggregateInput{name: a + "_times_" + b, sqlExpr: product, functions: []join.Function{join.Sum}, columns: []string{a, b}})
			}
		}
	}
	for _, v := range append(values, categories...) {
		if v.delayUntilKnown(t.Rows.Schema, r) {
			known = append(known, v)
		}
	}
	return known
}

// valuesOfTime returns the values that a further time column gives: the seconds between it and the row's own time, counted from the later
// of the two. A later time also gives the number of rows that have reached it.
func valuesOfTime(table *arrow.Schema, r *candidateJoin, column string) (values []aggregateInput) {
	elapsed := aggregateInput{name: "seconds_after_" + column, functions: ofNumbers}
	start, end := column, r.clause.Time
	if at := slices.IndexFunc(r.laterTimes, func(l *laterTime) bool { return l.column == column }); at >= 0 {
		later := r.laterTimes[at]
		if later.clause == nil {
			return nil
		}
		values = []aggregateInput{{name: column, functions: ofRows, from: later}}
		elapsed.name, elapsed.from = "seconds_until_"+column, later
		start, end = end, start
	}
	inOrder, ok := notAfter(table, start, end)
	if f, _ := colname.Field(table, column); !ok || typeOf(f) != expr.Timestamp {
		return values
	}
	elapsed.sqlExpr = fmt.Sprintf("CASE WHEN %s THEN EXTRACT(EPOCH FROM %s) - EXTRACT(EPOCH FROM %s) END", inOrder, expr.QuoteIdentifier(end), expr.QuoteIdentifier(start))
	return append(values, elapsed)
}

// notAfter returns the condition that a row's time in column a is no later than that in column b. A row that lacks the first time fails
// it like one that gets it later, so the result reveals nothing that happens after b. ok is false if the columns cannot be compared.
func notAfter(table *arrow.Schema, a, b string) (condition string, ok bool) {
	first, hasFirst := colname.Field(table, a)
	second, hasSecond := colname.Field(table, b)
	if !hasFirst || !hasSecond || typeOf(first) != typeOf(second) || lookup.HasZone(first) != lookup.HasZone(second) {
		return "", false
	}
	return expr.QuoteIdentifier(a) + " <= " + expr.QuoteIdentifier(b), true
}

// delayUntilKnown makes a value count from the later time at which its columns are filled in. If they may be filled in at further times,
// the value is null unless those have passed by then. The result is false if the value cannot be used.
func (v *aggregateInput) delayUntilKnown(table *arrow.Schema, r *candidateJoin) bool {
	var awaited []string
	countsFrom := r.clause.Time
	for _, later := range r.laterTimes {
		fills := slices.ContainsFunc(v.columns, func(name string) bool { return slices.Contains(later.filledColumns, name) })
		switch {
		case fills && later.clause == nil:
			return false
		case fills && v.from == nil:
			v.from, countsFrom = later, later.column
		case fills, later.mayFillAny && len(v.columns) > 0:
			awaited = append(awaited, later.column)
		}
	}
	for _, column := range awaited {
		hasPassed, ok := notAfter(table, column, countsFrom)
		if !ok {
			return false
		}
		v.sqlExpr = "CASE WHEN " + hasPassed + " THEN " + v.sqlExpr + " END"
	}
	return true
}

// indicator returns an expression that is 1 in the rows in which a column meets a condition, and 0 in the others.
func indicator(name, column, condition string) aggregateInput {
	return aggregateInput{name: name, sqlExpr: "CASE WHEN " + condition + " THEN 1 ELSE 0 END", functions: []join.Function{join.Mean, join.Sum, join.Last}, columns: []string{column}}
}

// frequentValues returns up to maxCategoryValues common values of column c, the most frequent first. A value must occur more than once
// and in at least 1 % of the rows, but not in every row. It must also be a valid feature name of at most 40 bytes.
func frequentValues(sample []arrow.RecordBatch, c int) []string {
	counts, n := map[string]int{}, 0
	for _, batch := range sample {
		for i := range int(batch.NumRows()) {
			counts[string(lookup.AppendKeyText(nil, batch.Column(c), i))]++
			n++
		}
	}
	maps.DeleteFunc(counts, func(text string, count int) bool {
		isPlain := text != "" && len(text) <= 40 && autospec.IsValidFeatureName(text)
		return !isPlain || 100*count < n || count == n || count == 1
	})
	texts := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], strings.Compare(a, b)) })
	return texts[:min(len(texts), maxCategoryValues)]
}

// windows returns the lengths of the time windows to aggregate over, the longest first. It skips a window that adds at most 10 % to the
// rows of the next shorter window in the result. For a join that compares no times, the result is a single 0, which means all rows.
func (k *rowsByJoinKey) windows(link *tidemill.Lookup) []time.Duration {
	if link.Time == "" {
		return []time.Duration{0}
	}
	lengths := []time.Duration{time.Hour, day, 7 * day, 30 * day, 90 * day, 365 * day, 3650 * day}
	held, events := make([]int, len(lengths)), 0
	k.eachEvent(link.Time, func(at int64, times []int64) {
		events++
		end, _ := slices.BinarySearch(times, at-link.Back.Milliseconds()+1)
		for i, length := range lengths {
			first, _ := slices.BinarySearch(times, at-(link.Back.Round(time.Second)+length).Milliseconds())
			held[i] += end - first
		}
	})
	var windows []time.Duration
	shorter := events / 100
	for i, length := range lengths {
		if 10*held[i] > 11*shorter {
			windows, shorter = slices.Insert(windows, 0, length), held[i]
		}
	}
	if len(windows) == 0 {
		return []time.Duration{365 * day}
	}
	return windows
}

// aggregatesOf returns one aggregating join for each combination of a time window and an aggregate function of v. They all aggregate the
// same expression, so they can share the lookup.Table that is loaded for the first.
func aggregatesOf(link tidemill.Lookup, v aggregateInput, windows []time.Duration) (all []tidemill.Lookup) {
	for i, window := range windows {
		for _, f := range v.functions {
			ofLastRow := f == join.Last || f == join.Since
			if ofLastRow && (i > 0 || link.Time == "") {
				continue
			}
			l := link
			l.Aggregate = &tidemill.LookupAggregate{Function: string(f), Value: v.sqlExpr}
			if f == join.Sum {
				l.Aggregate.Default = new(0.0)
			}
			l.Name = link.Name + "." + strings.TrimSuffix(string(f)+"_"+v.name, "_")
			if link.Time != "" {
				l.Name += "_" + windowed.Span(window)
				l.Aggregate.Within = window - link.Back%time.Second
			}
			l.Columns = []tidemill.LookupColumn{{Name: l.Name}}
			all = append(all, l)
		}
	}
	return all
}

// timeOf returns the join and the windows by which a value of the candidate's table is aggregated.
func (r *candidateJoin) timeOf(v aggregateInput) (tidemill.Lookup, []time.Duration) {
	if v.from != nil {
		return *v.from.clause, v.from.windows
	}
	return r.clause, r.aggregateWindows
}

// usualAggregates returns the default aggregates, for a job whose aggregates cannot be chosen by training on a sample. They are the row
// count, the time since the last row, and the means and sums of up to three expressions, all over the longest window.
func usualAggregates(r *candidateJoin, values []aggregateInput) (all []tidemill.Lookup) {
	for _, v := range values[:min(len(values), 4)] {
		v.functions = v.functions[:min(len(v.functions), 2)]
		link, windows := r.timeOf(v)
		all = append(all, aggregatesOf(link, v, windows[:1])...)
	}
	return all
}

// columnsOf returns the table's columns that the value of an aggregate reads. It returns nil for other joins.
func columnsOf(l *tidemill.Lookup) []string {
	if l.Aggregate == nil {
		return nil
	}
	return expr.ReferencedColumns(l.Aggregate.Value)
}
