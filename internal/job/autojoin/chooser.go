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
	"github.com/tidemill/tidemill/internal/job/trial"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// # Rows propose a kind, and trials decide
//
// A list of promotions and a list of price changes can have the same shape. autojoin therefore orders the kinds that fit, and takes a later
// one only if it clearly lowers the loss on up to 20,000 events. A trial prefers a leak, so the rows alone decide what an event may see:
//
//   - Details end before the event, and a day before it if they have only dates. In a forecast they end when the forecast is made.
//   - Rows that coincide with their keys' events far more often than by chance, as refunds and daily totals do, count only after their
//     period.
//   - Of several times in a row, the latest counts, unless many rows lack it or it is a time of change.
//   - A column counts from a later time if the rows with that time have values that are rare in the others. If all rows have the time,
//     values count only where it has passed.
//   - A table with one time for each key keeps that time if its rows may be the events' outcomes, as returns are.
//
// A stepwise regression on the errors of the model without the table ranks several hundred aggregates. The best must beat the best of as
// many columns of noise. Trials then choose how many are kept.
//
// On Complete Journey, with the last 30 % of the events as test rows, the loss relative to LightGBM on aggregates written by hand was 1.01
// for redeemed coupons, 0.97 for next month's spend, 1.00 for a return within a week, and 0.82 for a basket's use of coupons (one run
// each).
//
// Limits. The sample covers all events, so the loss that learn or backtest reports is slightly optimistic. A later change that gives a
// column no new values, such as a lower price, is missed. An aggregate that helps only together with another column is missed. If most
// periods have events, nothing shows whether a calendar holds plans or results.

// A Table is a file that is to be joined to the events, with whatever the user has stated about the join.
type Table struct {
	// StatedJoin holds the table's name, topic and time zone, and the part of the ON clause that the user has written.
	StatedJoin tidemill.Lookup
	Rows       rowset.Set
	// LoadForLookup loads the file's rows into a table that is indexed for the given join.
	LoadForLookup func(context.Context, *tidemill.Lookup) (*lookup.Table, error)
}

// tableSample is a Table with a random sample of its rows, and with facts about its columns.
type tableSample struct {
	Table
	sampledRows    []arrow.RecordBatch
	rowCount       int
	timeColumns    []string
	ignoredColumns []string // the table's columns that the job ignores
	// hasColumnUsedByJob is true if the job's settings refer to a column of this table. The join must then select a single row,
	// because aggregating would not provide that column.
	hasColumnUsedByJob bool
}

// A Choice says how one table is joined to the events. Lookups and LookupTables always have the same length.
type Choice struct {
	TableKind Kind
	// Lookups holds the joins with the table, and is never empty. At most one of them selects a single row. Each of the others
	// computes an aggregate.
	Lookups      []tidemill.Lookup
	LookupTables []*lookup.Table // LookupTables[i] holds the indexed rows that the join Lookups[i] reads
	// FailsToLowerLoss is true if the joined columns did not improve a model trained on a sample. The job should then ignore them.
	FailsToLowerLoss bool
	UserNotes        []string // messages that explain the choice to the user

	scoresOnSample *trial.Scores // the predictions and losses of a model trained on a sample with these joins; nil if none can be trained
	laterTimes     []*laterTime
}

// ReadsTooEarly reports whether an aggregate over the chosen table counts a column before the time at which it is filled in.
func (c *Choice) ReadsTooEarly(l *tidemill.Lookup) bool {
	read := columnsOf(l)
	return slices.ContainsFunc(c.laterTimes, func(later *laterTime) bool {
		isFilled := func(name string) bool { return slices.Contains(later.filledColumns, name) }
		return slices.ContainsFunc(read, isFilled) && l.Time != later.column && !slices.Contains(read, later.column)
	})
}

// add loads the table for the join l, and appends both to the choice. Copies of the choice stay unchanged.
func (c *Choice) add(ctx context.Context, t *tableSample, l tidemill.Lookup) error {
	if slices.ContainsFunc(c.Lookups, func(o tidemill.Lookup) bool { return strings.EqualFold(o.Name, l.Name) }) {
		return nil
	}
	l.Current = l.Time == "" && slices.ContainsFunc(t.timeColumns, func(name string) bool { return !slices.Contains(l.Keys, name) })
	table, err := t.LoadForLookup(ctx, &l)
	c.Lookups = append(slices.Clip(c.Lookups), l)
	c.LookupTables = append(slices.Clip(c.LookupTables), table)
	return err
}

