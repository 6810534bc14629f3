package zerofill

import (
	"math"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// timeValue returns a local time as a value of the time column, in a batch of one row. Of the ways to write it, it chooses one
// that the job reads back as that time, or else as a time in the same step.
func (f *Filler) timeValue(field arrow.Field, local int64) (arrow.RecordBatch, error) {
	if f.in.periods != nil {
		return parseValue(field, f.in.periods.Name(time.UnixMilli(local).UTC()))
	}
	instant := f.instant(local)
	s := f.def.spec()
	clock := feature.NewEventTimeReader(s, arrow.NewSchema([]arrow.Field{field}, nil))
	for _, exact := range []bool{true, false} {
		for _, text := range timeTexts(field.Type, local, instant, f.in.unit) {
			value, err := parseValue(field, text)
			if err != nil {
				continue
			}
			read := clock.Times(nil, value)
			if len(read) == 1 && (read[0] == instant || !exact && read[0] != feature.NoTime && f.stepAt(read[0]) == f.stepAt(instant)) {
				return value, nil
			}
			value.Release()
		}
	}
	return nil, tidemill.Invalid("series.missing cannot write the time %s to column %q, which is %s", "store the column as a timestamp",
		time.UnixMilli(local).UTC().Format(time.DateTime), field.Name, rows.TypeName(field.Type))
}

// timeTexts returns the texts from which a column of the given type may get a time. unit applies to a column of numbers.
func timeTexts(t arrow.DataType, local, instant int64, unit time.Duration) []string {
	format := func(ms int64, layout string) string { return time.UnixMilli(ms).UTC().Format(layout) }
	switch {
	case t.ID() == arrow.TIMESTAMP:
		const layout = "2006-01-02T15:04:05.999" // a type without a zone refuses a text with one
		return []string{format(instant, layout+"Z"), format(local, layout+"Z"), format(instant, layout), format(local, layout)}
	case t.ID() == arrow.DATE32 || t.ID() == arrow.DATE64:
		return []string{format(local, time.DateOnly), format(local+series.DayMillis, time.DateOnly)}
	case feature.IsText(t):
		return []string{format(local, time.DateOnly), format(instant, time.RFC3339Nano)}
	case unit == 0:
		return []string{format(local, "20060102"), format(local, "20060102150405"), strconv.FormatInt(instant, 10)}
	case unit == time.Second:
		return []string{strconv.FormatInt(series.FloorDiv(instant, 1000), 10)}
	}
	return []string{strconv.FormatInt(instant*int64(time.Millisecond/max(1, unit)), 10)}
}

// unitOfNumber returns the unit in which a number gives the Unix time ms, or 0 if the text is no such number.
func unitOfNumber(text string, ms int64) time.Duration {
	x, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0
	}
	for _, unit := range []time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond} {
		if math.Abs(x*float64(unit)/float64(time.Millisecond)-float64(ms)) < 1000 {
			return unit
		}
	}
	return 0
}
