package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # Segments
//
// The stream's node is the only keeper. For an append it records the segment's name, stores the file, and publishes the message. So a
// killed command leaves nothing behind, and after a crash only the recorded segment can lack its message.
//
// Rejected:
//   - Replaying the user's file. It may change or vanish.
//   - Bypassing the page cache, as large blobs (uncached/uncached.go) do. Writing then takes a quarter of the CPU time, but the job has to
//     read the rows from the disk. The whole way took no less CPU time, and a tenth longer.
//   - Direct access to the store for all readers. Commands and workers that have only the stream's address would lose their rows.

// SegmentStore is the object store as a SegmentKeeper uses it. It is safe for concurrent use.
type SegmentStore interface {
	// Add stores the file at path durably under a name. The file must not change afterwards.
	Add(ctx context.Context, name, path string) error
	// ReadAt fills data. The error is tidemill.ErrNotFound if there is no such segment, and tidemill.ErrCorrupt if it ends too early.
	ReadAt(ctx context.Context, name string, data []byte, at int64) error
	// List yields the segments whose names have a prefix, in the order of their names.
	List(ctx context.Context, prefix string) iter.Seq2[StoredSegment, error]
	// Delete removes a segment if it exists.
	Delete(ctx context.Context, name string) error
	// IsLocal reports whether the segments are on a disk of this machine.
	IsLocal() bool
}

// StoredSegment is an entry in the list of a SegmentStore.
type StoredSegment struct {
	segment.ID
	Bytes int64
}

// KeeperConfig configures a SegmentKeeper. Only Store is required.
type KeeperConfig struct {
	Store SegmentStore
	// Incoming is the folder in which commands put the files to append. With "", the keeper appends none. Only the process of the
	// embedded server may set it.
	Incoming string
	// Admit returns an error if the stream has no room for another segment of this size. It is required with Incoming.
	Admit func(bytes int64) error
	// Measured gets the size of all segments whenever it changes.
	Measured func(bytes int64)
	// Lost gets the offsets of rows whose segment is damaged, once for each segment.
	Lost func(topic string, partition int, offsets []tidemill.Range) error
}

// A SegmentKeeper owns the segments of a stream. It appends them, reads them for other processes, and deletes them after their messages.
type SegmentKeeper struct {
	s   *Stream
	cfg KeeperConfig

	admitting sync.Mutex // held from Admit until Measured has counted the segment
	sweeping  sync.Mutex

	mu      sync.Mutex
	ledgers map[partitionName]*ledger // guarded by mu
}

// NewSegmentKeeper makes s read and delete its segments in cfg.Store, which must be the cluster's. No append of a segment may be in
// progress.
func (s *Stream) NewSegmentKeeper(ctx context.Context, cfg KeeperConfig) (*SegmentKeeper, error) {
	records, err := s.readLedgerRecords(ctx)
	if err != nil {
		return nil, err
	}
	k := &SegmentKeeper{s: s, cfg: cfg, ledgers: map[partitionName]*ledger{}}
	for name, r := range records {
		l := k.ledgerOf(name)
		l.record, l.isUnsettled = r, r.Newest != "" && cfg.Incoming != ""
		if l.isUnsettled && !cfg.Store.IsLocal() {
			l.suspectUntil = time.Now().Add(copyEndsWithin)
		}
	}
	k.publishSize()
	s.keeper.Store(k)
	return k, nil
}

// ledgerOf returns the ledger of a partition, and creates it if necessary.
func (k *SegmentKeeper) ledgerOf(name partitionName) *ledger {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ledgers[name] == nil {
		k.ledgers[name] = &ledger{k: k, name: name}
	}
	return k.ledgers[name]
}

func (k *SegmentKeeper) allLedgers() []*ledger {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Values(k.ledgers))
}

// publishSize passes the size of all segments to KeeperConfig.Measured.
func (k *SegmentKeeper) publishSize() {
	k.mu.Lock()
	defer k.mu.Unlock()
	bytes := int64(0)
	for _, l := range k.ledgers {
		bytes += l.record.Bytes
	}
	if k.cfg.Measured != nil {
		k.cfg.Measured(bytes)
	}
}

const (
	sweepEvery = 10 * time.Second
	// copyEndsWithin is how long a node may run on a copy of the stream before it sees the original, which shares its bucket and may
	// have the message that the copy lacks.
	copyEndsWithin = 5 * time.Minute
	// incomingLasts is the age at which a file in the incoming folder is known to be left over from a command that was killed.
	incomingLasts = 2 * segmentRequestTimeout
)

