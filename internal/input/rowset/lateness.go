package rowset

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/zerofill"
)

// lateBlock is the number of consecutive late rows that count as a misplaced part, such as an older file after a newer one.
const lateBlock = 20

// Lateness decides whether a job's rows are sorted by time before they are read.
//
// A row is late if it follows one that is newer by more than time.max_out_of_order. A few late rows are normal in a stream, and
// stay in place. A log then gives the same results as the topic that it was copied to, and keeps its order when it grows.
type Lateness struct {
	Job *tidemill.Spec

	rows, late int64 // numbers of rows with a time, and of the late ones among them
	newest     int64
	run        int // number of late rows since the last row in order
	longestRun int
}

// Add counts the next rows, given their times in Unix milliseconds. It ignores feature.NoTime.
func (l *Lateness) Add(times []int64) {
	slack := l.Job.Time.MaxOutOfOrder.Milliseconds()
	for _, t := range times {
		if t == feature.NoTime {
			continue
		}
		if l.rows == 0 || t > l.newest {
			l.newest = t
		}
		l.rows++
		if t >= l.newest-slack {
			l.run = 0
			continue
		}
		l.late++
		l.run++
		l.longestRun = max(l.longestRun, l.run)
	}
}

// NeedsSort reports whether more than a tenth of the rows are late, or a block of them. With series.missing one late row suffices,
// because its step would get a row of 0 too.
func (l *Lateness) NeedsSort() bool {
	return 10*l.late > l.rows || l.longestRun >= lateBlock || (l.late > 0 && zerofill.Wanted(l.Job))
}

// Note tells the user how the named rows are ordered. It returns "" if none is late.
func (l *Lateness) Note(name string) string {
	switch {
	case l.NeedsSort():
		return fmt.Sprintf("%s is not in time order: its rows were sorted by %q", name, l.Job.Time.Column)
	case l.late > 0:
		return fmt.Sprintf("%s has a few late rows by %q (%d of %d): they were not sorted, and count as late events of a stream do", name, l.Job.Time.Column, l.late, l.rows)
	}
	return ""
}
