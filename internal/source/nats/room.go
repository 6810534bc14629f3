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
	"github.com/tidemill/tidemill/internal/diskspace"
	"github.com/tidemill/tidemill/internal/source"
)

// open returns a partition of a topic, or nil when it is gone.
func (s *Stream) open(ctx context.Context, topicName string, number int) (*partition, error) {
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

// Relieve drops rows that nobody needs, the oldest first, until bytes are free or there are no more, and
// returns how much that was. Which may go, diskspace.Claims says. alone says that nobody else uses the server
// and that it may have no room left: then rows go before it is written down that they do.
func (s *Stream) Relieve(ctx context.Context, bytes int64, alone bool) (int64, error) {
	parts, err := s.Use(ctx, 0)
	if err != nil {
		return 0, err
	}
	freed := int64(0)
	var failed error
	// What partitions hold is known about: where less went than was thought, others are asked.
	for freed < bytes {
		plan := diskspace.Choose(parts, bytes-freed)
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
			p, err := s.open(ctx, g.Topic, g.Partition)
			if p != nil {
				var n int64
				n, err = p.drop(ctx, dropping{bytes: g.Bytes, alone: alone})
				freed += n
			}
			if err != nil && !errors.Is(err, errHeld) && failed == nil { // the others may do
				failed = fmt.Errorf("drop old rows of topic %q: %w", g.Topic, err)
			}
		}
		parts = slices.DeleteFunc(parts, func(p diskspace.Part) bool { return done[key{p.Topic, p.Partition}] })
	}
	return freed, failed
}

// dropping says what of a partition may go.
type dropping struct {
	bytes  int64 // about as many; 0: all that may go
	before int64 // offset; 0: any
	unread bool  // also rows that no job has read
	alone  bool  // see Relieve
}

// drop drops the messages that lie wholly below every holder's cut, never the last one, and returns
// about how many bytes they had.
func (p *partition) drop(ctx context.Context, d dropping) (int64, error) {
	floor, err := p.spared(ctx, d.unread)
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
	keep, err := p.find(ctx, b, floor)
	if err != nil || keep <= b.firstSeq {
		return 0, err
	}
	st, err := p.state(ctx)
	if err != nil {
		return 0, err
	}
	each := int64(st.Bytes/max(1, st.Msgs)) + 1
	if d.bytes > 0 {
		if some := b.firstSeq + uint64(d.bytes/each) + 1; some < keep {
			m, err := p.good(ctx, some)
			if errors.Is(err, errNone) { // it has just gone, to somebody else who made room
				return each, nil
			}
			if err != nil || m.seq > keep {
				return 0, err
			}
			keep, floor = m.seq, m.First
		}
	}
	if err := p.purgeBelow(ctx, keep, floor, d); err != nil {
		return 0, err
	}
	return int64(keep-b.firstSeq) * each, nil
}

// errHeld means that a new holder or a running backup needs the rows that were to be dropped.
var errHeld = errors.New("held")

// purgeBelow drops the messages before sequence keep, which begins at offset floor. The floor is
// announced first, and holders are looked for again: see Retain.
func (p *partition) purgeBelow(ctx context.Context, keep uint64, floor int64, d dropping) error {
	if !d.alone {
		if held, err := p.heldByBackup(ctx); err != nil {
			return err
		} else if held {
			return errHeld
		}
	}
	keys, err := p.keysBelow(ctx, keep)
	if err != nil {
		return err
	}
	announce := func() error {
		if err := p.raiseFloor(ctx, floor); err != nil {
			return err
		}
		for _, m := range keys {
			if err := p.keepKey(ctx, m); err != nil {
				return err
			}
		}
		return nil
	}
	if !d.alone {
		if err := announce(); err != nil {
			return err
		}
		if now, err := p.spared(ctx, d.unread); err != nil || now < floor {
			return errors.Join(err, errHeld)
		}
	}
	if err := p.t.s.try(ctx, func(ctx context.Context) error { return p.st.Purge(ctx, jetstream.WithPurgeSequence(keep)) }); err != nil {
		return wrap(err, "purge %v", p)
	}
	p.t.s.cfg.Logger.Info("dropped rows that no job needs", "topic", p.t.name, "partition", p.p, "below", floor)
	if d.alone {
		return announce()
	}
	return nil
}

// spared returns the lowest offset that has to stay. unread says that rows which no job has read may go
// whatever the topic is to keep.
func (p *partition) spared(ctx context.Context, unread bool) (int64, error) {
	r, err := p.t.s.readers(ctx, p.t.name, p.t.identity)
	if err != nil {
		return 0, err
	}
	c := r.claims(p.p)
	c.Yields = c.Yields || unread
	return c.Floor(), nil
}

