package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

// # The stored account
//
// The key g.TOPIC.IDENTITY.PARTITION of the bucket holds {"bytes", "newest", "damaged"}. It outlasts the topic until the segments are
// deleted.

// A ledger accounts for the segments of one partition. Its record is stored before the first segment, and outlasts the topic until the
// last one is deleted. So a keeper deletes only what its own stream has recorded, even if a copy of that stream shares the store.
type ledger struct {
	k    *SegmentKeeper
	name partitionName

	appending sync.Mutex // held while a segment is appended, or while it is decided whether the newest one was
	saving    sync.Mutex // orders the writes of the record
	checking  sync.Mutex // held while a segment is checked for damage

	record      ledgerRecord // guarded by k.mu
	isUnsettled bool         // guarded by k.mu; whether record.Newest may lack its message
	swept       uint64       // guarded by k.sweeping; the partition's first sequence at the last complete sweep
	// suspectUntil is the time before which the newest segment stays even without a message. It is guarded by appending.
	suspectUntil time.Time
	// mayLackSegments is true if measure has found fewer bytes than the record had. It is guarded by k.sweeping.
	mayLackSegments bool
}

// ledgerRecord is the JSON form of a ledger in the bucket.
type ledgerRecord struct {
	Bytes   int64    `json:"bytes"`
	Newest  string   `json:"newest,omitempty"`  // ID of the segment that was stored last
	Damaged []string `json:"damaged,omitempty"` // IDs of the segments whose loss has been reported
}

const ledgerPrefix = "g."

func (n partitionName) ledgerKey() string {
	return fmt.Sprintf("%s%s.%s.%d", ledgerPrefix, escapeDots(n.Topic), n.Identity, n.Partition)
}

func (s *Stream) readLedgerRecords(ctx context.Context) (map[partitionName]ledgerRecord, error) {
	entries, err := s.bucketEntries(ctx, ledgerPrefix+"*.*.*")
	records := map[partitionName]ledgerRecord{}
	for key, value := range entries {
		tokens := strings.Split(key, ".")
		var r ledgerRecord
		_ = json.Unmarshal(value, &r) // checkAll measures the segments again
		if p, err := strconv.Atoi(tokens[3]); err == nil {
			records[partitionName{unescapeDots(tokens[1]), tokens[2], p}] = r
		}
	}
	return records, err
}

// segmentBytes returns the size of each partition's segments.
func (s *Stream) segmentBytes(ctx context.Context) (map[partitionName]int64, error) {
	sizes := map[partitionName]int64{}
	if k := s.keeper.Load(); k != nil {
		for _, l := range k.allLedgers() {
			r, _ := l.state()
			sizes[l.name] = r.Bytes
		}
		return sizes, nil
	}
	records, err := s.readLedgerRecords(ctx)
	for name, r := range records {
		sizes[name] = r.Bytes
	}
	return sizes, err
}

func (l *ledger) state() (r ledgerRecord, isUnsettled bool) {
	l.k.mu.Lock()
	defer l.k.mu.Unlock()
	return l.record, l.isUnsettled
}

// change changes the ledger in memory.
func (l *ledger) change(f func()) {
	l.k.mu.Lock()
	f()
	l.k.mu.Unlock()
	l.k.publishSize()
}

func (l *ledger) save(ctx context.Context) error {
	l.saving.Lock()
	defer l.saving.Unlock()
	r, _ := l.state()
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return l.writeBucket(ctx, func(ctx context.Context, kv jetstream.KeyValue) error {
		_, err := kv.Put(ctx, l.name.ledgerKey(), data)
		return err
	})
}

func (l *ledger) writeBucket(ctx context.Context, write func(context.Context, jetstream.KeyValue) error) error {
	kv, err := l.k.s.ensureBucket(ctx)
	if err == nil {
		err = l.k.s.retryBriefly(ctx, func(ctx context.Context) error { return write(ctx, kv) })
	}
	return wrapError(err, "record the segments of topic %q", l.name.Topic)
}

// references yields the messages with a sequence from first to last that refer to a segment.
func (p *partition) references(ctx context.Context, first, last uint64) iter.Seq2[storedMessage, error] {
	return func(yield func(storedMessage, error) bool) {
		for seq := first; seq <= last; {
			m, err := p.nextValidFrame(ctx, seq)
			if errors.Is(err, errNone) || m.seq > last {
				return
			}
			if (err != nil || m.Reference != nil) && (!yield(m, err) || err != nil) {
				return
			}
			seq = m.seq + 1
		}
	}
}

// messageOf returns the message that refers to a segment, or errNone.
func (p *partition) messageOf(ctx context.Context, id segment.ID) (storedMessage, error) {
	for m, err := range p.references(ctx, id.After+1, id.After+segment.Window) {
		switch {
		case err != nil || m.SegmentID() == id:
			return m, err
		case m.Reference.After > id.After: // the segments of a partition are appended one after the other
			return m, errNone
		}
	}
	return storedMessage{}, errNone
}

