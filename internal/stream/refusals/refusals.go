// Package refusals counts the rows that were sent to a topic and are not in it. Senders such as log shippers discard the
// response to an append, so these counts are the only trace of a loss.
//
// A stream keeps one list of counts for all its topics (Store). A Recorder adds to that list in the background.
package refusals

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/httpbody"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// Causes for which an append is refused.
const (
	Malformed   = "malformed"   // a row, a header or a parameter is invalid
	TooLarge    = "too_large"   // the body exceeds its limit
	Denied      = "denied"      // the sender lacks the right
	Conflict    = "conflict"    // the idempotency key belongs to other rows
	Full        = "full"        // the stream has no space
	Unavailable = "unavailable" // the node is busy, or the stream does not answer
)

// Causes for which a part of an accepted append is not in the topic.
const (
	DeadLetter = "dead_letter" // malformed rows are in the topic that DeadLetterTopic names
	LeftOut    = "left_out"    // a field cannot be a column
)

// DeadLetterTopic returns the name of the topic that holds the malformed rows of appends to the given topic.
func DeadLetterTopic(topic string) string { return topic + ".rejected" }

// A Count sums up the appends to one topic that had one cause.
type Count struct {
	Topic   string    `json:"topic"` // "" if the appends named no valid topic
	Cause   string    `json:"cause"`
	Appends int64     `json:"appends"`
	Rows    int64     `json:"rows"` // rows that were not stored; an append whose rows were not read adds none
	Last    time.Time `json:"last"`
	Reason  string    `json:"reason"` // message of the last append
}

// Reader is a stream whose counts can be read.
type Reader interface {
	// Refusals returns the stored counts of all topics.
	Refusals(ctx context.Context) ([]Count, error)
}

// Store is a stream that keeps counts.
type Store interface {
	Reader
	// AddRefusals adds to the stored counts, as Add does.
	AddRefusals(ctx context.Context, counts []Count) error
}

// Read returns the counts of a stream, or none if it is no Reader.
func Read(ctx context.Context, stream source.Stream) ([]Count, error) {
	if r, ok := stream.(Reader); ok {
		return r.Refusals(ctx)
	}
	return nil, nil
}

// Limits that keep the list of counts small.
const (
	maxCounts      = 256
	maxReasonBytes = 300
)

// New returns the count of one append.
func New(topic, cause, reason string, rows int64, now time.Time) Count {
	if len(reason) > maxReasonBytes {
		reason = reason[:maxReasonBytes] + "…"
	}
	return Count{Topic: topic, Cause: cause, Appends: 1, Rows: rows, Last: now.UTC(), Reason: strings.ToValidUTF8(reason, "")}
}

// OfError returns the count of an append that ended with err. The result ok is false if the append succeeded, or its
// sender cancelled it.
func OfError(topic string, err error, rows int64, now time.Time) (c Count, ok bool) {
	st := status.Convert(rpc.ToStatus(err))
	cause := Unavailable
	switch code := st.Code(); {
	case code == codes.OK, code == codes.Canceled:
		return c, false
	case errors.As(err, new(httpbody.TooLargeError)), code == codes.ResourceExhausted && !errors.Is(err, tidemill.ErrFull):
		cause = TooLarge
	case code == codes.ResourceExhausted:
		cause = Full
	case code == codes.InvalidArgument, code == codes.NotFound:
		cause = Malformed
	case code == codes.PermissionDenied, code == codes.Unauthenticated:
		cause = Denied
	case code == codes.AlreadyExists, code == codes.Aborted:
		cause = Conflict
	}
	return New(topic, cause, st.Message(), rows, now), true
}

// Add adds further counts to a list, which it may modify, and returns the list. A full list loses its oldest count.
// Counts of denied appends go first, because anyone can cause them, under any name.
func Add(list []Count, more ...Count) []Count {
	for _, c := range more {
		i := slices.IndexFunc(list, func(o Count) bool { return o.Topic == c.Topic && o.Cause == c.Cause })
		if i < 0 {
			list = append(list, c)
			continue
		}
		sum := &list[i]
		sum.Appends += c.Appends
		sum.Rows += c.Rows
		if !c.Last.Before(sum.Last) {
			sum.Last, sum.Reason = c.Last, c.Reason
		}
	}
	if len(list) <= maxCounts {
		return list
	}
	slices.SortStableFunc(list, func(a, b Count) int {
		switch {
		case (a.Cause == Denied) == (b.Cause == Denied):
			return b.Last.Compare(a.Last)
		case a.Cause == Denied:
			return 1
		}
		return -1
	})
	return list[:maxCounts]
}

// OfTopic returns the counts of one topic.
func OfTopic(list []Count, topic string) []Count {
	return slices.DeleteFunc(slices.Clone(list), func(c Count) bool { return c.Topic != topic })
}

// Describe returns the numbers and the cause as text.
func (c Count) Describe() string {
	switch {
	case c.Cause == DeadLetter:
		return fmt.Sprintf("malformed rows in topic %s: %d", DeadLetterTopic(c.Topic), c.Rows)
	case c.Cause == LeftOut:
		return fmt.Sprintf("appends with a field left out: %d", c.Appends)
	case c.Rows > 0:
		return fmt.Sprintf("refused appends (%s): %d, rows in them: at least %d", c.Cause, c.Appends, c.Rows)
	}
	return fmt.Sprintf("refused appends (%s): %d", c.Cause, c.Appends)
}

// Remedy returns advice for the operator.
func (c Count) Remedy() string {
	switch c.Cause {
	case Malformed:
		return "correct the sender; to store the other rows of a request, add dead-letter=true to its URL"
	case TooLarge:
		return "have the sender put fewer rows into a request"
	case Denied:
		return "give the sender a token or a certificate that may produce to the topic"
	case Conflict:
		return "have the sender use each idempotency key for one request only"
	case Full:
		return "free space in the stream, and check that the sender has repeated its requests"
	case DeadLetter:
		return "read them with: tidemill topic " + DeadLetterTopic(c.Topic) + " --tail 10"
	case LeftOut:
		return "if the field holds the events, add rows=FIELD to the sender's URL"
	}
	return "check that the sender has repeated its requests"
}
