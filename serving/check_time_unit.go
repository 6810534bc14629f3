package serving

import (
	"math"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// timeUnit returns the unit in which a time column counts from the Unix epoch: s, ms, us, ns or days. It returns "" for
// other columns.
func (c *inputColumn) timeUnit() string {
	switch t := c.elem.(type) {
	case *arrow.TimestampType:
		return t.Unit.String()
	case *arrow.Date32Type:
		return "days"
	case *arrow.Date64Type:
		return "ms"
	}
	return ""
}

// unitsPerSecond returns the number of the column's units per second, which is less than 1 for days.
func (c *inputColumn) unitsPerSecond() float64 {
	switch c.timeUnit() {
	case "days":
		return 1.0 / (24 * 60 * 60)
	case "ms":
		return 1e3
	case "us":
		return 1e6
	case "ns":
		return 1e9
	}
	return 1
}

// isImplausibleTime reports whether x is implausible as a time in the column's unit. That is the case if it is outside the
// years 1800 to 2200, or if it would be a time between 1980 and 2100 in a coarser unit. It also rejects numbers that
// look like a date (20260303) or a spreadsheet's day number (46214).
func (c *inputColumn) isImplausibleTime(x int64) bool {
	const since1800, until2200, since1980, until2100 = -5.4e9, 7.3e9, 3.15e8, 4.1e9 // the starts of these years, in approximate Unix seconds
	per := c.unitsPerSecond()
	if c.timeUnit() == "" || x == 0 {
		return false
	}
	if s := float64(x) / per; s < since1800 || s > until2200 {
		return math.Abs(float64(x)) < math.MaxInt64 // the extreme int64 values are allowed, because they mean infinity
	}
	if c.isSpreadsheetDayNumber(x) {
		return true
	}
	for coarser := 1.0; coarser < per; coarser *= 1e3 {
		if s := float64(x) / coarser; s >= since1980 && s <= until2100 {
			return true
		}
	}
	if x >= 19000101 && x <= 21001231 {
		d := time.Date(int(x/1e4), time.Month(x/100%100), int(x%100), 0, 0, 0, 0, time.UTC)
		return int64(d.Year())*1e4+int64(d.Month())*100+int64(d.Day()) == x
	}
	return false
}

// isSpreadsheetDayNumber reports whether x is more likely a spreadsheet's day number, counted from 1900, than a time in the
// column's unit. Read in the column's unit, such a number would lie in the first tenth of a second of 1970 or, if the
// unit is days, be an event date after 2070.
func (c *inputColumn) isSpreadsheetDayNumber(x int64) bool {
	const year1927, year2000, year2119 = 10_000, 36_526, 80_000
	if c.timeUnit() == "days" {
		return c.role == roleNow && x >= year2000 && x <= year2119
	}
	return c.unitsPerSecond() >= 1e6 && x >= year1927 && x <= year2119
}

// timeInOtherUnit converts a number that is implausible in the column's unit as a topic does, which tells the unit from the magnitude.
// row names the value in an error.
func (c *inputColumn) timeInOtherUnit(row string, x int64) (int64, error) {
	if c.isSpreadsheetDayNumber(x) {
		return 0, tidemill.Invalid("%s: %d looks like a spreadsheet's number of a day", "format the cells as dates, or send text such as 2026-03-03", row, x)
	}
	if v, problem := file.ValueParser(c.elem, c.times)(strconv.AppendInt(nil, x, 10)); problem == "" {
		return v.Int, nil
	}
	return 0, tidemill.Invalid("%s: %d is no likely time in %s since 1970, the unit of the column", "convert it, or send text such as 2026-03-03T10:00:00Z", row, x, c.timeUnit())
}
