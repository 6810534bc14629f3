package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// readHistory records which rows of a topic its retention holders have read. A holder has read the rows from its first cut up to its
// last one. The history changes only when a holder is added or removed.
type readHistory struct {
	// Starts has the first cut of each holder. An offset that is absent or 0 stands for the partition's oldest row.
	Starts map[string]tidemill.Cut `json:"starts,omitempty"`
	// Ended has, for each partition, the rows that former holders have read.
	Ended [][]diskspace.Span `json:"ended,omitempty"`
}

// spanOf returns the rows of partition p that a current holder has read, given its cut.
func (h *readHistory) spanOf(holder string, cut tidemill.Cut, p int) (s diskspace.Span) {
	if start := h.Starts[holder]; p < len(start) {
		s.From = start[p]
	}
	if p < len(cut) {
		s.To = cut[p]
	}
	return s
}

// end adds the rows that a holder has read to those of former holders.
func (h *readHistory) end(holder string, cut tidemill.Cut) {
	for p := range cut {
		if p == len(h.Ended) {
			h.Ended = append(h.Ended, nil)
		}
		h.Ended[p] = diskspace.MergeSpans(append(h.Ended[p], h.spanOf(holder, cut, p)))
	}
}

// loadReadHistory returns a topic's history, and the revision of its bucket entry, which is 0 if there is none.
func (s *Stream) loadReadHistory(ctx context.Context, name, identity string) (*readHistory, uint64, error) {
	h := &readHistory{Starts: map[string]tidemill.Cut{}}
	data, rev, err := s.bucketValue(ctx, formerRetentionHoldersKey(name, identity))
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return h, 0, nil
	}
	if err != nil {
		return nil, 0, wrapError(err, "read how far topic %q was read", name)
	}
	var reached tidemill.Cut
	if json.Unmarshal(data, &reached) == nil { // the first format has only the offsets that former holders reached
		h.end("", reached)
	} else if json.Unmarshal(data, h) != nil {
		return nil, 0, fmt.Errorf("the record of how far topic %q was read cannot be read: %w", name, tidemill.ErrCorrupt)
	}
	return h, rev, nil
}

// updateReadHistory applies change to the topic's history, by compare-and-set.
func (t *topic) updateReadHistory(ctx context.Context, change func(*readHistory)) error {
	kv, err := t.s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	for {
		h, rev, err := t.s.loadReadHistory(ctx, t.name, t.identity)
		if err != nil {
			return err
		}
		change(h)
		b, err := json.Marshal(h)
		if err != nil {
			return fmt.Errorf("encode how far topic %q was read: %w", t.name, err)
		}
		err = t.s.retryBriefly(ctx, func(ctx context.Context) (err error) {
			if rev == 0 {
				_, err = kv.Create(ctx, formerRetentionHoldersKey(t.name, t.identity), b)
			} else {
				_, err = kv.Update(ctx, formerRetentionHoldersKey(t.name, t.identity), b, rev)
			}
			return err
		})
		if !errors.Is(err, jetstream.ErrKeyExists) && !errors.Is(err, jetstream.ErrKeyRevisionMismatch) && !isConflict(err) {
			return wrapError(err, "record how far topic %q was read", t.name)
		}
	}
}

// storedHold returns the encoded cut of a holder, or nil if the topic has no such holder.
func (t *topic) storedHold(ctx context.Context, holder string) ([]byte, error) {
	data, _, err := t.s.bucketValue(ctx, retentionHolderKey(t.name, t.identity, holder))
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil, nil
	}
	return data, wrapError(err, "read a retention hold on topic %q", t.name)
}

// recordHolderStart records the first cut of a holder. It must precede the hold, or the rows before cut would count as read.
func (t *topic) recordHolderStart(ctx context.Context, holder string, cut tidemill.Cut) error {
	info, err := t.Info(ctx)
	if err != nil {
		return err
	}
	start := cut.Clone()
	for p := range min(len(start), len(info.First)) {
		if start[p] <= info.First[p] {
			start[p] = 0
		}
	}
	return t.updateReadHistory(ctx, func(h *readHistory) {
		h.Starts[holder] = start
		if start.Rows() == 0 {
			delete(h.Starts, holder)
		}
	})
}

// removeHolder records the rows that a holder has read, and removes the holder. Its start stays until the name is used again,
// because a process that has just read the hold would otherwise count all earlier rows as read.
func (t *topic) removeHolder(ctx context.Context, holder string) error {
	data, err := t.storedHold(ctx, holder)
	if err != nil || data == nil {
		return err
	}
	var cut tidemill.Cut
	_ = json.Unmarshal(data, &cut) // a damaged hold counts as no progress, which keeps more rows
	if err := t.updateReadHistory(ctx, func(h *readHistory) { h.end(holder, cut) }); err != nil {
		return err
	}
	kv, err := t.s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	err = t.s.retryBriefly(ctx, func(ctx context.Context) error { return kv.Delete(ctx, retentionHolderKey(t.name, t.identity, holder)) })
	if err != nil && !errors.Is(err, jetstream.ErrKeyNotFound) {
		return wrapError(err, "release holder %q of topic %q", holder, t.name)
	}
	return nil
}
