package feature

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// NoTime is the event time of a row that has none.
const NoTime = engine.NoTime

// EventTimes returns the earliest and latest event time of rows, in Unix milliseconds. ok is false if the spec names no
// time column or no row has a time. TimeRule says how the column is read. Null and unparsable times are skipped.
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
	return p.timeRule.UnixMillis(dst, p.columns[p.time].field, arr)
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
