// Package watermark tracks the newest event time of a stream in such a way that a single wrong timestamp cannot move it
// permanently.
package watermark

import "time"

// tolerance is how far a time may be ahead of the following ones, beyond the job's max_out_of_order, and still count as
// correct.
const tolerance = 10 * time.Minute

// An UnconfirmedNewestTime holds the state needed to retract an unconfirmed newest time. The zero value means that the newest time is
// confirmed.
type UnconfirmedNewestTime struct {
	// Left is the number of further timestamps that may still confirm the newest time. If none of them confirms it, the
	// newest time is reset to Fallback.
	Left     int   `json:"left,omitempty"`
	Fallback int64 `json:"fallback,omitempty"`
}

// Add takes the newest time so far and the next timestamp t, and returns the new newest time. All are in Unix
// milliseconds; a t that is not positive is ignored. A new maximum takes effect at once, but is retracted if the next
// two timestamps are both far earlier.
func (r *UnconfirmedNewestTime) Add(newest, t int64, outOfOrder time.Duration) int64 {
	switch {
	case t <= 0:
	case t > newest:
		*r, newest = UnconfirmedNewestTime{Left: 2, Fallback: newest}, t
	case t >= newest-(tolerance+outOfOrder).Milliseconds():
		*r = UnconfirmedNewestTime{}
	case r.Left == 1:
		*r, newest = UnconfirmedNewestTime{}, max(r.Fallback, t)
	case r.Left > 1:
		*r = UnconfirmedNewestTime{Left: r.Left - 1, Fallback: max(r.Fallback, t)}
	}
	return newest
}

// NewestPlausibleTime returns the newest of the given times by the rule of Add, or 0 if there is none.
func NewestPlausibleTime(times []int64, outOfOrder time.Duration) (newest int64) {
	var r UnconfirmedNewestTime
	for _, t := range times {
		newest = r.Add(newest, t, outOfOrder)
	}
	return newest
}