// sweep deletes the segments whose messages are gone. The caller holds k.sweeping.
func (l *ledger) sweep(ctx context.Context) error {
	p, err := l.k.s.openNamedPartition(ctx, l.name)
	if err != nil {
		return err
	}
	if l.appending.TryLock() {
		if p == nil {
			err = l.deleteAll(ctx)
		} else {
			err = l.settle(ctx, p)
		}
		l.appending.Unlock()
	}
	if p == nil || err != nil {
		return err
	}
	st, err := p.fetchStreamState(ctx)
	if err != nil || st.FirstSeq <= max(1, l.swept) {
		return err
	}
	deleted, err := l.deletePurged(ctx, p, st.FirstSeq)
	if deleted {
		err = errors.Join(err, l.save(ctx))
	}
	if err == nil {
		l.swept = st.FirstSeq
	}
	return err
}

// deletePurged deletes the segments whose messages were before the sequence first, and reports whether there were any.
func (l *ledger) deletePurged(ctx context.Context, p *partition, first uint64) (deleted bool, err error) {
	for s, err := range l.k.cfg.Store.List(ctx, l.name.folder()) {
		if err != nil || s.After+1 >= first {
			return deleted, err
		}
		// The state is read first: a segment that is settled then has its message already, if it ever gets one.
		if r, isUnsettled := l.state(); isUnsettled && r.Newest == s.String() {
			continue
		}
		if _, err := p.messageOf(ctx, s.ID); !errors.Is(err, errNone) {
			return deleted, err
		}
		if err := l.delete(ctx, s); err != nil {
			return deleted, err
		}
		deleted = true
	}
	return deleted, nil
}

func (l *ledger) delete(ctx context.Context, s StoredSegment) error {
	if err := l.k.cfg.Store.Delete(ctx, l.name.folder()+s.String()); err != nil {
		return err
	}
	l.change(func() {
		l.record.Bytes = max(0, l.record.Bytes-s.Bytes)
		l.record.Damaged = slices.DeleteFunc(slices.Clone(l.record.Damaged), func(id string) bool { return id == s.String() })
	})
	return nil
}

// deleteAll deletes the segments of a topic that no longer exists, and then the ledger. The caller holds l.appending.
func (l *ledger) deleteAll(ctx context.Context) error {
	switch st, err := l.k.s.openJetStream(ctx, streamName(l.name.Topic, l.name.Partition)); {
	case err != nil && !errors.Is(err, jetstream.ErrStreamNotFound):
		return wrapError(err, "look for topic %q", l.name.Topic)
	case err == nil && st.CachedInfo().Config.Metadata[metaIdentity] == l.name.Identity:
		return nil // the topic is still being deleted, or has only lost its record
	}
	for s, err := range l.k.cfg.Store.List(ctx, l.name.folder()) {
		if err == nil {
			err = l.delete(ctx, s)
		}
		if err != nil {
			return err
		}
	}
	err := l.writeBucket(ctx, func(ctx context.Context, kv jetstream.KeyValue) error { return kv.Purge(ctx, l.name.ledgerKey()) })
	if err == nil {
		l.change(func() { delete(l.k.ledgers, l.name) })
	}
	return err
}

// settle deletes the newest segment if its append was interrupted before the message. The caller holds l.appending.
func (l *ledger) settle(ctx context.Context, p *partition) error {
	r, isUnsettled := l.state()
	if !isUnsettled {
		return nil
	}
	name := l.name.folder() + r.Newest
	id, _ := segment.ParseName(name)
	_, err := p.messageOf(ctx, id)
	if errors.Is(err, errNone) && time.Now().Before(l.suspectUntil) {
		return nil
	}
	if errors.Is(err, errNone) {
		if err = l.k.cfg.Store.Delete(ctx, name); err == nil {
			l.change(func() { l.record.Newest = "" })
			_, err = l.measure(ctx)
		}
	}
	if err == nil {
		l.change(func() { l.isUnsettled, l.suspectUntil = false, time.Time{} })
	}
	return err
}

// measure lists the segments, and records their size. The caller holds l.appending and k.sweeping.
func (l *ledger) measure(ctx context.Context) (all []StoredSegment, err error) {
	bytes := int64(0)
	for s, err := range l.k.cfg.Store.List(ctx, l.name.folder()) {
		if err != nil {
			return nil, err
		}
		all, bytes = append(all, s), bytes+s.Bytes
	}
	if r, _ := l.state(); r.Bytes == bytes {
		return all, nil
	}
	l.change(func() { l.mayLackSegments, l.record.Bytes = l.mayLackSegments || bytes < l.record.Bytes, bytes })
	return all, l.save(ctx)
}
