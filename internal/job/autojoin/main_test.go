package autojoin

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	m.Run()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func hourOf(n int) time.Time { return time.Date(2025, 1, 1, n, 0, 0, 0, time.UTC) }
func hourText(n int) string  { return hourOf(n).Format(time.RFC3339) }
func dayText(n int) string   { return hourOf(24 * n).Format(time.DateOnly) }

// chance returns a number below n that depends only on i.
func chance(i, n int) int { return rand.New(rand.NewPCG(uint64(i), 1)).IntN(n) }

// csvOf returns a table with the rows 0 to n-1, in which a space separates rows. It omits those that are nil.
func csvOf(header string, n int, row func(i int) []any) string {
	lines := []string{header}
	for i := range n {
		if fields := row(i); fields != nil {
			lines = append(lines, strings.ReplaceAll(strings.TrimSuffix(fmt.Sprintln(fields...), "\n"), " ", ","))
		}
	}
	return strings.Join(lines, " ")
}

// parse reads a table in which a space separates rows. like, unless it is nil, gives the types of the columns.
func parse(t *testing.T, text string, like *arrow.Schema) arrow.RecordBatch {
	t.Helper()
	types := map[string]arrow.DataType{}
	if like != nil {
		for _, f := range like.Fields() {
			types[f.Name] = f.Type
		}
	}
	table, err := file.OpenRows("rows.csv", strings.NewReader(strings.ReplaceAll(text, " ", "\n")), file.Options{Header: true, Types: types})
	check(t, err)
	defer table.Close()
	var parts []arrow.RecordBatch
	for c, err := table.Next(8192); err == nil; c, err = table.Next(8192) {
		parts = append(parts, c.Rows)
	}
	all, err := rows.Concat(parts, nil)
	check(t, err)
	return all
}

func load(l *tidemill.Lookup, batch arrow.RecordBatch) (*lookup.Table, error) {
	table, err := lookup.NewTable(lookup.DefinitionOf(l), batch.Schema())
	if err != nil {
		return nil, err
	}
	return table, table.Add(batch, lookup.Origin{})
}

// A joinCase holds events, and a table that is named t.
type joinCase struct {
	events, table string
	on            string // the user's clause, if any
	job           tidemill.Spec
	tableTypes    *arrow.Schema // the types of some of the table's columns, or nil
}

func (c joinCase) open(t *testing.T) (*Chooser, Table) {
	t.Helper()
	chooser, err := NewChooser(t.Context(), rowset.OfBatch("orders", parse(t, c.events, nil)), &c.job, "")
	check(t, err)
	t.Cleanup(chooser.Close)
	batch := parse(t, c.table, c.tableTypes)
	table := Table{
		StatedJoin: tidemill.Lookup{Name: "t", Topic: "t", Zone: c.job.Time.Zone}, Rows: rowset.OfBatch("t.csv", batch),
		LoadForLookup: func(_ context.Context, l *tidemill.Lookup) (*lookup.Table, error) { return load(l, batch) },
	}
	if c.on != "" {
		check(t, sql.ParseJoinCondition(&table.StatedJoin, c.on))
	}
	return chooser, table
}

func (c joinCase) choose(t *testing.T) *Choice {
	t.Helper()
	chooser, table := c.open(t)
	choice, err := chooser.Join(t.Context(), table)
	check(t, err)
	return choice
}

// everyJoin returns the look-ups of all candidates, with all aggregates that a trial could choose.
func (c joinCase) everyJoin(t *testing.T) (all [][]tidemill.Lookup) {
	t.Helper()
	chooser, table := c.open(t)
	sample, err := chooser.sampleTable(t.Context(), table)
	check(t, err)
	defer rows.ReleaseAll(sample.sampledRows)
	candidates, err := chooser.candidatesOf(t.Context(), sample)
	check(t, err)
	for _, r := range candidates {
		choice := new(Choice)
		if r.tableKind != Details {
			check(t, chooser.apply(t.Context(), sample, r, choice))
			all = append(all, choice.Lookups)
			continue
		}
		for _, v := range valuesOf(sample, &r) {
			link, windows := r.timeOf(v)
			choice.Lookups = append(choice.Lookups, aggregatesOf(link, v, windows)...)
		}
		all = append(all, choice.Lookups)
	}
	return all
}

// joinedValues returns the features that some events get from a table, by their names. A space separates the values, and - is null.
func joinedValues(t *testing.T, lookups []tidemill.Lookup, events, table arrow.RecordBatch) map[string]string {
	t.Helper()
	var tables []*lookup.Table
	for i := range lookups {
		loaded, err := load(&lookups[i], table)
		check(t, err)
		tables = append(tables, loaded)
	}
	joined, _, err := lookup.NewJoiner(lookups, events.Schema()).Join(tables, lookup.Events{Rows: events})
	check(t, err)
	defer joined.Release()
	values := map[string]string{}
	for _, name := range lookup.ValueColumns(lookups) {
		column := joined.Column(joined.Schema().FieldIndices(name)[0])
		var texts []string
		for i := range column.Len() {
			texts = append(texts, strings.Replace(column.ValueStr(i), "(null)", "-", 1))
		}
		values[name] = strings.Join(texts, " ")
	}
	return values
}

// wantValues checks some features of further events, which have the columns of the case's events.
func (c joinCase) wantValues(t *testing.T, lookups []tidemill.Lookup, probes string, want map[string]string) {
	t.Helper()
	header, _, _ := strings.Cut(c.events, " ")
	got := joinedValues(t, lookups, parse(t, header+" "+probes, nil), parse(t, c.table, c.tableTypes))
	for name, values := range want {
		if got[name] != values {
			t.Errorf("%s is %q, want %q; all features: %v", name, got[name], values, got)
		}
	}
}
