package feature

import (
	"github.com/apache/arrow-go/v18/arrow"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// NoTime is the event time of a row that has none.
const NoTime = engine.NoTime

// EventTimes returns the earliest and latest event time of rows, in Unix milliseconds. ok is false if the spec names no
// time column or no row has a time. A time column holds timestamps, dates, Unix times (see unixMillis) or text that
// tidemill.ParseTime accepts. Null and unparsable times are skipped.
func (p *Plan) EventTimes(rows arrow.RecordBatch) (min, max int64, ok bool) {
	w := p.borrowWorkspace()
	defer p.pool.Put(w)
	w.millis = p.Times(w.millis, rows)
	min, max = math.MaxInt64, math.MinInt64
	for _, ms := range w.millis {
		if ms == NoTime {
			continue
		}
		ok = true
		if ms < min {
			min = ms
		}
		if ms > max {
			max = ms
		}
	}
	if !ok {
		return 0, 0, false
	}
	return min, max, true
}

// Times returns the event time of each row in Unix milliseconds, or NoTime if it is null or unparsable. It reuses dst
// if that is large enough. The result is empty if the spec names no time column or rows lacks it.
func (p *Plan) Times(dst []int64, rows arrow.RecordBatch) []int64 {
	dst = dst[:0]
	if p.time < 0 {
		return dst
	}
	if _, made := p.computed.Reads(p.columns[p.time].Name); made {
		w := p.borrowWorkspace()
		defer p.pool.Put(w)
		var err error
		if rows, err = w.maker.View(rows); err != nil {
			return dst
		}
	}
	arr, err := p.columnArray(rows, p.time)
	if err != nil {
		return dst
	}
	return columnToUnixMillisInZone(dst, arr, p.columns[p.time].clock)
}

// columnToUnixMillisInZone implements Times for one column. clock is the time zone for times that are written without a zone.
func columnToUnixMillisInZone(dst []int64, arr arrow.Array, clock *zone.Converter) []int64 {
	dst, clock = dst[:0], clock.Again()
	switch columnTypeClassOf(arr.DataType()) {
	case classText:
		for range arr.Len() {
			dst = append(dst, NoTime)
		}
		eachText(arr, func(i int, text []byte) {
			t, zoned, err := tidemill.ParseClock(string(text))
			switch {
			case err != nil:
			case zoned:
				dst[i] = t.UnixMilli()
			default:
				dst[i] = clock.ToInstant(t.UnixMicro()) / 1000
			}
		})
	case classFloat:
		numbers := make([]float64, arr.Len())
		if err := loadNumbers(numbers, arr, &dst); err != nil {
			return dst[:0]
		}
		grow(&dst, len(numbers))
		for i, t := range numbers {
			dst[i] = floatToUnixMillis(t)
		}
		fillNulls(dst, arr, NoTime)
	case classTime, classInt:
		grow(&dst, arr.Len())
		if !loadInts(dst, arr) {
			return dst[:0]
		}
		if columnTypeClassOf(arr.DataType()) == classInt {
			for i, t := range dst {
				dst[i] = unixMillis(t)
			}
		} else if clock != nil {
			for i, t := range dst {
				dst[i] = clock.ToInstant(t*1000) / 1000
			}
		}
		fillNulls(dst, arr, NoTime)
	}
	return dst
}

// moveToNominalTimes replaces each time by that of its step, if the grid has an anchor. A row at 23:59:58 thus has the weekday of
// the day that it belongs to.
func moveToNominalTimes(times []int64, grid series.Grid, clock *zone.Converter) {
	if !grid.Anchored() {
		return
	}
	clock = clock.Again()
	for i, ms := range times {
		if ms != NoTime {
			times[i] = grid.NominalInstant(clock, ms)
		}
	}
}

// floatToUnixMillis is like unixMillis, for a floating-point time.
func floatToUnixMillis(t float64) int64 {
	switch size := math.Abs(t); {
	case !(size < 1e20):
		return NoTime
	case size < 1e11:
		return int64(math.Round(t * 1000))
	case size < 1e14:
		return int64(math.Floor(t))
	case size < 1e17:
		return int64(math.Floor(t / 1000))
	}
	return int64(math.Floor(t / 1_000_000))
}

// unixMillis converts a Unix time in seconds, milliseconds, microseconds or nanoseconds to milliseconds. It infers the
// unit from the magnitude, which works for the years 1973 to 5138.
func unixMillis(t int64) int64 {
	switch size := max(t, -t); {
	case size < 1e11:
		return t * 1000
	case size < 1e14:
		return t
	case size < 1e17:
		return t / 1000
	}
	return t / 1_000_000
}
