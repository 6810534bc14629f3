package autojoin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// A Table holds the rows of one joined file, and the stated part of its clause.
type Table struct {
	// Link has the table's name, topic and zone, and the part of the clause that the user has written.
	Link tidemill.Lookup
	Rows rowset.Set
	// Load returns the rows as a look-up reads them.
	Load func(context.Context, *tidemill.Lookup) (*lookup.Table, error)
}

// tableSample is a Table with some of its rows.
type tableSample struct {
	Table
	sample      []arrow.RecordBatch
	timeColumns []string
	ignored     []string // the table's columns that the job ignores
	named       bool     // whether the job reads a column of the table by name, and so needs one row of it
}

// A Choice holds the kind and the look-ups that were chosen for one table.
type Choice struct {
	Kind    Kind
	Lookups []tidemill.Lookup // the look-up of one row, or aggregates, or both; never empty
	Tables  []*lookup.Table   // the table of each look-up
	// Useless is true if the look-ups do not lower the loss, so that the job should ignore their columns.
	Useless bool
	Notes   []string

	scores *autospec.Scores // the trial with the look-ups; nil if there are no trials
}

// add adds a look-up to the choice, without changing copies of it.
func (c *Choice) add(ctx context.Context, t *tableSample, l tidemill.Lookup) error {
	if slices.ContainsFunc(c.Lookups, func(o tidemill.Lookup) bool { return strings.EqualFold(o.Name, l.Name) }) {
		return nil
	}
	table, err := t.Load(ctx, &l)
	c.Lookups = append(slices.Clip(c.Lookups), l)
	c.Tables = append(slices.Clip(c.Tables), table)
	return err
}

// A Chooser joins tables to the events of one job, one after another. Each table is judged together with the earlier ones. The caller
// closes it.
type Chooser struct {
	job       *tidemill.Spec
	own       *arrow.Schema // the columns of the events before any join
	at        string        // the events' time column; "" if it is not known
	times     []string      // all time columns of the events
	labelType string        // the label's type as the job states it, or as a trial has inferred it
	total     int           // the number of events
	ignored   []string      // the columns that trials leave out

	// The next fields include the tables that have been joined so far.
	events rowset.Set
	sample arrow.RecordBatch
	scores *autospec.Scores // the trial on the sample; nil if there are no trials
}

// NewChooser returns a Chooser for the events of a job. events.Name is the name of their topic. at names their time, and may be "".
func NewChooser(ctx context.Context, events rowset.Set, job *tidemill.Spec, at string) (*Chooser, error) {
	parts, total, err := sampleOf(ctx, events, trialRows)
	defer rows.ReleaseAll(parts)
	if err != nil {
		return nil, err
	}
	c := &Chooser{job: job, labelType: job.Label.Type, own: events.Schema, events: events, total: total, ignored: slices.Clone(job.Ignore), times: timeColumnsOf(events.Schema, parts)}
	var all []rows.RowRef
	for k, part := range parts {
		for i := range part.NumRows() {
			all = append(all, rows.RowRef{Batch: int32(k), Row: int32(i)})
		}
	}
	if len(all) == 0 {
		return nil, tidemill.Invalid("there are no events from which a join could be inferred", "give a file with rows")
	}
	if c.sample, err = rows.GatherFromBatches(parts, all, nil); err != nil {
		return nil, err
	}
	if f, ok := colname.Field(c.own, at); ok {
		c.at = f.Name
	} else if len(c.times) == 1 {
		c.at = c.times[0]
	} else if sorted := slices.DeleteFunc(slices.Clone(c.times), c.isUnsorted); len(sorted) == 1 {
		c.at = sorted[0]
	}
	if c.scores, err = c.score(ctx, &Choice{}); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Chooser) isUnsorted(column string) bool {
	times := feature.NamedColumnToUnixMillis(c.sample, column, nil)
	return !slices.IsSorted(times) || times[0] == times[len(times)-1]
}

// Close frees the sample.
func (c *Chooser) Close() { c.sample.Release() }

