package forecast

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/zone"
)

const (
	// A step is in a regular gap, such as a weekend, if no series had a label at its place in the last gapSeasons seasons.
	// Two would not do: Christmas and New Year's Day are one week apart.
	gapSeasons = 4
	// sampleSteps is the number of newest steps from which the dates and the spelling of times are inferred.
	sampleSteps = 64
)

// A calendar continues the times of a topic's series. It is not safe for concurrent use.
type calendar struct {
	*Recent
	clock   *zone.Converter
	oldest  int64      // the oldest step that was read
	samples []stepTime // the times of the newest steps
	// monthDay is the rule by which most steps of whole months are dated. It is nil for other steps, or if no rule fits.
	monthDay dayRule
}

// A dayRule returns a day of the month that begins at first.
type dayRule func(first time.Time) time.Time

func (r *Recent) newCalendar() *calendar {
	steps := slices.Sorted(maps.Keys(r.steps))
	c := &calendar{Recent: r, clock: r.layout.NewTimeZoneConverter(), oldest: steps[0]}
	for _, step := range steps[max(0, len(steps)-sampleSteps):] {
		c.samples = append(c.samples, r.steps[step])
	}
	if r.spec.Series.Step.Months > 0 {
		c.monthDay = commonestDayRule(c.samples)
	}
	return c
}

// commonestDayRule returns the rule that dates most of the samples, or nil if none dates more than half of them.
func commonestDayRule(samples []stepTime) (best dayRule) {
	var rules []dayRule
	for day := 31; day > 0; day-- {
		rules = append(rules, func(first time.Time) time.Time {
			return first.AddDate(0, 0, min(day, first.AddDate(0, 1, -1).Day())-1)
		})
	}
	rules = append(rules,
		func(first time.Time) time.Time { return nearestWorkingDay(first, 1) },
		func(first time.Time) time.Time { return nearestWorkingDay(first.AddDate(0, 1, -1), -1) },
	)
	most := len(samples) / 2
	for _, rule := range rules {
		n := 0
		for _, s := range samples {
			if rule.apply(s.local) == s.local {
				n++
			}
		}
		if n > most {
			best, most = rule, n
		}
	}
	return best
}

// nearestWorkingDay moves from t by the given number of days until it is not on a weekend.
func nearestWorkingDay(t time.Time, days int) time.Time {
	for t.Weekday() == time.Saturday || t.Weekday() == time.Sunday {
		t = t.AddDate(0, 0, days)
	}
	return t
}

// apply moves a local time to the rule's day of the same month.
func (rule dayRule) apply(local int64) int64 {
	t := time.UnixMilli(local).UTC()
	return rule(t.AddDate(0, 0, 1-t.Day())).UnixMilli()
}

// localTime returns the local time of a step in the series whose last label is given.
func (c *calendar) localTime(last labelPoint, step int64) int64 {
	local := series.AddTimeSteps(c.spec.Series.Step, last.local, step-last.step)
	if c.monthDay == nil || series.FloorDiv(last.local, series.DayMillis) != series.FloorDiv(c.steps[last.step].local, series.DayMillis) {
		return local // a series that is dated unlike the others keeps its own day
	}
	return c.monthDay.apply(local)
}

// commonLocalTime returns the local time of a step in the series that was the first to get the newest label.
func (c *calendar) commonLocalTime(step int64) int64 {
	return c.localTime(labelPoint{step: c.newest, local: c.steps[c.newest].local}, step)
}

// instant converts a local time to Unix milliseconds.
func (c *calendar) instant(local int64) int64 {
	return series.FloorDiv(c.clock.ToInstant(local*1000), 1000)
}

// zoned returns a local time with its offset from UTC.
func (c *calendar) zoned(local int64) time.Time {
	ms := c.instant(local)
	return time.UnixMilli(ms).In(time.FixedZone("", int((series.ToLocalMillis(c.clock, ms)-ms)/1000)))
}

// nextSteps yields the steps after the newest label, without end. It skips regular gaps, and the hour that the clocks skip.
func (c *calendar) nextSteps() iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for step := c.newest + 1; ; step++ {
			local := c.commonLocalTime(step)
			skipped := c.layout.StepMillis() < series.DayMillis && series.ToLocalMillis(c.clock, c.instant(local)) != local
			if !skipped && !c.isInRegularGap(step) && !yield(step) {
				return
			}
		}
	}
}

func (c *calendar) stepAt(ms int64) int64 { return c.layout.StepAndOriginAt(c.clock, ms).Step }

// isInRegularGap reports whether a step after the newest label is in a regular gap. That takes two seasons of history.
func (c *calendar) isInRegularGap(step int64) bool {
	season := c.layout.SeasonalNaivePeriod()
	if season == 0 || c.spec.Series.Missing == tidemill.MissingIsZero {
		return false
	}
	known := step - (step-c.newest+season-1)/season*season
	for back := range int64(gapSeasons) {
		if _, labelled := c.steps[known-back*season]; labelled {
			return false
		}
	}
	return known-season >= c.oldest
}

// stepsInHorizon returns the next steps that are not stale, but at most the given number. As in serving, the horizon
// begins after a regular gap that follows the newest label.
func (c *calendar) stepsInHorizon(most int) (steps []int64) {
	for step := range c.nextSteps() {
		origin := c.layout.StepAndOriginAt(c.clock, c.instant(c.commonLocalTime(step))).Origin
		if len(steps) == most || len(steps) > 0 && origin >= steps[0] {
			break
		}
		steps = append(steps, step)
	}
	return steps
}

// format writes a local time for a message.
func (r *Recent) format(local int64) string { return r.layout.Format(time.UnixMilli(local).UTC()) }
