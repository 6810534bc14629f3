package backtest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
)

// A Labeller adds the label column of a Join to events in any order. The label is null for an event whose interval ends after the data.
// It holds the keys and times of all labels in memory.
type Labeller struct {
	Schema *arrow.Schema // columns of the labelled events
	Notes  []string

	joiner  *joiner
	clock   *feature.Clock
	settled int64 // time of the last event whose label is known
}

// Apply returns events with their labels. The caller releases the result.
func (l *Labeller) Apply(events arrow.RecordBatch) (arrow.RecordBatch, error) {
	times := l.clock.Times(nil, events)
	unknown := make([]bool, len(times))
	for i, ms := range times {
		unknown[i] = ms == feature.NoTime || ms > l.settled
	}
	return l.joiner.join(events, times, unknown)
}

// NewLabeller reads all labels, and the times of the events. zone is the job's time.zone.
func (j *Join) NewLabeller(ctx context.Context, events, labels rowset.Set, zone string) (*Labeller, error) {
	sorted, err := readPastRows(ctx, labels, tidemill.Spec{Time: tidemill.TimeSpec{Column: j.time, Zone: zone}}, timeOfJoin, func(int64) {})
	if err != nil {
		return nil, err
	}
	defer sorted.Close()
	if sorted.Rows() == 0 {
		return nil, tidemill.Invalid("%s has no rows, so every label would be false", "name the labels in --labels", labels.Name)
	}
	joiner, err := newJoiner(j, events, sorted)
	for err == nil && joiner.reader != nil {
		err = joiner.readLabels()
	}
	if err != nil {
		return nil, err
	}
	timeField, err := findColumn(events.Schema, events.Name, j.rowTime)
	if err != nil {
		return nil, err
	}
	clock := feature.NewEventTimeReader(&tidemill.Spec{Time: tidemill.TimeSpec{Column: timeField.Name, Zone: zone}}, events.Schema)
	l := &Labeller{Schema: joiner.schema, joiner: joiner, clock: clock}
	return l, l.findSettled(ctx, j, events, sorted)
}

// findSettled finds the events whose interval ends within the data. If the labels seem to have been cut off, the data ends with them.
func (l *Labeller) findSettled(ctx context.Context, j *Join, events rowset.Set, labels *pastRows) error {
	var times []int64
	err := events.Scan(ctx, func(batch arrow.RecordBatch) error {
		times = append(times, l.clock.Times(nil, batch)...)
		return nil
	})
	if err != nil {
		return err
	}
	slices.Sort(times)
	countUpTo := func(ms int64) int64 {
		n, _ := slices.BinarySearch(times, ms+1)
		return int64(n)
	}
	lastLabel := l.joiner.newest
	end := slices.Max(append(times[max(0, len(times)-1):], lastLabel))
	covered := countUpTo(lastLabel)
	if bare := countUpTo(end-j.within.Milliseconds()) - covered; labelsSeemCutOff(bare, covered, labels.Rows()) {
		l.Notes = append(l.Notes, fmt.Sprintf("the labels in %s end early, at %s", labels.source.Name, unixMilliToUTC(lastLabel).Format(time.RFC3339)))
		end = lastLabel
	}
	l.settled = end - j.within.Milliseconds()
	if unsettled := int64(len(times)) - countUpTo(l.settled); unsettled > 0 {
		l.Notes = append(l.Notes, fmt.Sprintf("%d rows have no label yet: the data ends less than %s after them", unsettled, tidemill.Delay{Time: j.within}))
	}
	if j.warning != "" {
		l.Notes = append(l.Notes, j.warning)
	}
	return nil
}
