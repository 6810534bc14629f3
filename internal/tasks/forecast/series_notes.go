package forecast

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// noSeriesNote returns the note for a regression with a delay that has no series.
func noSeriesNote(why, remedy string) string {
	return fmt.Sprintf("no series were found, because %s. To forecast series, %s. If the rows are events, series: off skips the search", why, remedy)
}

// noStepNote explains a sample whose times fit no step.
func (x *seriesSample) noStepNote() string {
	const state = "state them in the job file, such as series: {by: [store], step: 1d}"
	switch times := len(slices.Compact(slices.Sorted(slices.Values(x.table.Times)))); {
	case times == 0:
		return noSeriesNote("no row has a label and a time yet", state)
	case times < enoughTimes:
		return noSeriesNote(fmt.Sprintf("column %q has only %d of the %d different times that show a step", x.s.Time.Column, times, enoughTimes), "add rows, or "+state)
	}
	return noSeriesNote(fmt.Sprintf("the times in column %q do not come at regular steps", x.s.Time.Column), "sum the rows up to one per series and step, or "+state)
}

// noKeyNote explains a sample whose times fit a step, but whose rows have no key.
func (x *seriesSample) noKeyNote(step tidemill.Span) string {
	why := fmt.Sprintf("the times come in steps of %s, but no key of up to %d columns has one row in most steps", step, mostKeyLength)
	var measures []string
	for _, c := range x.table.Columns {
		if !c.Fractions && c.rank(0) == notAKey {
			measures = append(measures, c.Name)
		}
	}
	if measures != nil {
		why += fmt.Sprintf(" (not tried as a key: %s)", autospec.JoinWithAnd(measures))
	}
	return noSeriesNote(why, "add the column that tells them apart, sum the rows up to one per series and step, or name the key in series.by")
}

// furtherNotes returns what the user should know about the series that were found.
func (x *seriesSample) furtherNotes(found *tidemill.SeriesSpec) (notes []string) {
	if !found.On() || len(x.table.Times) == 0 {
		return nil
	}
	if x.corrections > 0 {
		notes = append(notes, fmt.Sprintf("%s of %s rows repeat a step of their series. The later row corrects the earlier one; if they should add up, use learn --sum or series.sum: true",
			numtext.Count(int64(x.corrections)), numtext.Count(int64(len(x.table.Times)))))
	}
	if x.s.Time.Zone != "" || !x.instants {
		return notes
	}
	if series.SpanMillis(found.Step) < series.DayMillis {
		return append(notes, "hours and days are those of UTC. If the series follow local clocks that change, name their zone with learn --zone or in time.zone")
	}
	usual, _ := series.ParseAnchor(usualTime(x.table.localTimes(), found.Step))
	if usual%series.DayMillis != 0 {
		notes = append(notes, fmt.Sprintf("the times lie around %s UTC, and dates are those of UTC. If they are local midnights, name their zone with learn --zone or in time.zone",
			time.UnixMilli(usual).UTC().Format("15:04")))
	}
	return notes
}