// writeClause is the advice for a join that cannot be inferred.
const writeClause = `write the condition after the file's name, as in "FILE AS t ON t.id = customer AND ts >= t.changed"`

// Join chooses how a table is joined, and adds its columns to the events.
func (c *Chooser) Join(ctx context.Context, table Table) (_ *Choice, err error) {
	t := &tableSample{Table: table}
	t.sample, _, err = sampleOf(ctx, t.Rows, trialRows)
	defer rows.ReleaseAll(t.sample)
	if err != nil {
		return nil, err
	}
	t.timeColumns = slices.DeleteFunc(timeColumnsOf(t.Rows.Schema, t.sample), lookup.IsChangeColumn)
	read := used.Columns(c.job)
	for _, f := range t.Rows.Schema.Fields() {
		name := t.Link.Name + "." + f.Name
		t.named = t.named || slices.Contains(read, name)
		if slices.Contains(c.job.Ignore, name) {
			t.ignored = append(t.ignored, f.Name)
		}
	}
	readings, err := c.readingsOf(ctx, t)
	if err != nil {
		return nil, err
	}
	best, err := c.choose(ctx, t, readings)
	if err != nil {
		return nil, err
	}
	best.Useless = c.scores != nil && !t.named && !c.helps(best)
	best.Notes = append(describe(t, best), best.Notes...)
	if l := readings[0].simultaneous; l != nil {
		best.Notes = append(best.Notes, fmt.Sprintf("the rows of %s coincide with the events and may hold their results, so an event gets only earlier rows; if a request can know its own row, write %s",
			t.Rows.Name, sql.FormatJoinCondition(l, "")))
	}
	return best, c.include(best)
}

// choose returns the choice for the first reading, unless a trial shows that another is clearly better.
func (c *Chooser) choose(ctx context.Context, t *tableSample, readings []reading) (*Choice, error) {
	if first := readings[0]; c.scores == nil && first.uncertain {
		second := readings[1]
		return nil, tidemill.Invalid("table %s may hold %s or %s", fmt.Sprintf("after the file's name, write %s for the first, or %s for the second",
			sql.FormatJoinCondition(&first.link, ""), sql.FormatJoinCondition(&second.link, "")), t.Link.Topic, first.kind, second.kind)
	}
	best := &Choice{scores: c.scores}
	if err := c.apply(ctx, t, readings[0], best); err != nil || c.scores == nil {
		return best, err
	}
	for _, r := range readings[1:] {
		other := &Choice{scores: c.scores}
		if t.Link.Time != "" { // aggregates only add to the row that a clause selects
			*other = *best
		}
		err := c.apply(ctx, t, r, other)
		if errors.Is(err, tidemill.ErrInvalid) {
			continue
		} else if err != nil {
			return nil, err
		}
		gain, sure := gainOver(best.scores, other.scores)
		if _, proof := gainOver(c.scores, other.scores); sure >= 1.5 && gain >= 0.005 && proof >= 2 {
			best = other
		}
	}
	return best, nil
}

// apply adds the look-ups of a reading to a choice, and scores it.
func (c *Chooser) apply(ctx context.Context, t *tableSample, r reading, choice *Choice) (err error) {
	choice.Kind = r.kind
	if r.kind == Details {
		return c.addAggregates(ctx, t, r, choice)
	}
	l, err := lookup.Resolve(r.link, c.events.Schema, t.Rows.Schema)
	if err == nil {
		err = choice.add(ctx, t, l)
	}
	if err != nil {
		return err
	}
	if stats := choice.Tables[0].Stats(); l.Time == "" && stats.Replaced > 0 {
		return tidemill.Invalid("table %s has several rows for the key %q, but one row for most keys",
			"keep one row for each key, add a further key to ON, or compare the times there; to have the rows aggregated, add a column that numbers each key's rows from 1", l.Topic, stats.ReplacedKey)
	}
	lookup.MarkHindsight(&choice.Lookups[0], append(choice.Tables[0].HindsightColumns(), r.laterTimes...))
	for _, name := range r.laterTimes {
		choice.Notes = append(choice.Notes, fmt.Sprintf("column %s.%s is often later than the event, so a request could not know it; it is left out", l.Name, name))
	}
	if lookup.IsCalendar(&l) && len(lookup.ValueColumns(choice.Lookups)) == 0 && l.End.Months == 0 { // the table has only dates, such as holidays
		length := r.link.End.Offset - r.link.Back
		r.link.End = tidemill.LookupEnd{}
		listed := aggregatesOf(r.link, value{functions: []join.Function{join.Count}}, []time.Duration{length.Round(time.Second)})[0]
		listed.Aggregate.Within = length - time.Millisecond
		if err := choice.add(ctx, t, listed); err != nil {
			return err
		}
	}
	if c.scores != nil {
		choice.scores, err = c.score(ctx, choice)
	}
	return err
}

