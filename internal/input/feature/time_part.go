package feature

import (
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// writeTimePartIDs writes the id of one part of each time, such as its hour, in the time zone of clock. A missing time gets the
// null id. If times is empty, because the column holds no times, all ids are null.
func (c *categoryEncoder) writeTimePartIDs(dst []uint64, times []int64, part string, clock *zone.Converter) {
	const hour, day = 3600_000, 24 * 3600_000
	for i := range dst {
		if i >= len(times) || times[i] == NoTime {
			dst[i] = c.null
			continue
		}
		shown := clock.ToWallClock(times[i]*1000) / 1000
		days, ms := shown/day, shown%day
		if ms < 0 {
			days, ms = days-1, ms+day
		}
		n := ms / hour
		switch part {
		case tidemill.PartHalfHour:
			n = ms / (hour / 2)
		case tidemill.PartWeekday:
			n = ((days+4)%7 + 7) % 7 // 1 January 1970 was a Thursday, and weekdays count from Sunday
		case tidemill.PartWeek:
			n = int64(time.Unix(days*day/1000, 0).UTC().YearDay()-1) / 7
		case tidemill.PartMonth:
			n = int64(time.Unix(days*day/1000, 0).UTC().Month())
		}
		dst[i] = hashNumber(c.seed, uint64(n))
	}
}

// calendarIDs returns the ids of all weeks or all months, in the order of the year. It returns nil for any other part.
func (c *categoryEncoder) calendarIDs(part string) (ids []uint64) {
	switch part {
	case tidemill.PartWeek:
		for week := range uint64(366/7 + 1) {
			ids = append(ids, hashNumber(c.seed, week))
		}
	case tidemill.PartMonth:
		for month := time.January; month <= time.December; month++ {
			ids = append(ids, hashNumber(c.seed, uint64(month)))
		}
	}
	return ids
}
