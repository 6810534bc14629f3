package columnstats

import (
	"fmt"
	"time"
)

// outOfOrderRowCounter counts the rows that are far out of time order.
type outOfOrderRowCounter struct {
	rows, late int
	furthest   time.Duration
}

// Rows that are out of order are reported if there are at least minLateRows, and one in lateShare.
const (
	minLateRows = 20
	lateShare   = 20
)

// AddEventTimes adds the event times of consecutive rows of a partition, in Unix milliseconds. A row is late if it lies more
// than Tolerated before two consecutive earlier rows. One time in the future therefore makes no other row late.
func (c *PresenceCounts) AddEventTimes(times []int64) {
	c.order.rows += len(times)
	if c.Tolerated == 0 || len(times) < 3 {
		return
	}
	mark := min(times[0], times[1])
	for i := 2; i < len(times); i++ {
		if behind := mark - times[i]; behind > c.Tolerated.Milliseconds() {
			c.order.late++
			c.order.furthest = max(c.order.furthest, time.Duration(min(behind, 1<<43))*time.Millisecond)
		}
		mark = max(mark, min(times[i-1], times[i]))
	}
}

// disorderFindings reports rows that are far out of time order.
func (c *PresenceCounts) disorderFindings() (DataQualityFinding, bool) {
	o := &c.order
	return DataQualityFinding{Kind: Time, Column: c.time, What: fmt.Sprintf(
		"%d of the newest %d rows are out of time order, by up to %s, so windows count too few rows: produce the rows in the order of column %q",
		o.late, o.rows, formatLongDuration(o.furthest), c.time)}, o.late >= max(minLateRows, o.rows/lateShare)
}