// A Chooser decides how tables are joined to the events of one job. It handles one table at a time, and compares possible
// joins by trials: it trains a model on a sample of the events, and measures the loss.
//
// The events and their sample always include the columns of the tables joined so far. A later table can therefore use those
// columns as keys, and is judged by what it adds to them. The caller must call Close.
type Chooser struct {
	job                 *tidemill.Spec
	unjoinedEventSchema *arrow.Schema // the columns of the events before any join
	eventTimeColumn     string        // the column with the time of an event; "" if it is not known
	timeColumns         []string      // all columns of the events that hold times
	labelType           string        // the label's type as the job states it, or as inferred from the sample
	eventCount          int           // the number of all events, not only of those in the sample
	ignoredColumns      []string      // the columns that the models trained on the sample do not use as features

	// joinedEvents holds the events with the columns of all tables joined so far. eventSample is a random sample of joinedEvents.
	joinedEvents   rowset.Set
	eventSample    arrow.RecordBatch
	scoresOnSample *trial.Scores // the losses of a model trained on eventSample; nil if none can be trained
}

// NewChooser returns a Chooser for the events of a job. events.Name is the name of their topic. at is the name of their time
// column, or "" to have it inferred.
func NewChooser(ctx context.Context, events rowset.Set, job *tidemill.Spec, at string) (*Chooser, error) {
	parts, total, err := sampleOf(ctx, events, trialRows)
	defer rows.ReleaseAll(parts)
	if err != nil {
		return nil, err
	}
	c := &Chooser{
		job: job, labelType: job.Label.Type, unjoinedEventSchema: events.Schema, joinedEvents: events, eventCount: total,
		ignoredColumns: slices.Clone(job.Ignore), timeColumns: timeColumnsOf(events.Schema, parts),
	}
	var all []rows.RowRef
	for k, part := range parts {
		for i := range part.NumRows() {
			all = append(all, rows.RowRef{Batch: int32(k), Row: int32(i)})
		}
	}
	if len(all) == 0 {
		return nil, tidemill.Invalid("there are no events from which a join could be inferred", "give a file with rows")
	}
	if c.eventSample, err = rows.GatherFromBatches(parts, all, nil); err != nil {
		return nil, err
	}
	if f, ok := colname.Field(c.unjoinedEventSchema, at); ok {
		c.eventTimeColumn = f.Name
	} else if len(c.timeColumns) == 1 {
		c.eventTimeColumn = c.timeColumns[0]
	} else if sorted := slices.DeleteFunc(slices.Clone(c.timeColumns), c.isUnsorted); len(sorted) == 1 {
		c.eventTimeColumn = sorted[0]
	}
	if c.scoresOnSample, err = c.score(ctx, &Choice{}); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Chooser) isUnsorted(column string) bool {
	times := feature.TimeRule{}.NamedColumn(c.eventSample, column)
	return !slices.IsSorted(times) || times[0] == times[len(times)-1]
}

// Close frees the sample.
func (c *Chooser) Close() { c.eventSample.Release() }

// writeClause is the advice for a join that cannot be inferred.
const writeClause = `write the condition after the file's name, as in "FILE AS t ON t.id = customer AND ts >= t.changed"`

// sampleTable reads a sample of a table. The caller releases its sampledRows, also after an error.
func (c *Chooser) sampleTable(ctx context.Context, table Table) (t *tableSample, err error) {
	t = &tableSample{Table: table}
	if t.sampledRows, t.rowCount, err = sampleOf(ctx, t.Rows, trialRows); err != nil {
		return t, err
	}
	t.timeColumns = slices.DeleteFunc(timeColumnsOf(t.Rows.Schema, t.sampledRows), lookup.IsChangeColumn)
	read := used.Columns(c.job)
	for _, f := range t.Rows.Schema.Fields() {
		name := t.StatedJoin.Name + "." + f.Name
		t.hasColumnUsedByJob = t.hasColumnUsedByJob || slices.Contains(read, name)
		if slices.Contains(c.job.Ignore, name) {
			t.ignoredColumns = append(t.ignoredColumns, f.Name)
		}
	}
	return t, nil
}

// Join chooses how a table is joined, and adds its columns to the events.
func (c *Chooser) Join(ctx context.Context, table Table) (*Choice, error) {
	t, err := c.sampleTable(ctx, table)
	defer rows.ReleaseAll(t.sampledRows)
	if err != nil {
		return nil, err
	}
	candidates, err := c.candidatesOf(ctx, t)
	if err != nil {
		return nil, err
	}
	best, err := c.choose(ctx, t, candidates)
	if err != nil {
		return nil, err
	}
	best.FailsToLowerLoss = c.scoresOnSample != nil && !t.hasColumnUsedByJob && !c.helps(best)
	best.UserNotes = append(describe(t, best), best.UserNotes...)
	if l := candidates[0].rejectedLeakyJoin; l != nil {
		best.UserNotes = append(best.UserNotes, fmt.Sprintf("the rows of %s coincide with the events and may hold their results, so an event gets only earlier rows; if a request can know its own row, write %s",
			t.Rows.Name, sql.FormatJoinCondition(l, "")))
	}
	return best, c.include(best)
}

