package autojoin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// candidatesOf returns the candidate joins of a table for all its possible keys, the likeliest first. Unless it fails, there
// is at least one.
func (c *Chooser) candidatesOf(ctx context.Context, t *tableSample) (all []candidateJoin, err error) {
	link, stated := t.StatedJoin, len(t.StatedJoin.Keys) > 0 || t.StatedJoin.Time != ""
	var keys []joinKey
	if stated {
		if link, err = lookup.Resolve(link, c.joinedEvents.Schema, t.Rows.Schema); err != nil {
			return nil, err
		}
		if link.At != "" && !c.unjoinedEventSchema.HasField(link.At) {
			return nil, tidemill.Invalid("column %q is not a time of the events themselves", "join each table as of the event's time", link.At)
		}
		keys = []joinKey{{link.Keys, link.By}}
	} else {
		keys = namedKeys(t.Rows, link.Topic, c.joinedEvents.Name, c.unjoinedEventSchema, c.joinedEvents.Schema, append(t.nonKeyColumns(), c.job.Label.Column))
	}
	link.At = cmp.Or(link.At, c.eventTimeColumn)
	table, events, err := c.hashTableAndEvents(ctx, t, &link, keys)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		keys = []joinKey{{}} // try a join on time alone, with an empty key, as for a table of holidays
	}
	if keys = possibleKeys(keys, table, events); len(keys) > 1 && c.scoresOnSample == nil && !table.repeatsTimes(keys[1].tableColumns) {
		return nil, tidemill.Invalid("table %s could be joined by %s, or by %s", writeClause, link.Topic, autospec.JoinWithAnd(keys[0].eventColumns), autospec.JoinWithAnd(keys[1].eventColumns))
	}

	for _, key := range keys {
		k := &rowsByJoinKey{
			table: table, events: events, tableRowsByKey: table.groupBy(key.tableColumns), eventsByKey: events.groupBy(key.eventColumns),
			baseClause: link, userStatedKey: stated,
		}
		k.baseClause.Keys, k.baseClause.By = key.tableColumns, key.eventColumns
		k.jobFillsGapsWithZeros = c.job.Series.Missing == tidemill.MissingIsZero
		if link.Time == "" {
			k.horizon = c.horizon(events.timeMillisByColumn[link.At])
		}
		candidates, err := k.candidates()
		if err != nil && len(all) == 0 {
			return nil, err
		}
		if candidates, err = c.withLaterTimes(ctx, t, k, candidates); err != nil {
			return nil, err
		}
		for _, r := range candidates {
			if r.tableKind == Details && r.clause.Time != "" {
				r.clause.Back += k.horizon
			}
			if r.tableKind == Details {
				r.aggregateWindows, r.keyCount = k.windows(&r.clause), len(k.tableRowsByKey)
			}
			c.markLocalDates(t, &r)
			if len(key.tableColumns) > 0 || r.clause.End.Column != "" {
				all = append(all, r)
			}
		}
	}
	if len(all) == 0 {
		return nil, tidemill.Invalid("no column of the events is named like table %s or like one of its columns", writeClause, link.Topic)
	}
	if t.hasColumnUsedByJob {
		for i := range all {
			if all[i].tableKind == Details {
				all[i].tableKind = History
			}
		}
	}
	return all, nil
}

// markLocalDates applies [lookup.MarkLocalDates] to the clauses of a candidate.
func (c *Chooser) markLocalDates(t *tableSample, r *candidateJoin) {
	lookup.MarkLocalDates(&r.clause, c.unjoinedEventSchema, t.Rows.Schema)
	for _, later := range r.laterTimes {
		if later.clause != nil {
			lookup.MarkLocalDates(later.clause, c.unjoinedEventSchema, t.Rows.Schema)
		}
	}
}

// withLaterTimes sets the later times of the candidates for one key. It drops an alternative that cannot hide the values of such a time.
// A table that can only be a history or a calendar is left to [lookup.Table.HindsightColumns].
func (c *Chooser) withLaterTimes(ctx context.Context, t *tableSample, k *rowsByJoinKey, candidates []candidateJoin) (kept []candidateJoin, err error) {
	mayBeDetails := slices.ContainsFunc(candidates, func(r candidateJoin) bool { return r.tableKind == Details })
	for i, r := range candidates {
		hasOwnEnd := r.clause.End.Column != "" && !lookup.IsCalendar(&r.clause)
		if r.tableKind == Details || (!hasOwnEnd && (mayBeDetails || r.tableKind == Attributes)) {
			if r.laterTimes, err = k.laterTimesOf(ctx, t, &r); err != nil {
				return nil, err
			}
		}
		if i == 0 || r.tableKind == Details || !slices.ContainsFunc(r.laterTimes, func(l *laterTime) bool { return l.mayFillAny }) {
			kept = append(kept, r)
		}
	}
	return kept, nil
}

// nonKeyColumns returns the table's columns that cannot be keys: times, and numbers with fractions.
func (t *tableSample) nonKeyColumns() []string {
	names := slices.Clone(t.timeColumns)
	for c, f := range t.Rows.Schema.Fields() {
		hasFractions := func(batch arrow.RecordBatch) bool {
			return slices.ContainsFunc(numbersOf(batch.Column(c)), func(v float64) bool { return v > math.Floor(v) })
		}
		if typeOf(f) == expr.Double && slices.ContainsFunc(t.sampledRows, hasFractions) {
			names = append(names, f.Name)
		}
	}
	return names
}

// hashTableAndEvents reads compact copies of a table and of the events, with their times and hashed keys, from which the join is inferred.
func (c *Chooser) hashTableAndEvents(ctx context.Context, t *tableSample, link *tidemill.Lookup, keys []joinKey) (table, events *hashedRows, err error) {
	clock, err := zone.New(link.Zone)
	if err != nil {
		return nil, nil, err
	}
	var columns joinKey
	for _, k := range keys {
		columns = columns.with(k)
	}
	if link.Time != "" && !slices.Contains(t.timeColumns, link.Time) {
		t.timeColumns = append(t.timeColumns, link.Time)
	}
	if err := t.checkFits(int64(min(t.rowCount, maxHashedRows)+min(c.eventCount, maxHashedRows)) * hashedRowBytes); err != nil {
		return nil, nil, err
	}
	if table, err = readHashedRows(ctx, t.Rows, columns.tableColumns, t.timeColumns, clock); err != nil {
		return nil, nil, err
	}
	events, err = readHashedRows(ctx, c.joinedEvents, columns.eventColumns, []string{link.At}, clock)
	return table, events, err
}

// checkFits fails with tables.ErrTooLarge unless the given bytes are free for the table.
func (t *tableSample) checkFits(need int64) error {
	free, enough := ram.HasEnoughFree(need, ram.AvailableForHeap)
	if enough {
		return nil
	}
	return fmt.Errorf("table %s does not fit: its %d rows need at least %d MiB, and %d MiB are free (give the process more memory, or join fewer rows): %w",
		t.StatedJoin.Topic, t.rowCount, need>>20, free>>20, tables.ErrTooLarge)
}

// horizon returns the forecast horizon: the time between the request for a prediction and the event that is predicted. It is 0 unless
// the job forecasts a series with regular time steps.
func (c *Chooser) horizon(eventTimes []int64) time.Duration {
	if c.job.Label.Delay.Time <= 0 || c.labelType != tidemill.Regression {
		return 0
	}
	step := periodOf(eventTimes).longest()
	if step == 0 {
		return 0
	}
	return max(0, c.job.Label.Delay.Time-step).Round(time.Second)
}
