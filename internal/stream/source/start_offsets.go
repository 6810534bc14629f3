package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// Begin returns the offset in each partition at which a job starts reading, according to stream.from and
// stream.offsets. For error messages, the function place returns the position of a key in the job file.
func Begin(ctx context.Context, topic Topic, info Info, s *tidemill.StreamSpec, place func(path string) tidemill.Place) (tidemill.Cut, error) {
	if len(s.Offsets) > 0 {
		if len(s.Offsets) != info.Partitions {
			return nil, &tidemill.InputError{
				Place: place("stream.offsets"), What: fmt.Sprintf("%d offsets for %d partitions", len(s.Offsets), info.Partitions),
				Remedy: "give one offset per partition",
			}
		}
		for p, o := range s.Offsets {
			if o < info.First[p] || o > info.Next[p] {
				return nil, &tidemill.InputError{
					Place: place("stream.offsets"), What: fmt.Sprintf("offset %d of partition %d is outside the topic's range, %d to %d", o, p, info.First[p], info.Next[p]),
				}
			}
		}
		return s.Offsets, nil
	}
	switch s.From {
	case "", "earliest":
		return info.First.Clone(), nil
	case "latest":
		return info.Next.Clone(), nil
	}
	at, err := timetext.Parse(s.From)
	if bad := (*tidemill.InputError)(nil); errors.As(err, &bad) {
		bad.Place, bad.Remedy = place("stream.from"), bad.Remedy+"; earliest and latest are accepted too"
	}
	if err != nil {
		return nil, err
	}
	out := make(tidemill.Cut, info.Partitions)
	for p := range out {
		if out[p], err = topic.OffsetAt(ctx, p, at); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// DescribeStartOffsets returns a phrase that names the given start offsets and counts the topic's rows at or after them.
func DescribeStartOffsets(info Info, from tidemill.Cut) string {
	const listed = 16 // maximum number of partitions whose offsets are listed
	at := fmt.Sprintf("offsets %v", []int64(from))
	if len(from) == 1 {
		at = fmt.Sprintf("offset %d", from[0])
	} else if len(from) > listed {
		at = fmt.Sprintf("offsets between %d and %d", slices.Min(from), slices.Max(from))
	}
	return fmt.Sprintf("it starts at %s, which selects %d of the %d rows in topic %s", at, info.Next.Rows()-from.Rows(), info.Next.Rows()-info.First.Rows(), info.Name)
}

// StartOffsetsNote returns a note for the user about the start offsets that Begin derived from a time in stream.from. It
// returns "" if the spec gives no time.
func StartOffsetsNote(info Info, s *tidemill.StreamSpec, from tidemill.Cut) string {
	if len(s.Offsets) > 0 || s.From == "" || s.From == "earliest" || s.From == "latest" {
		return ""
	}
	return "stream.from refers to the time at which rows were appended: " + DescribeStartOffsets(info, from)
}
