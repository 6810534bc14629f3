package source

import (
	"context"
	"errors"
	"fmt"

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