// choose picks one of the possible joins of a table. It takes the first, unless another gives a clearly lower loss in training on a
// sample.
func (c *Chooser) choose(ctx context.Context, t *tableSample, candidates []candidateJoin) (*Choice, error) {
	if first := candidates[0]; c.scoresOnSample == nil && first.tiesWithNextCandidate {
		second := candidates[1]
		return nil, tidemill.Invalid("table %s may hold %s or %s", fmt.Sprintf("after the file's name, write %s for the first, or %s for the second",
			sql.FormatJoinCondition(&first.clause, ""), sql.FormatJoinCondition(&second.clause, "")), t.StatedJoin.Topic, first.tableKind, second.tableKind)
	}
	best := &Choice{scoresOnSample: c.scoresOnSample}
	if err := c.apply(ctx, t, candidates[0], best); err != nil || c.scoresOnSample == nil {
		return best, err
	}
	search := trial.NewSearch(best, trial.Plausible, scoredModel)
	for _, r := range candidates[1:] {
		other := &Choice{scoresOnSample: c.scoresOnSample}
		// If the user's ON clause compares times, the other candidates add aggregates to that join instead of replacing it.
		if t.StatedJoin.Time != "" {
			*other = *search.Best()
		}
		err := c.apply(ctx, t, r, other)
		// The rows prefer the earlier candidates, so this one must also show on its own that the table helps.
		if err == nil && trial.Compare(c.scoresOnSample, other.scoresOnSample).IsSignificant(trial.Speculative) {
			err = search.Try(ctx, other)
		}
		if err != nil && !errors.Is(err, tidemill.ErrInvalid) {
			return nil, err
		}
	}
	return search.Best(), nil
}

// apply adds the candidate join r to a choice. If a model can be trained on the sample, it also measures the loss with the joined
// columns.
func (c *Chooser) apply(ctx context.Context, t *tableSample, r candidateJoin, choice *Choice) (err error) {
	choice.TableKind, choice.laterTimes = r.tableKind, r.laterTimes
	choice.UserNotes = slices.Concat(choice.UserNotes, r.notesOnLaterTimes())
	if r.tableKind == Details {
		return c.addAggregates(ctx, t, r, choice)
	}
	l, err := lookup.Resolve(r.clause, c.joinedEvents.Schema, t.Rows.Schema)
	if err == nil {
		err = choice.add(ctx, t, l)
	}
	if err != nil {
		return err
	}
	if stats := choice.LookupTables[0].Stats(); l.Time == "" && stats.Replaced > 0 {
		return tidemill.Invalid("table %s has several rows for the key %q, but one row for most keys",
			"keep one row for each key, add a further key to ON, or compare the times there; to have the rows aggregated, add a column that numbers each key's rows from 1", l.Topic, stats.ReplacedKey)
	}
	lookup.MarkHindsight(&choice.Lookups[0], append(choice.LookupTables[0].HindsightColumns(), r.hiddenColumns()...))
	for _, name := range r.timeColumnsAfterEvent {
		choice.UserNotes = append(choice.UserNotes, fmt.Sprintf("column %s.%s is often later than the event, so a request could not know it; it is left out", l.Name, name))
	}
	// A table that only lists dates, such as holidays, has no values to join. Add a column that counts the table's rows with the
	// event's date, so that the model can tell whether the date is listed.
	if lookup.IsCalendar(&l) && len(lookup.ValueColumns(choice.Lookups)) == 0 && l.End.Months == 0 {
		length := r.clause.End.Offset - r.clause.Back
		r.clause.End = tidemill.LookupEnd{}
		listed := aggregatesOf(r.clause, aggregateInput{functions: []join.Function{join.Count}}, []time.Duration{length.Round(time.Second)})[0]
		listed.Aggregate.Within = length - time.Millisecond
		if err := choice.add(ctx, t, listed); err != nil {
			return err
		}
	}
	if c.scoresOnSample != nil {
		choice.scoresOnSample, err = c.score(ctx, choice)
	}
	return err
}

