// Package watermark finds the newest event time of a stream, so that a single wrong timestamp does not move it for good.
package watermark

import "time"

// tolerance is how far a time may be ahead of the following ones, beyond the job's max_out_of_order, and still count as right.
const tolerance = 10 * time.Minute

// Trial is the state that is needed to take the newest time back. The zero value means that the newest time is confirmed.
type Trial struct {
	// Left is how many more times may confirm it. If none does, Fallback takes its place.
	Left     int   `json:"left,omitempty"`
	Fallback int64 `json:"fallback,omitempty"`
}

// Add returns the newest time after one more time, t. Both are in Unix milliseconds; a time that is not positive is ignored. A new
// maximum counts at once. It is taken back if the next two times are both far earlier.
func (r *Trial) Add(newest, t int64, outOfOrder time.Duration) int64 {
	switch {
	case t <= 0:
	case t > newest:
		*r, newest = Trial{Left: 2, Fallback: newest}, t
	case t >= newest-(tolerance+outOfOrder).Milliseconds():
		*r = Trial{}
	case r.Left == 1:
		*r, newest = Trial{}, max(r.Fallback, t)
	case r.Left > 1:
		*r = Trial{Left: r.Left - 1, Fallback: max(r.Fallback, t)}
	}
	return newest
}

// Newest returns the newest of some times by the rule of Add, or 0 if there is none.
func Newest(times []int64, outOfOrder time.Duration) (newest int64) {
	var r Trial
	for _, t := range times {
		newest = r.Add(newest, t, outOfOrder)
	}
	return newest
}
