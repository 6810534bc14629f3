package follow

import (
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/text/zone"
)

// CanFillTimes reports whether EncodeTime and FillTimes support a type of column.
func CanFillTimes(column arrow.DataType) bool {
	return slices.Contains([]arrow.Type{arrow.INT64, arrow.FLOAT64, arrow.STRING, arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64}, column.ID())
}

// EncodeTime converts t to the value that a column of the given type stores. It returns a string for a string column, and an int64 for any
// other column. For a float64 column, the int64 holds the bits of the float. A timestamp column that holds local times gets t in the job's
// time zone.
func EncodeTime(column arrow.DataType, times zone.Column, t time.Time) (int64, string) {
	switch elem := column.(type) {
	case *arrow.TimestampType:
		t = time.UnixMicro(times.Again().ToStoredTime(t.UnixMicro(), arrow.Microsecond, true))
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
		return localDay(times, t), ""
	case *arrow.Date64Type:
		return localDay(times, t) * 86_400_000, ""
	case *arrow.Float64Type:
		return int64(math.Float64bits(float64(t.UnixMilli()) / 1000)), ""
	case *arrow.StringType:
		return 0, t.UTC().Format(time.RFC3339)
	}
	return t.UnixMilli(), ""
}

// localDay returns the number of days from 1970 to the date that a column of dates has for t.
func localDay(times zone.Column, t time.Time) int64 {
	return int64(math.Floor(float64(times.Again().ToStoredTime(t.Unix(), arrow.Second, true)) / 86400))
}

// FillTimes replaces the nulls in a column of event times with now. It takes ownership of arr, and the caller
// releases the result.
func FillTimes(arr arrow.Array, times zone.Column, now time.Time) arrow.Array {
	if arr.NullN() == 0 {
		return arr
	}
	defer arr.Release()
	number, text := EncodeTime(arr.DataType(), times, now)
	b := array.NewBuilder(memory.DefaultAllocator, arr.DataType())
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
