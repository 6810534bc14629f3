package rowset

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Counts holds the numbers of rows and labels that had no effect. Its keys are those of a pipe's status.
type Counts struct {
	LeftOut   map[string]int64 `json:"left_out,omitempty"`   // rows by reason, such as excluded, repeat, untimed or outage
	OddLabels map[string]int64 `json:"odd_labels,omitempty"` // labels by reason, such as lone or early
}

// LeaveOut counts n more rows that are left out for a reason.
func (c *Counts) LeaveOut(reason string, n int64) {
	if n == 0 {
		return
	}
	if c.LeftOut == nil {
		c.LeftOut = map[string]int64{}
	}
	c.LeftOut[reason] += n
}

// Describe returns a line for each count. All commands print these lines.
func (c *Counts) Describe() (lines []string) {
	for _, phrase := range wire.DescribeOmittedRows(c.LeftOut) {
		lines = append(lines, "left out: "+phrase)
	}
	for _, phrase := range wire.DescribeOddLabels(c.OddLabels) {
		lines = append(lines, "odd labels: "+phrase)
	}
	return lines
}

// A Report collects what the user must know about prepared rows.
type Report struct {
	Counts
	Notes []string
}

// AddNote adds a note, unless the report has it already.
func (r *Report) AddNote(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.Notes, text) {
		r.Notes = append(r.Notes, text)
	}
}

// Lines returns the counts and the notes as lines of text.
func (r *Report) Lines() []string { return append(r.Describe(), r.Notes...) }

// NoteWindowLimits adds a note for each limit that the windowed aggregates have reached. A job with the same rows reaches them too.
func (r *Report) NoteWindowLimits(c windowed.Counts) {
	if c.Forgotten > 0 {
		r.AddNote("%d windowed values are missing, because there were more keys than train.max_rows allows", c.Forgotten)
	}
	if c.Late > 0 {
		r.AddNote("%d rows arrived so late that part of their window had been discarded: raise time.max_out_of_order", c.Late)
	}
	if c.Beyond > 0 {
		r.AddNote("%d numbers are not finite or too large for a sum, and left out of it", c.Beyond)
	}
	if c.Long > 0 {
		r.AddNote("%d texts are too long for the column that keeps them, and count as null: raise its max_bytes, which is %d by default", c.Long, windowed.DefaultBytes)
	}
}

// checkWindowLimits refuses a table of the given number of rows if a limit of the job has spoiled its windows. Any stream has a few very
// late rows, so one in a hundred is accepted.
func checkWindowLimits(c windowed.Counts, rows int64) error {
	switch {
	case c.Forgotten > 0:
		return tidemill.Invalid("%d windowed values would be missing, because there are more keys than train.max_rows allows", "raise train.max_rows", c.Forgotten)
	case c.Long > 0:
		return tidemill.Invalid("%d texts are too long for the window that keeps them", fmt.Sprintf("raise its max_bytes, which is %d by default", windowed.DefaultBytes), c.Long)
	case 100*c.Late > rows:
		return tidemill.Invalid("%d rows arrive after part of their window has been discarded", "set time.max_out_of_order to their delay, or sort them", c.Late)
	}
	return nil
}