// Listen subscribes to the requests of other processes. The returned function answers them, checks all segments once, and sweeps at
// intervals. It returns when ctx has ended and no request is being answered.
func (k *SegmentKeeper) Listen() (run func(ctx context.Context), err error) {
	if k.cfg.Incoming == "" && len(k.allLedgers()) == 0 {
		return func(context.Context) {}, nil
	}
	if k.cfg.Incoming != "" {
		_ = os.MkdirAll(k.cfg.Incoming, 0o700) // without the folder, commands append ordinary messages
	}
	sub, err := k.s.nc.QueueSubscribeSync(segmentSubjects+">", "keepers")
	if err != nil {
		return nil, wrapError(err, "listen for requests about segments")
	}
	return func(ctx context.Context) {
		var running sync.WaitGroup
		defer running.Wait()
		defer sub.Unsubscribe() //nolint:errcheck // the call fails only if the connection is closed
		running.Go(func() { k.maintain(ctx) })
		for ctx.Err() == nil && sub.IsValid() {
			// A reply must not be a way to publish rows or records.
			if m, err := sub.NextMsgWithContext(ctx); err == nil && strings.HasPrefix(m.Reply, nats.InboxPrefix) {
				running.Go(func() { k.answer(ctx, m) })
			}
		}
	}, nil
}

// maintain checks all segments once, and sweeps until ctx ends.
func (k *SegmentKeeper) maintain(ctx context.Context) {
	unchecked, logged := k.allLedgers(), ""
	for ok := true; ok; ok = retry.Sleep(ctx, sweepEvery) {
		k.removeLeftoverFiles()
		err := k.Sweep(ctx)
		for err == nil && len(unchecked) > 0 {
			if err = unchecked[0].checkAll(ctx); err == nil {
				unchecked = unchecked[1:]
			}
		}
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			k.s.cfg.Logger.Warn("will try again", "what", "check the topics' segments and remove old ones", "err", err)
		}
	}
}

func (k *SegmentKeeper) removeLeftoverFiles() {
	entries, _ := os.ReadDir(k.cfg.Incoming) // there may be no such folder
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > incomingLasts {
			_ = os.Remove(filepath.Join(k.cfg.Incoming, e.Name())) // the next sweep tries again
		}
	}
}

// Sweep deletes the segments to which no message refers any more.
func (k *SegmentKeeper) Sweep(ctx context.Context) (failed error) {
	k.sweeping.Lock()
	defer k.sweeping.Unlock()
	for _, l := range k.allLedgers() {
		failed = errors.Join(failed, l.sweep(ctx))
	}
	return failed
}

// answer replies to one request. If the reply is lost, the request times out.
func (k *SegmentKeeper) answer(ctx context.Context, m *nats.Msg) {
	var err error
	switch m.Subject {
	case readSegmentSubject:
		err = decodeAndHandle(m, func(r readSegmentRequest) error { return k.replyWithBytes(ctx, m, r) })
	case checkSegmentSubject:
		err = decodeAndHandle(m, func(r checkSegmentRequest) error { return replyWithJSON(m, nil, k.checkMessage(ctx, r)) })
	case appendSegmentSubject:
		err = decodeAndHandle(m, func(r appendSegmentRequest) error {
			stored, err := k.append(ctx, r)
			return replyWithJSON(m, stored, err)
		})
	case sweepSegmentsSubject:
		err = replyWithJSON(m, nil, k.Sweep(ctx))
	}
	if err == nil {
		return
	}
	k.s.cfg.Logger.Debug("a request about segments has failed", "subject", m.Subject, "err", err)
	kinds := replyErrors()
	kind := kinds[len(kinds)-1]
	if at := slices.IndexFunc(kinds, func(kind error) bool { return errors.Is(err, kind) }); at >= 0 {
		kind = kinds[at]
	}
	_ = m.RespondMsg(&nats.Msg{Header: nats.Header{errorHeader: {err.Error()}}, Data: []byte(kind.Error())})
}

func decodeAndHandle[T any](m *nats.Msg, handle func(T) error) error {
	var request T
	if err := json.Unmarshal(m.Data, &request); err != nil {
		return fmt.Errorf("%w: %w", tidemill.ErrInvalid, err)
	}
	return handle(request)
}

// replyWithJSON replies with a value, unless it gets an error, which it returns.
func replyWithJSON(m *nats.Msg, value any, err error) error {
	if err != nil {
		return err
	}
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return m.Respond(data)
}

func (k *SegmentKeeper) replyWithBytes(ctx context.Context, m *nats.Msg, r readSegmentRequest) error {
	if _, ok := segment.ParseName(r.Name); !ok || r.At < 0 || r.Bytes < 0 || r.Bytes > segment.MaxBatchBytes {
		return fmt.Errorf("%w: the request names no batch of a segment", tidemill.ErrInvalid)
	}
	data := rows.Reused.Allocate(int(r.Bytes))
	defer rows.Reused.Free(data)
	if err := k.cfg.Store.ReadAt(ctx, r.Name, data, r.At); err != nil {
		return err
	}
	return m.Respond(data)
}

// openNamedPartition returns a partition, or nil if its topic no longer exists.
func (s *Stream) openNamedPartition(ctx context.Context, name partitionName) (*partition, error) {
	if name.Partition < 0 {
		return nil, nil
	}
	p, err := s.openPartition(ctx, name.Topic, name.Partition)
	if err != nil || p == nil || p.t.identity != name.Identity {
		return nil, err
	}
	return p, nil
}
