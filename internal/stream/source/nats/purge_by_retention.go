package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// openPartition returns a partition of a topic, or nil if it no longer exists.
func (s *Stream) openPartition(ctx context.Context, topicName string, number int) (*partition, error) {
	t, err := s.Open(ctx, topicName)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	parts := t.(*topic).partitions()
	if number >= len(parts) {
		return nil, nil
	}
	return parts[number], nil
}

// DropRowsToFreeSpace drops the oldest rows that no job needs, until the given number of bytes is free or no such rows are left. It
// returns the bytes freed. diskspace.Claims defines which rows may be dropped.
//
// The argument exclusive means that no other process uses the server, which may be completely full. Rows are then
// purged before the purge is recorded in the bucket.
func (s *Stream) DropRowsToFreeSpace(ctx context.Context, bytes int64, exclusive bool) (int64, error) {
	parts, err := s.Use(ctx, 0)
	if err != nil {
		return 0, err
	}
	freed := int64(0)
	var failed error
	// The sizes in parts are estimates. If a plan frees less than expected, continue with other partitions.
	for freed < bytes {
		plan := diskspace.ChooseRowsToDelete(parts, bytes-freed)
		if len(plan) == 0 {
			break
		}
		type key struct {
			topic     string
			partition int
		}
		done := map[key]bool{}
		for _, g := range plan {
			done[key{g.Topic, g.Partition}] = true
			p, err := s.openPartition(ctx, g.Topic, g.Partition)
			if p != nil {
				var n int64
				n, err = p.purgeUnneededRows(ctx, dropRowsOptions{bytes: g.Bytes, exclusive: exclusive})
				freed += n
			}
			if err != nil && !errors.Is(err, errHeld) && failed == nil { // continue, because other partitions may free enough
				failed = fmt.Errorf("drop old rows of topic %q: %w", g.Topic, err)
			}
		}
		parts = slices.DeleteFunc(parts, func(p diskspace.Part) bool { return done[key{p.Topic, p.Partition}] })
	}
	return freed, failed
}

// dropRowsOptions specifies which rows of a partition may be dropped.
type dropRowsOptions struct {
	bytes     int64 // approximate number of bytes to drop; 0 means all that may be dropped
	before    int64 // drop only rows below this offset; 0 means no limit
	unread    bool  // also drop rows that no job has read
	exclusive bool  // no other process uses the server; see DropRowsToFreeSpace
}

// purgeUnneededRows purges messages that lie entirely below the offset from which each retention holder needs rows, but never the
// last message. It returns their approximate size in bytes.
func (p *partition) purgeUnneededRows(ctx context.Context, d dropRowsOptions) (int64, error) {
	floor, err := p.retentionFloor(ctx, d.unread)
	if err != nil || floor == 0 {
		return 0, err
	}
	b, err := p.bounds(ctx)
	if err != nil || b.empty() {
		return 0, err
	}
	floor = min(floor, b.next-1)
	if d.before > 0 {
		floor = min(floor, d.before)
	}
	if floor <= b.firstOffset {
		return 0, nil
	}
	bytes, inSegments, err := p.storedBytes(ctx)
	if err != nil {
		return 0, err
	}
	// Messages differ in size far more than rows do, so sizes are estimated by rows.
	perRow := float64(bytes) / float64(b.next-b.firstOffset)
	if enough := b.firstOffset + int64(float64(d.bytes)/perRow); d.bytes > 0 && enough < floor {
		m, err := p.messageAt(ctx, b, enough)
		if err != nil {
			return 0, ignoreErrNone(err)
		}
		floor = min(floor, max(m.Next(), enough+1))
	}
	keep, err := p.messageAt(ctx, b, floor)
	if err != nil || keep.seq <= b.firstSeq {
		return 0, ignoreErrNone(err)
	}
	if err := p.purgeBelow(ctx, keep.seq, min(floor, keep.First), d); err != nil {
		return 0, err
	}
	if inSegments > 0 {
		p.t.s.sweepSegments(ctx)
	}
	return int64(float64(keep.First-b.firstOffset)*perRow) + 1, nil
}

