package rowset

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/zerofill"
)

// lateBlock is the number of consecutive out-of-order rows that causes a file to be sorted by time before it is read. Such a run suggests a
// misplaced part, such as an older file appended to a newer one.
const lateBlock = 20

// Lateness counts the rows of a file that are out of time order, to decide whether they are sorted before a job reads them.
//
// A row is late if it follows a row that is newer by more than time.max_out_of_order. A few late rows are normal in a stream, so they do
// not cause a sort. A log file with a few late rows thus gives the same results as a topic that it was copied to, and its rows keep their
// order when the file grows.
type Lateness struct {
	Job *tidemill.Spec
	// InTopic is true for the rows of a topic, which a job reads as they come. Only a run of late rows then causes a sort.
	InTopic bool

	rowsWithTime, lateRows int64 // numbers of rows with a time, and of the late ones among them
	newestTimeMillis       int64
	consecutiveLateRows    int // number of late rows since the last row in order
	maxConsecutiveLateRows int
}

// Add counts the next rows, given their times in Unix milliseconds. It ignores feature.NoTime.
func (l *Lateness) Add(times []int64) {
	slack := l.Job.Time.MaxOutOfOrder.Milliseconds()
	for _, t := range times {
		if t == feature.NoTime {
			continue
		}
		if l.rowsWithTime == 0 || t > l.newestTimeMillis {
			l.newestTimeMillis = t
		}
		l.rowsWithTime++
		if t >= l.newestTimeMillis-slack {
			l.consecutiveLateRows = 0
			continue
		}
		l.lateRows++
		l.consecutiveLateRows++
		l.maxConsecutiveLateRows = max(l.maxConsecutiveLateRows, l.consecutiveLateRows)
	}
}

// NeedsSort reports whether the rows must be sorted by time. They must if more than a tenth of them are late, or if lateBlock consecutive
// rows are late. If the job fills missing time steps with zeros (series.missing), one late row suffices, because its step would already
// have been filled.
func (l *Lateness) NeedsSort() bool {
	return (10*l.lateRows > l.rowsWithTime && !l.InTopic) || l.maxConsecutiveLateRows >= lateBlock || (l.lateRows > 0 && zerofill.Wanted(l.Job))
}

// Note returns a message that tells the user whether the rows of the named file were sorted. It returns "" if no row is late.
func (l *Lateness) Note(name string) string {
	switch {
	case l.NeedsSort():
		return fmt.Sprintf("%s is not in time order: its rows were sorted by %q", name, l.Job.Time.Column)
	case l.lateRows > 0:
		return fmt.Sprintf("%s has a few late rows by %q (%d of %d): they were not sorted, and count as late events of a stream do", name, l.Job.Time.Column, l.lateRows, l.rowsWithTime)
	}
	return ""
}
