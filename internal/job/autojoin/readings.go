package autojoin

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// readingsOf returns the readings of a table by all its possible keys, the likeliest first. There is at least one.
func (c *Chooser) readingsOf(ctx context.Context, t *tableSample) (all []reading, err error) {
	link, stated := t.Link, len(t.Link.Keys) > 0 || t.Link.Time != ""
	var keys []keySet
	if stated {
		if link, err = lookup.Resolve(link, c.events.Schema, t.Rows.Schema); err != nil {
			return nil, err
		}
		if link.At != "" && !c.own.HasField(link.At) {
			return nil, tidemill.Invalid("column %q is not a time of the events themselves", "join each table as of the event's time", link.At)
		}
		keys = []keySet{{link.Keys, link.By}}
	} else {
		keys = namedKeys(t.Rows, link.Topic, c.events.Name, c.own, c.events.Schema, append(t.nonKeyColumns(), c.job.Label.Column))
	}
	link.At = cmp.Or(link.At, c.at)
	table, events, err := c.readFrames(ctx, t, &link, keys)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		keys = []keySet{{}} // a calendar needs no key
	}
	if keys = possibleKeys(keys, table, events); len(keys) > 1 && c.scores == nil && !table.repeatsTimes(keys[1].theirs) {
		return nil, tidemill.Invalid("table %s could be joined by %s, or by %s", writeClause, link.Topic, autospec.JoinWithAnd(keys[0].own), autospec.JoinWithAnd(keys[1].own))
	}

	for _, key := range keys {
		k := &keyedRows{table: table, events: events, rowsOf: table.groupBy(key.theirs), eventsOf: events.groupBy(key.own), link: link, stated: stated}
		k.link.Keys, k.link.By = key.theirs, key.own
		readings, err := k.readings()
		if err != nil && len(all) == 0 {
			return nil, err
		}
		for _, r := range readings {
			if r.kind == Details && r.link.Time != "" && link.Time == "" {
				r.link.Back += c.horizon(events.times[link.At])
			}
			if r.kind == Details {
				r.windows = k.windows(&r.link)
			}
			if len(key.theirs) > 0 || r.link.End.Column != "" {
				all = append(all, r)
			}
		}
	}
	if len(all) == 0 {
		return nil, tidemill.Invalid("no column of the events is named like table %s or like one of its columns", writeClause, link.Topic)
	}
	if t.named {
		for i := range all {
			if all[i].kind == Details {
				all[i].kind = History
			}
		}
	}
	return all, nil
}

// nonKeyColumns returns the table's times, and its numbers with fractions.
func (t *tableSample) nonKeyColumns() []string {
	names := slices.Clone(t.timeColumns)
	for c, f := range t.Rows.Schema.Fields() {
		hasFractions := func(batch arrow.RecordBatch) bool {
			return slices.ContainsFunc(numbersOf(batch.Column(c)), func(v float64) bool { return v > math.Floor(v) })
		}
		if typeOf(f) == expr.Double && slices.ContainsFunc(t.sample, hasFractions) {
			names = append(names, f.Name)
		}
	}
	return names
}

// readFrames reads the keys and the times of a table and of the events.
func (c *Chooser) readFrames(ctx context.Context, t *tableSample, link *tidemill.Lookup, keys []keySet) (table, events *frame, err error) {
	clock, err := zone.New(link.Zone)
	if err != nil {
		return nil, nil, err
	}
	var columns keySet
	for _, k := range keys {
		columns = columns.with(k)
	}
	if link.Time != "" && !slices.Contains(t.timeColumns, link.Time) {
		t.timeColumns = append(t.timeColumns, link.Time)
	}
	if table, err = readFrame(ctx, t.Rows, columns.theirs, t.timeColumns, clock); err != nil {
		return nil, nil, err
	}
	events, err = readFrame(ctx, c.events, columns.own, []string{link.At}, clock)
	return table, events, err
}

// horizon returns how long before its time an event is asked for. That is 0 unless the job forecasts regular steps.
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
