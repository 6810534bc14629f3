package serving

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// This file fills in the current time as the event time of request rows that omit it.

// defaultEventTime returns the event time of a request that has none, given the present.
//
// With task.Catalogue, that is the time of the newest event plus the time since its arrival. The users of an old log thus keep their
// histories.
func (v *version) defaultEventTime(now time.Time) time.Time {
	if !task.Catalogue.In(v.model.Spec()) {
		return now
	}
	arrived, newest := v.freshness()
	if v.windows != nil {
		if t := v.windows.newestEventTime(now); t.After(newest) {
			newest = t
		}
		if t := v.windows.newestAppendTime(); !t.IsZero() {
			arrived = t
		}
	}
	if newest.IsZero() {
		return now
	}
	return newest.Add(max(0, now.Sub(arrived)))
}

// newestEventTime returns the latest time among the last rows, or zero if there are none. It ignores a few times that lie in the future.
func (f *windowState) newestEventTime(now time.Time) (newest time.Time) {
	const clockSkew = time.Hour
	f.mu.RLock()
	defer f.mu.RUnlock()
	for _, pages := range f.pages {
		if ms, ok := pages.NewestTime(now.Add(clockSkew).UnixMilli()); ok && time.UnixMilli(ms).After(newest) {
			newest = time.UnixMilli(ms)
		}
	}
	return newest
}

// optionalEventTimeColumn returns the name of the model's event time column if a request may omit it, and otherwise "".
func optionalEventTimeColumn(m *predict.Model) string {
	at := m.RequestTimeColumn()
	if at == nil {
		return ""
	}
	name := at.Name
	c, err := newInputColumn(name, at.Type)
	if err != nil {
		return ""
	}
	switch c.elem.ID() {
	case arrow.INT64, arrow.FLOAT64, arrow.STRING, arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64:
		return name
	}
	return ""
}

// encodeTime returns t in the column's representation, either as a number or as a string. A column without a time zone
// gets the job's local time.
func (c *inputColumn) encodeTime(t time.Time) (int64, string) {
	switch elem := c.elem.(type) {
	case *arrow.TimestampType:
		t = c.toColumnLocalTime(t)
		switch elem.Unit {
		case arrow.Second:
			return t.Unix(), ""
		case arrow.Millisecond:
			return t.UnixMilli(), ""
		case arrow.Microsecond:
			return t.UnixMicro(), ""
		}
		return t.UnixNano(), ""
	case *arrow.Date32Type:
		return int64(math.Floor(float64(t.Unix()) / 86400)), ""
	case *arrow.Date64Type:
		return t.Truncate(24 * time.Hour).UnixMilli(), ""
	case *arrow.Float64Type:
		return int64(math.Float64bits(float64(t.UnixMilli()) / 1000)), ""
	case *arrow.StringType:
		return 0, t.UTC().Format(time.RFC3339)
	}
	return t.UnixMilli(), ""
}

// addEventTime appends the current time as the event time to a request that lacks it. place is the result of matchInputsToColumns,
// and is updated.
func (v *version) addEventTime(inputs []Input, place []int, rows int, now time.Time) []Input {
	at := slices.IndexFunc(v.columns, func(c inputColumn) bool { return c.role == roleNow })
	if at < 0 || place[at] != 0 {
		return inputs
	}
	c := &v.columns[at]
	number, text := c.encodeTime(now)
	var one []byte
	if c.datatype == "BYTES" {
		one = append(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text...)
	} else {
		one = binary.LittleEndian.AppendUint64(nil, uint64(number))
	}
	place[at] = len(inputs) + 1
	return append(inputs, Input{Name: c.name, Datatype: c.datatype, Shape: []int64{int64(rows)}, Raw: slices.Repeat(one, rows)})
}

// fillEventTimes replaces the nulls in a column of event times with now. It takes ownership of arr, and the caller
// releases the result.
func (c *inputColumn) fillEventTimes(arr arrow.Array, now time.Time) arrow.Array {
	if arr.NullN() == 0 {
		return arr
	}
	defer arr.Release()
	number, text := c.encodeTime(now)
	b := array.NewBuilder(memory.DefaultAllocator, c.elem)
	defer b.Release()
	b.Reserve(arr.Len())
	for i := range arr.Len() {
		null := arr.IsNull(i)
		switch b := b.(type) {
		case *array.TimestampBuilder:
			b.Append(eventTimeOrNow(null, arrow.Timestamp(number), arr.(*array.Timestamp).Value, i))
		case *array.Date32Builder:
			b.Append(eventTimeOrNow(null, arrow.Date32(number), arr.(*array.Date32).Value, i))
		case *array.Date64Builder:
			b.Append(eventTimeOrNow(null, arrow.Date64(number), arr.(*array.Date64).Value, i))
		case *array.Int64Builder:
			b.Append(eventTimeOrNow(null, number, arr.(*array.Int64).Value, i))
		case *array.Float64Builder:
			b.Append(eventTimeOrNow(null, math.Float64frombits(uint64(number)), arr.(*array.Float64).Value, i))
		case *array.StringBuilder:
			b.Append(eventTimeOrNow(null, text, arr.(*array.String).Value, i))
		}
	}
	return b.NewArray()
}

func eventTimeOrNow[T any](null bool, now T, value func(int) T, i int) T {
	if null {
		return now
	}
	return value(i)
}