// addAggregates implements apply for details.
func (c *Chooser) addAggregates(ctx context.Context, t *tableSample, r reading, choice *Choice) error {
	values := valuesOf(t, &r.link)
	usual := usualAggregates(r.link, values, r.windows)
	if c.scores != nil {
		if len(values) > maxValues {
			choice.Notes = append(choice.Notes, fmt.Sprintf("table %s has too many columns and categories to try, so those from %s on are not aggregated; to try them, ignore others, as in --ignore %s.COLUMN",
				t.Link.Topic, values[maxValues].name, t.Link.Name))
			values = values[:maxValues]
		}
		var candidates [][]tidemill.Lookup
		for _, v := range values {
			candidates = append(candidates, aggregatesOf(r.link, v, r.windows))
		}
		if err := c.selectAggregates(ctx, t, choice, candidates); err != nil || len(choice.Lookups) > 0 {
			return err
		}
		usual = usual[:1] // with a count, the job still knows the table, and other commands accept its file
	}
	for _, l := range usual {
		if err := choice.add(ctx, t, l); err != nil {
			return err
		}
	}
	return nil
}

// include adds the columns of a choice to the events.
func (c *Chooser) include(choice *Choice) error {
	joined, err := c.joinedSample(choice.Lookups, choice.Tables)
	if err != nil {
		return err
	}
	c.sample.Release()
	c.sample = joined
	joiner := lookup.NewJoiner(choice.Lookups, c.own)
	c.events = c.events.Map(joined.Schema(), func(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
		out, _, err := joiner.Join(choice.Tables, lookup.Events{Rows: batch})
		return out, err
	})
	c.ignored = append(c.ignored, lookup.NonFeatureColumns(choice.Lookups)...)
	if choice.Useless {
		c.ignored = append(c.ignored, lookup.ValueColumns(choice.Lookups)...)
	} else {
		c.scores = choice.scores
	}
	return nil
}

// describe returns the notes that name a table's kind and its clauses.
func describe(t *tableSample, choice *Choice) (notes []string) {
	file, first := t.Rows.Name, &choice.Lookups[0]
	switch {
	case first.Aggregate != nil && first.Time == "":
		notes = append(notes, file+" holds details: all rows of an event's key are aggregated, so they must exist at the event's time")
	case first.Aggregate != nil:
		notes = append(notes, file+" holds details: the earlier rows of an event's key are aggregated")
	case len(t.Link.Keys) < len(first.Keys) || t.Link.Time != first.Time:
		notes = append(notes, fmt.Sprintf("%s is joined %s, as %s", file, sql.FormatJoinCondition(first, ""), choice.Kind))
	}
	if choice.Useless {
		return append(notes, file+" does not lower the loss on a sample of the events, so learn leaves its columns out")
	}
	if lookup.IsCalendar(first) && t.Link.Time == "" {
		previous := *first
		previous.Back = period{first.End.Months, first.End.Offset}.longest()
		previous.End.Offset += previous.Back
		notes = append(notes, fmt.Sprintf("the rows of %s must be known in advance, as plans are; if they hold the results of their periods, write %s", file, sql.FormatJoinCondition(&previous, "")))
	}
	for i := range choice.Lookups {
		if l := &choice.Lookups[i]; l.Aggregate != nil {
			notes = append(notes, file+" gives "+sql.FormatAggregate(l, "p."))
		}
	}
	return notes
}