// messageAt returns the message that holds an offset, or the next one if that is lost.
func (p *partition) messageAt(ctx context.Context, b partitionBounds, offset int64) (storedMessage, error) {
	seq, found, err := p.seqForOffset(ctx, b, offset)
	switch {
	case err != nil:
		return storedMessage{}, err
	case found != nil:
		return *found, nil
	}
	return p.nextValidFrame(ctx, seq)
}

// ignoreErrNone returns err unless it says that a message is gone, which another process has then just purged.
func ignoreErrNone(err error) error {
	if errors.Is(err, errNone) {
		return nil
	}
	return err
}

// storedBytes returns the size of the partition, and the part of it that is in segments.
func (p *partition) storedBytes(ctx context.Context) (all, inSegments int64, err error) {
	st, err := p.fetchStreamState(ctx)
	if err != nil {
		return 0, 0, err
	}
	sizes, err := p.t.s.segmentBytes(ctx)
	return int64(st.Bytes) + sizes[p.name()], sizes[p.name()], err
}

// errHeld means that a new holder or a running backup needs the rows selected for dropping.
var errHeld = errors.New("held")

// purgeBelow drops the messages before the sequence number in the argument keep. floor is the offset of that message's
// first row. purgeBelow first records floor as the partition's lowest offset, and then checks again that no retention
// holder needs the rows; see Retain.
func (p *partition) purgeBelow(ctx context.Context, keep uint64, floor int64, d dropRowsOptions) error {
	if !d.exclusive {
		if held, err := p.heldByBackup(ctx); err != nil {
			return err
		} else if held {
			return errHeld
		}
	}
	keys, err := p.messagesWithLastAppendKeys(ctx, keep)
	if err != nil {
		return err
	}
	requests, err := p.requestKeysBefore(ctx, keep)
	if err != nil {
		return err
	}
	announce := func() error {
		if err := p.raiseRetentionFloor(ctx, floor); err != nil {
			return err
		}
		for _, m := range keys {
			if err := p.saveKeyBeforePurge(ctx, m); err != nil {
				return err
			}
		}
		return nil
	}
	if !d.exclusive {
		if err := announce(); err != nil {
			return err
		}
		if err := p.saveRequestKeys(ctx, requests); err == nil {
			requests = nil
		} else if !errors.Is(err, tidemill.ErrFull) { // without space, the keys are saved after the purge has freed some
			return err
		}
		if now, err := p.retentionFloor(ctx, d.unread); err != nil || now < floor {
			return errors.Join(err, errHeld)
		}
	}
	if err := p.t.s.retryBriefly(ctx, func(ctx context.Context) error { return p.st.Purge(ctx, jetstream.WithPurgeSequence(keep)) }); err != nil {
		return wrapError(err, "purge %v", p)
	}
	p.t.s.cfg.Logger.Info("dropped rows that no job needs", "topic", p.t.name, "partition", p.p, "below", floor)
	if d.exclusive {
		if err := announce(); err != nil {
			return err
		}
	}
	if err := p.saveRequestKeys(ctx, requests); !errors.Is(err, tidemill.ErrFull) {
		return err
	}
	p.t.s.cfg.Logger.Warn("there is no space for the keys of the dropped requests; a retry of one may be stored again", "topic", p.t.name, "partition", p.p)
	return nil
}

// retentionFloor returns the lowest offset that must be kept. If unread is true, rows that no job has read may be
// dropped regardless of the topic's retention policy.
func (p *partition) retentionFloor(ctx context.Context, unread bool) (int64, error) {
	r, err := p.t.s.readRetentionHolders(ctx, p.t.name, p.t.identity)
	if err != nil {
		return 0, err
	}
	c := r.retentionClaims(p.p)
	c.Yields = c.Yields || unread
	return c.Floor(), nil
}

// storedRetentionPolicy is the JSON form of a topic's source.Keep in the bucket.
type storedRetentionPolicy struct {
	Seconds float64 `json:"seconds,omitempty"`
	Bytes   int64   `json:"bytes,omitempty"`
	Room    bool    `json:"room,omitempty"`
}