// addAggregates adds aggregates over a table with many rows per key to a choice. It selects them by training on a sample if that is
// possible, and otherwise uses defaults.
func (c *Chooser) addAggregates(ctx context.Context, t *tableSample, r candidateJoin, choice *Choice) error {
	// At least two copies are held at once: those of two aggregates, or that of the pipe too.
	if err := t.checkFits(2 * lookup.AggregateBytes(t.rowCount, r.keyCount)); err != nil {
		return err
	}
	values := valuesOf(t, &r)
	usual := usualAggregates(&r, values)
	if c.scoresOnSample != nil {
		if len(values) > maxValues {
			choice.UserNotes = append(choice.UserNotes, fmt.Sprintf("table %s has too many columns and categories to try, so those from %s on are not aggregated; to try them, ignore others, as in --ignore %s.COLUMN",
				t.StatedJoin.Topic, values[maxValues].name, t.StatedJoin.Name))
			values = values[:maxValues]
		}
		var candidates [][]tidemill.Lookup
		for _, v := range values {
			link, windows := r.timeOf(v)
			candidates = append(candidates, aggregatesOf(link, v, windows))
		}
		if err := c.selectAggregates(ctx, t, choice, candidates); err != nil || len(choice.Lookups) > 0 {
			return err
		}
		// No aggregate helped. Keep only the row count, which is the first of the default aggregates. The table then stays part of the job,
		// and other commands still accept its file.
		usual = usual[:1]
	}
	for _, l := range usual {
		if err := choice.add(ctx, t, l); err != nil {
			return err
		}
	}
	return nil
}

// include joins a table to the events and to their sample in the chosen way, so that the choice for a later table sees its columns.
func (c *Chooser) include(choice *Choice) error {
	joined, err := c.joinedSample(choice.Lookups, choice.LookupTables)
	if err != nil {
		return err
	}
	c.eventSample.Release()
	c.eventSample = joined
	joiner := lookup.NewJoiner(choice.Lookups, c.unjoinedEventSchema)
	c.joinedEvents = c.joinedEvents.Map(joined.Schema(), func(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
		out, _, err := joiner.Join(choice.LookupTables, lookup.Events{Rows: batch})
		return out, err
	})
	c.ignoredColumns = append(c.ignoredColumns, lookup.NonFeatureColumns(choice.Lookups)...)
	if choice.FailsToLowerLoss {
		c.ignoredColumns = append(c.ignoredColumns, lookup.ValueColumns(choice.Lookups)...)
	} else {
		c.scoresOnSample = choice.scoresOnSample
	}
	return nil
}

// describe returns messages that tell the user what a table was taken to hold, such as a calendar, and by which SQL clauses it is joined.
func describe(t *tableSample, choice *Choice) (notes []string) {
	file, first := t.Rows.Name, &choice.Lookups[0]
	switch {
	case first.Aggregate != nil && first.Time == "":
		notes = append(notes, file+" holds details: all rows of an event's key are aggregated, so they must exist at the event's time")
	case first.Aggregate != nil:
		notes = append(notes, file+" holds details: the earlier rows of an event's key are aggregated")
	case len(t.StatedJoin.Keys) < len(first.Keys) || t.StatedJoin.Time != first.Time:
		notes = append(notes, fmt.Sprintf("%s is joined %s, as %s", file, sql.FormatJoinCondition(first, ""), choice.TableKind))
	}
	if choice.FailsToLowerLoss {
		return append(notes, file+" does not lower the loss on a sample of the events, so learn leaves its columns out")
	}
	if lookup.IsCalendar(first) && t.StatedJoin.Time == "" {
		previous := *first
		previous.Back = period{first.End.Months, first.End.Offset}.longest()
		previous.End.Offset += previous.Back
		notes = append(notes, fmt.Sprintf("the rows of %s must be known in advance, as plans are; if they hold the results of their periods, write %s", file, sql.FormatJoinCondition(&previous, "")))
	}
	var read []string
	for i := range choice.Lookups {
		if l := &choice.Lookups[i]; l.Aggregate != nil {
			notes = append(notes, file+" gives "+sql.FormatAggregate(l, "p."))
			read = append(read, columnsOf(l)...)
		}
	}
	read = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(read))), func(name string) bool { return slices.Contains(t.timeColumns, name) })
	if len(read) > 0 {
		notes = append(notes, fmt.Sprintf("the rows of %s have no history: past events see today's values of %s. If a column is overwritten later, as a status is, leave it out, as in --ignore %s.COLUMN",
			file, autospec.JoinWithAnd(read), t.StatedJoin.Name))
	}
	return notes
}
