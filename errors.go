package tidemill

import (
	"errors"
	"fmt"
	"strings"
)

// Kinds of error. The kind determines what the caller should do next; test for it with errors.Is. Package internal/net/rpc
// maps the kinds to gRPC codes.
var (
	// ErrInvalid: the input is wrong and will be wrong again. Fix it; do not retry.
	ErrInvalid = errors.New("invalid")
	// ErrNotFound: no such topic, job, model or version. Check the name, or wait for it.
	ErrNotFound = errors.New("not found")
	// ErrExists: an object with this name exists and cannot be overwritten. Read it, then decide.
	ErrExists = errors.New("already exists")
	// ErrFenced: the caller's epoch or generation is no longer current. Drop all state of
	// that ownership and read the assignment again.
	ErrFenced = errors.New("fenced")
	// ErrNotReady: the request is valid, but the receiver is starting, is rewinding or has no version yet. Retry with
	// back-off.
	ErrNotReady = errors.New("not ready")
	// ErrConflict: a compare-and-set lost its race. Read again, then decide again.
	ErrConflict = errors.New("conflict")
	// ErrCorrupt: stored bytes do not match their checksum or format. Never use them; fall
	// back to an older snapshot or version.
	ErrCorrupt = errors.New("corrupt")
	// ErrFull: a limit on disk, memory or a queue is reached. Free space or raise the limit. Existing data is intact.
	ErrFull = errors.New("full")
	// ErrUnavailable: the other side cannot be reached. Retry; the request may or may not
	// have been carried out.
	ErrUnavailable = errors.New("unavailable")
	// ErrDenied: the caller's certificate or key does not allow this. Use another one.
	ErrDenied = errors.New("denied")
)

// Place is the position of an error in an input. Zero fields are unknown.
type Place struct {
	File   string
	Line   int   // line number, starting at 1
	Column int   // column in characters, starting at 1
	Offset int64 // row offset within a partition, or byte offset in a binary file; -1 if unknown
}

func (p Place) String() string {
	var b strings.Builder
	b.WriteString(p.File)
	if p.Line > 0 {
		if b.Len() > 0 {
			b.WriteByte(':')
		} else {
			b.WriteString("line ")
		}
		fmt.Fprintf(&b, "%d", p.Line)
		if p.Column > 0 {
			fmt.Fprintf(&b, ":%d", p.Column)
		}
	}
	if p.Line == 0 && p.Offset > 0 {
		if b.Len() > 0 {
			b.WriteByte(' ')
		}
		fmt.Fprintf(&b, "at offset %d", p.Offset)
	}
	return b.String()
}

// InputError describes bad input, its position and the remedy. It wraps ErrInvalid.
type InputError struct {
	Place  Place
	What   string // description of the problem, in one clause
	Remedy string // advice on how to fix the problem; may be empty
}

func (e *InputError) Error() string {
	s := e.What
	if at := e.Place.String(); at != "" {
		s = at + ": " + s
	}
	if e.Remedy != "" {
		s += " (" + e.Remedy + ")"
	}
	return s
}

func (e *InputError) Unwrap() error { return ErrInvalid }

// Invalid returns an InputError without a place.
func Invalid(what, remedy string, args ...any) error {
	return &InputError{What: fmt.Sprintf(what, args...), Remedy: remedy}
}

// Nearest returns the candidate closest to name by edit distance, or "" if none is close enough to be a likely
// misspelling. To bound its running time, it tries only the first candidates if there are very many or very long ones.
func Nearest(name string, candidates []string) string {
	best, bestD := "", len(name)/2+1
	steps := 1 << 20 // work budget, in inner-loop steps of editDistance
	for _, c := range candidates {
		if max(len(name)-len(c), len(c)-len(name)) >= bestD {
			continue // The edit distance is at least the difference in length. Names are untrusted input and can be megabytes long.
		}
		if steps -= len(name) * len(c); steps < 0 {
			break
		}
		if d := editDistance(strings.ToLower(name), strings.ToLower(c)); d < bestD {
			best, bestD = c, d
		}
	}
	return best
}

func editDistance(a, b string) int {
	prev := make([]int, len(b)+1)
	cur := make([]int, len(b)+1)
	for j := range prev {
		prev[j] = j
	}
	for i := 1; i <= len(a); i++ {
		cur[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			cur[j] = min(prev[j]+1, cur[j-1]+1, prev[j-1]+cost)
		}
		prev, cur = cur, prev
	}
	return prev[len(b)]
}
