package pipe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// maxLetterBytes is the length to which a record is truncated in its dead letter, so that the dead letter fits into one append.
const maxLetterBytes = appendBytes / 2

// writeDeadLetters appends unreadable records to the pipe's dead-letter topic. bad holds records from partition p of the source; records
// that were skipped on purpose are ignored. The pipe calls writeDeadLetters before it advances its offset past the records. A record never
// gets a second dead letter.
func writeDeadLetters(ctx context.Context, stream source.Stream, rec *Record, p int, bad []tidemill.BadRecord) error {
	unreadable := slices.DeleteFunc(slices.Clone(bad), func(r tidemill.BadRecord) bool { return r.Cause != "" })
	if len(unreadable) == 0 {
		return nil
	}
	err := appendLetters(ctx, stream, rec, p, unreadable)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, tidemill.ErrConflict), errors.Is(err, tidemill.ErrExists): // another process has appended dead letters in the meantime
		err = fmt.Errorf("%v: %w", err, tidemill.ErrUnavailable)
	}
	return fmt.Errorf("write bad rows to topic %s: %w", deadletter.TopicName(rec.Name), err)
}

func appendLetters(ctx context.Context, stream source.Stream, rec *Record, p int, unreadable []tidemill.BadRecord) error {
	w, err := deadletter.Open(ctx, stream, deadletter.TopicName(rec.Name), arrow.NewSchema(nil, nil))
	if err != nil {
		return err
	}
	defer w.Close()
	var next int64 // the offset after the last record that has a dead letter
	key, err := w.LastKey(ctx, rec.appendKeyPrefix(p))
	if err == nil && key != "" {
		_, next, err = source.SplitAppendKey(key)
	}
	if err != nil {
		return err
	}
	letters := w.NewBatcher(rec.appendKeyPrefix(p), next)
	defer letters.DiscardBuffered()
	for _, r := range unreadable {
		if r.Offset < next {
			continue
		}
		letter := deadletter.Letter{
			Lineage: rec.Lineage, Topic: rec.Reads.Stream.Topic, Partition: p, Offset: r.Offset, Part: p, At: r.Offset,
			Cause: tidemill.BadDecode, Reason: r.Reason, Time: time.Now(), Attempts: 1, Raw: r.Raw[:min(len(r.Raw), maxLetterBytes)],
		}
		if err := letters.Add(ctx, letter, nil, r.Offset+1); err != nil {
			return err
		}
	}
	return letters.Send(ctx)
}