// SetKeep implements source.StreamWithRetention.
func (s *Stream) SetKeep(ctx context.Context, name string, k source.Keep) error {
	if k.Age < 0 || k.Bytes < 0 {
		return tidemill.Invalid("the retention limit is negative", "use 0 for no limit")
	}
	r, _, err := s.loadTopicRecord(ctx, name)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return s.topicNotFoundError(ctx, name)
	}
	if err != nil {
		return err
	}
	kv, err := s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	b, err := json.Marshal(storedRetentionPolicy{k.Age.Seconds(), k.Bytes, k.Room})
	if err != nil {
		return fmt.Errorf("encode the retention policy: %w", err)
	}
	err = s.retryBriefly(ctx, func(ctx context.Context) error {
		_, err := kv.Put(ctx, retentionPolicyKey(name, r.Identity), b)
		return err
	})
	return wrapError(err, "store the retention policy of topic %q", name)
}

// Keep implements source.StreamWithRetention.
func (s *Stream) Keep(ctx context.Context, name string) (source.Keep, error) {
	r, _, err := s.loadTopicRecord(ctx, name)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return source.Keep{}, s.topicNotFoundError(ctx, name)
	}
	if err != nil {
		return source.Keep{}, err
	}
	return s.readRetentionPolicy(ctx, name, r.Identity)
}

func (s *Stream) readRetentionPolicy(ctx context.Context, name, identity string) (source.Keep, error) {
	data, _, err := s.bucketValue(ctx, retentionPolicyKey(name, identity))
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return source.Keep{}, nil
	}
	if err != nil {
		return source.Keep{}, wrapError(err, "read the retention policy of topic %q", name)
	}
	return parseRetentionPolicy(name, data)
}

func parseRetentionPolicy(name string, data []byte) (source.Keep, error) {
	var k storedRetentionPolicy
	if err := json.Unmarshal(data, &k); err != nil {
		return source.Keep{}, fmt.Errorf("the retention policy of topic %q cannot be read: %w", name, tidemill.ErrCorrupt)
	}
	return source.Keep{Age: time.Duration(k.Seconds * float64(time.Second)), Bytes: k.Bytes, Room: k.Room}, nil
}

// DropExpiredRows drops the rows that exceed their topic's retention policy, except rows that a live job has yet to train on.
func (s *Stream) DropExpiredRows(ctx context.Context, now time.Time) error {
	keeps, err := s.bucketEntries(ctx, "p.>")
	if err != nil || len(keeps) == 0 {
		return err
	}
	names, err := s.Topics(ctx)
	if err != nil {
		return err
	}
	var failed error
	for _, name := range names {
		t, err := s.Open(ctx, name)
		if err == nil {
			if data := keeps[retentionPolicyKey(name, t.(*topic).identity)]; data != nil {
				err = t.(*topic).dropExpiredRows(ctx, data, now)
			}
		}
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

func (t *topic) dropExpiredRows(ctx context.Context, data []byte, now time.Time) error {
	k, err := parseRetentionPolicy(t.name, data)
	if err != nil {
		return err
	}
	parts := t.partitions()
	for i, p := range parts {
		st, err := p.fetchStreamState(ctx)
		if err != nil {
			return err
		}
		if st.Msgs <= 1 {
			continue
		}
		if k.Age > 0 && now.Sub(st.FirstTime) > k.Age {
			before, err := t.OffsetAt(ctx, i, now.Add(-k.Age))
			if err != nil {
				return err
			}
			if _, err := p.purgeUnneededRows(ctx, dropRowsOptions{before: before, unread: true}); err != nil && !errors.Is(err, errHeld) {
				return err
			}
		}
		if k.Bytes == 0 {
			continue
		}
		bytes, _, err := p.storedBytes(ctx)
		if err != nil {
			return err
		}
		if over := bytes - k.Bytes/int64(len(parts)); over > 0 {
			if _, err := p.purgeUnneededRows(ctx, dropRowsOptions{bytes: over, unread: true}); err != nil && !errors.Is(err, errHeld) {
				return err
			}
		}
	}
	return nil
}
