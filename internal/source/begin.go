package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/timetext"
)

// Begin resolves where a spec begins to read a topic, by from and offsets, to one offset per partition. place says where a path of the
// spec stands in its file.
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
					Place: place("stream.offsets"), What: fmt.Sprintf("offset %d of partition %d lies outside what the topic holds, %d to %d", o, p, info.First[p], info.Next[p]),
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

// Selected describes the rows of a topic from a cut on.
func Selected(info Info, from tidemill.Cut) string {
	const listed = 16 // partitions
	at := fmt.Sprintf("offsets %v", []int64(from))
	if len(from) == 1 {
		at = fmt.Sprintf("offset %d", from[0])
	} else if len(from) > listed {
		at = fmt.Sprintf("offsets between %d and %d", slices.Min(from), slices.Max(from))
	}
	return fmt.Sprintf("it starts at %s, which selects %d of the %d rows in topic %s", at, info.Next.Rows()-from.Rows(), info.Next.Rows()-info.First.Rows(), info.Name)
}

// BeginNote returns a note on the cut that Begin has found for a time, or "" if the spec gives no time.
func BeginNote(info Info, s *tidemill.StreamSpec, from tidemill.Cut) string {
	if len(s.Offsets) > 0 || s.From == "" || s.From == "earliest" || s.From == "latest" {
		return ""
	}
	return "stream.from goes by the time at which rows were appended: " + Selected(info, from)
}
