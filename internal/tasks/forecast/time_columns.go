package forecast

import (
	"slices"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// A column of text or numbers can spell a time in many ways, and a job may compute its time from several columns. A
// future time is written in the first spelling that gives the values of the newest steps.

// A spelling writes a time, or a part of it, as the value of a column.
type spelling func(time.Time) string

const localTimeLayout = "2006-01-02T15:04:05.999"

// spellingsFor returns the spellings to try for a column's type. The first is used if none fits.
func spellingsFor(t arrow.DataType) []spelling {
	if t.ID() == arrow.DATE32 || t.ID() == arrow.DATE64 {
		return []spelling{
			func(t time.Time) string { return t.Format(time.DateOnly) },
			func(t time.Time) string { return t.UTC().Round(24 * time.Hour).Format(time.DateOnly) }, // with Former.UTCDates
		}
	}
	var all []spelling
	for _, layout := range []string{
		time.RFC3339Nano, localTimeLayout, "2006-01-02 15:04:05.999", "2006-01-02 15:04:05Z07:00", "2006-01-02T15:04", "2006-01-02 15:04",
		time.DateOnly, "2006/01/02", "02.01.2006", "02/01/2006", "01/02/2006", "1/2/2006", "20060102", "2006010215", "200601021504", "20060102150405",
		"2006-01", "2006/01", "200601", "2006", "1", "01", "2", "02", "15:04:05", "15:04", "15",
	} {
		all = append(all, func(t time.Time) string { return t.Format(layout) }, func(t time.Time) string { return t.UTC().Format(layout) })
	}
	for _, example := range []string{"2024Q1", "2024-Q1", "2024 Q1", "2024M01"} {
		all = append(all, series.PeriodFormatOf(example).Name)
	}
	numbers := []spelling{
		func(t time.Time) string { return strconv.FormatInt(t.UnixMilli(), 10) },
		func(t time.Time) string { return strconv.FormatFloat(float64(t.UnixMilli())/1000, 'f', -1, 64) },
		func(t time.Time) string { return strconv.FormatInt(t.UnixMicro(), 10) },
		func(t time.Time) string { return strconv.FormatInt(t.UnixNano(), 10) },
		func(t time.Time) string { return strconv.Itoa(t.Hour()) },
	}
	if arrow.IsInteger(t.ID()) || arrow.IsFloating(t.ID()) {
		return slices.Concat(numbers, all)
	}
	return slices.Concat(all, numbers)
}

// timeColumn returns the values of the job's k-th time column for local times.
func (c *calendar) timeColumn(k int, locals []int64) (arrow.Array, error) {
	f := c.plan.TimeFields()[k]
	b := array.NewBuilder(memory.DefaultAllocator, f.Type)
	defer b.Release()
	if stamps, ok := b.(*array.TimestampBuilder); ok {
		for _, ms := range locals {
			if !zone.IsLocalTimeColumn(f) {
				ms = c.instant(ms)
			}
			stamps.AppendTime(time.UnixMilli(ms))
		}
		return b.NewArray(), nil
	}

	all := spellingsFor(f.Type)
	fits := slices.IndexFunc(all, func(spell spelling) bool {
		return !slices.ContainsFunc(c.samples, func(s stepTime) bool { return spell(c.zoned(s.local)) != s.texts[k] })
	})
	for _, local := range locals {
		if err := b.AppendValueFromString(all[max(0, fits)](c.zoned(local))); err != nil {
			return nil, err
		}
	}
	return b.NewArray(), nil
}

// timestampTexts returns local times as the text from which a timestamp column reads them: without an offset if the
// column holds local times, and as dates if these are all midnights.
func (c *calendar) timestampTexts(f arrow.Field, locals []int64) arrow.Array {
	layout := time.RFC3339Nano
	if zone.IsLocalTimeColumn(f) {
		layout = localTimeLayout
		if c.layout.StepMillis() >= series.DayMillis && !slices.ContainsFunc(locals, func(ms int64) bool { return ms%series.DayMillis != 0 }) {
			layout = time.DateOnly
		}
	}
	b := array.NewStringBuilder(memory.DefaultAllocator)
	defer b.Release()
	for _, local := range locals {
		b.Append(c.zoned(local).Format(layout))
	}
	return b.NewArray()
}