// done returns how far the holders that are gone had got; nil: there were none.
func (s *Stream) done(ctx context.Context, name, identity string) (tidemill.Cut, uint64, error) {
	data, rev, err := s.value(ctx, doneKey(name, identity))
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, wrap(err, "read how far topic %q was read", name)
	}
	var cut tidemill.Cut
	if err := json.Unmarshal(data, &cut); err != nil {
		return nil, rev, nil // as if nobody had read anything: more is kept
	}
	return cut, rev, nil
}

// leave notes how far a holder has got that is about to go.
func (t *topic) leave(ctx context.Context, key string) error {
	data, _, err := t.s.value(ctx, key)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil
	}
	if err != nil {
		return wrap(err, "read what topic %q is held for", t.name)
	}
	var cut tidemill.Cut
	if json.Unmarshal(data, &cut) != nil {
		return nil
	}
	kv, err := t.s.bucket(ctx)
	if err != nil {
		return err
	}
	for {
		old, rev, err := t.s.done(ctx, t.name, t.identity)
		if err != nil {
			return err
		}
		next := append(old.Clone(), make(tidemill.Cut, max(0, len(cut)-len(old)))...)
		for i, n := range cut {
			next[i] = max(next[i], n)
		}
		if slices.Equal(next, old) {
			return nil
		}
		b, err := json.Marshal(next)
		if err != nil {
			return fmt.Errorf("encode a cut: %w", err)
		}
		if rev == 0 {
			_, err = kv.Create(ctx, doneKey(t.name, t.identity), b)
		} else {
			_, err = kv.Update(ctx, doneKey(t.name, t.identity), b, rev)
		}
		if !errors.Is(err, jetstream.ErrKeyExists) && !errors.Is(err, jetstream.ErrKeyRevisionMismatch) && !isConflict(err) {
			return wrap(err, "note how far topic %q was read", t.name)
		}
	}
}

// kept is what the bucket says of a topic's source.Keep.
type kept struct {
	Seconds float64 `json:"seconds,omitempty"`
	Bytes   int64   `json:"bytes,omitempty"`
	Room    bool    `json:"room,omitempty"`
}

// SetKeep implements source.Keeper.
func (s *Stream) SetKeep(ctx context.Context, name string, k source.Keep) error {
	if k.Age < 0 || k.Bytes < 0 {
		return tidemill.Invalid("a negative amount to keep", "use 0 for no limit")
	}
	r, _, err := s.load(ctx, name)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return s.notFound(ctx, name)
	}
	if err != nil {
		return err
	}
	kv, err := s.bucket(ctx)
	if err != nil {
		return err
	}
	b, err := json.Marshal(kept{k.Age.Seconds(), k.Bytes, k.Room})
	if err != nil {
		return fmt.Errorf("encode what to keep: %w", err)
	}
	err = s.try(ctx, func(ctx context.Context) error { _, err := kv.Put(ctx, keepKey(name, r.Identity), b); return err })
	return wrap(err, "note what topic %q keeps", name)
}

// Keep implements source.Keeper.
func (s *Stream) Keep(ctx context.Context, name string) (source.Keep, error) {
	r, _, err := s.load(ctx, name)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return source.Keep{}, s.notFound(ctx, name)
	}
	if err != nil {
		return source.Keep{}, err
	}
	return s.keep(ctx, name, r.Identity)
}

func (s *Stream) keep(ctx context.Context, name, identity string) (source.Keep, error) {
	data, _, err := s.value(ctx, keepKey(name, identity))
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return source.Keep{}, nil
	}
	if err != nil {
		return source.Keep{}, wrap(err, "read what topic %q keeps", name)
	}
	return parseKeep(name, data)
}

func parseKeep(name string, data []byte) (source.Keep, error) {
	var k kept
	if err := json.Unmarshal(data, &k); err != nil {
		return source.Keep{}, fmt.Errorf("what topic %q keeps cannot be read: %w", name, tidemill.ErrCorrupt)
	}
	return source.Keep{Age: time.Duration(k.Seconds * float64(time.Second)), Bytes: k.Bytes, Room: k.Room}, nil
}

// Expire drops what topics are not to keep, but for rows that a live job has yet to train.
func (s *Stream) Expire(ctx context.Context, now time.Time) error {
	keeps, err := s.entries(ctx, "p.>")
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
			if data := keeps[keepKey(name, t.(*topic).identity)]; data != nil {
				err = t.(*topic).expire(ctx, data, now)
			}
		}
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

func (t *topic) expire(ctx context.Context, data []byte, now time.Time) error {
	k, err := parseKeep(t.name, data)
	if err != nil {
		return err
	}
	parts := t.partitions()
	for i, p := range parts {
		st, err := p.state(ctx)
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
			if _, err := p.drop(ctx, dropping{before: before, unread: true}); err != nil && !errors.Is(err, errHeld) {
				return err
			}
		}
		share := k.Bytes / int64(len(parts))
		if over := int64(st.Bytes) - share; k.Bytes > 0 && over > 0 {
			if _, err := p.drop(ctx, dropping{bytes: over, unread: true}); err != nil && !errors.Is(err, errHeld) {
				return err
			}
		}
	}
	return nil
}
