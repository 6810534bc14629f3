package tidemill

import (
	"strconv"
	"time"
)

// Delay is the time between a prediction and the arrival of its label. At most one field is set. The zero value means that each label
// is known before the next prediction.
type Delay struct {
	Time time.Duration `json:"time,omitempty"` // delay in event time
	Rows int64         `json:"rows,omitempty"` // delay in rows: this many later rows are predicted before the label arrives
	// Forever means that the model answers without learning further labels, as the last version of a finished job does.
	Forever bool `json:"forever,omitempty"`
}

// IsZero reports whether labels arrive without delay.
func (d Delay) IsZero() bool { return d == Delay{} }

// String returns the delay in the syntax of a job file: 0, 7d, 1h30m0s, 50 rows or forever.
func (d Delay) String() string {
	const day = 24 * time.Hour
	switch {
	case d.Forever:
		return "forever"
	case d.Rows != 0:
		return strconv.FormatInt(d.Rows, 10) + " rows"
	case d.Time == 0:
		return "0"
	case d.Time > 0 && d.Time%day == 0 && d.Time/day < 100_000:
		return strconv.FormatInt(int64(d.Time/day), 10) + "d"
	}
	return d.Time.String()
}
