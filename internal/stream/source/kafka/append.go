package kafka

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// acquireProducer returns the producer that holds the partition's transactional id, and creates it if necessary. Taking
// over the id ends any transaction that the previous holder left open, and fences that holder. The result fresh reports
// that the id was just taken over, so cached index state may be stale.
func (p *partition) acquireProducer(ctx context.Context) (prod *kgo.Client, fresh bool, err error) {
	p.mu.Lock()
	prod = p.prod
	p.mu.Unlock()
	if prod != nil {
		return prod, false, nil
	}
	s := p.t.s
	opts := []kgo.Opt{
		kgo.TransactionalID(fmt.Sprintf("tidemill.%s.%v.%d", p.t.name, p.t.id, p.p)),
		kgo.TransactionTimeout(s.cfg.TransactionTimeout),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0),
		kgo.ProduceRequestTimeout(s.cfg.AttemptTimeout),
	}
	if p.t.id == (topicID{}) {
		opts = append(opts, protocolsWithoutTopicIDs())
	}
	c, err := newClient(&s.cfg, s.secure, opts...)
	if err != nil {
		return nil, false, err
	}
	actx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
	defer cancel()
	if _, _, err := c.ProducerID(actx); err != nil {
		c.Close()
		return nil, false, wrapError(err, "append to %v", p)
	}
	if err := s.checkOpen(); err != nil {
		c.Close()
		return nil, false, err
	}
	p.mu.Lock()
	p.prod = c.Client
	p.mu.Unlock()
	return c.Client, true, nil
}

// closeProducer closes prod, or the partition's current producer if prod is nil.
func (p *partition) closeProducer(prod *kgo.Client) {
	p.mu.Lock()
	if prod == nil {
		prod = p.prod
	}
	if p.prod == prod {
		p.prod = nil
	}
	p.mu.Unlock()
	if prod != nil {
		prod.Close()
	}
}

// writeTransaction writes records in one transaction. After an error of class tidemill.ErrInvalid or ErrDenied, the transaction
// was not committed. After any other error, its outcome is unknown.
func (p *partition) writeTransaction(ctx context.Context, prod *kgo.Client, records ...*kgo.Record) error {
	// The client waits for replies to requests in flight even after its context ends, so close it to interrupt the
	// wait.
	stop := context.AfterFunc(ctx, prod.Close)
	defer stop()
	if err := prod.BeginTransaction(); err != nil {
		return err
	}
	if err := prod.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	if err := prod.EndTransaction(ctx, kgo.TryCommit); err != nil {
		if kind := errorKind(err); errors.Is(kind, tidemill.ErrInvalid) || errors.Is(kind, tidemill.ErrDenied) {
			// The brokers already have the records, so report the outcome as unknown.
			return fmt.Errorf("%w: %w", tidemill.ErrUnavailable, err)
		}
		return err
	}
	return nil
}

// runAsSoleWriter runs the callback f as the partition's only writer. It takes the append lock, acquires the producer and brings
// the index up to date. It retries f after transient errors, such as a lost reply or a takeover by another producer.
func (p *partition) runAsSoleWriter(ctx context.Context, f func(prod *kgo.Client) error) error {
	select {
	case <-p.turn:
		defer func() { p.turn <- struct{}{} }()
	case <-ctx.Done():
		return wrapError(ctx.Err(), "append to %v", p)
	}
	for wait := (retry.Backoff{First: 5 * time.Millisecond, Most: time.Second}); ; {
		err := p.t.checkExists(ctx)
		if err == nil {
			err = p.tryAsSoleWriter(ctx, f)
		}
		if err == nil || ctx.Err() == nil && !isTransient(err) && !isFenced(err) {
			return err
		}
		if !wait.Wait(ctx) {
			return fmt.Errorf("append to %v: the rows may or may not be stored: %w: %w (%w)", p, tidemill.ErrUnavailable, ctx.Err(), err)
		}
	}
}

func (p *partition) tryAsSoleWriter(ctx context.Context, f func(prod *kgo.Client) error) error {
	prod, fresh, err := p.acquireProducer(ctx)
	if err != nil {
		return err
	}
	if fresh {
		if err := p.index.read(ctx, func() {}); err != nil {
			p.closeProducer(prod)
			return err
		}
	}
	if err := f(prod); err != nil {
		// The producer's state is unknown. Close it, so that the next try starts from the stored index.
		if !errors.Is(err, errUntouched) {
			p.closeProducer(prod)
		}
		return err
	}
	return nil
}

// errUntouched marks errors that occurred before anything was sent to the brokers.
var errUntouched = errors.New("nothing was written")

// isFenced reports whether another producer has taken over the transactional id, or the brokers have ended the
// transaction.
func isFenced(err error) bool {
	for _, e := range []error{
		kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping, kerr.UnknownProducerID, kerr.InvalidTxnState,
		kerr.ConcurrentTransactions, kerr.TransactionCoordinatorFenced, kerr.TransactionAbortable, kerr.OperationNotAttempted,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// withLock calls f while holding the index's lock, without refreshing the index. The caller must be the partition's
// only writer (see the method partition.runAsSoleWriter), so the index is already current.
func (x *appendIndexCache) withLock(ctx context.Context, f func() error) error {
	select {
	case <-x.busy:
		defer func() { x.busy <- struct{}{} }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return f()
}

// Append implements source.Topic. An empty batch stores nothing, not even its key. Rows larger than MaxAppendBytes in
// total are refused with ErrInvalid.
//
// The rows and their index entry are written in one transaction, by the producer that holds the partition's
// transactional id. If two producers compete, one is fenced, so they never take the same offset. If a reply is lost,
// Append takes the id again, which completes or aborts the transaction. It then looks for its rows at the expected
// offset.
func (t *arrowTopic) Append(ctx context.Context, p int, rs arrow.RecordBatch, key string) (tidemill.Range, error) {
	return t.append(ctx, p, rs, key, "")
}

// AppendWrite implements source.WriteHeaderAppender. If w would make the message too large, the rows are stored without w.
func (t *arrowTopic) AppendWrite(ctx context.Context, p int, rs arrow.RecordBatch, key string, w source.Write) (tidemill.Range, error) {
	write, err := source.EncodeWriteHeader(w, rs.NumRows())
	if err != nil {
		return tidemill.Range{}, fmt.Errorf("append to topic %q: %w", t.name, err)
	}
	return t.append(ctx, p, rs, key, write)
}

// append stores rows together with write, which is an encoded source.Write or "".
func (t *arrowTopic) append(ctx context.Context, p int, rs arrow.RecordBatch, key, write string) (tidemill.Range, error) {
	part, err := t.partition(p)
	if err != nil {
		return tidemill.Range{}, err
	}
	a := &pendingAppend{p: part, mark: t.s.cfg.Rand(), write: write}
	if a.key, err = source.ParseAppendKey(key); err != nil {
		return tidemill.Range{}, err
	}
	if rs.NumRows() > 0 {
		if err := a.encode(ctx, rs); err != nil {
			return tidemill.Range{}, err
		}
	}
	var got tidemill.Range
	try := func(prod *kgo.Client) (err error) {
		got, err = a.tryStore(ctx, prod)
		return err
	}
	err = part.runAsSoleWriter(ctx, try)
	if write != "" && (errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge)) {
		t.s.cfg.Logger.Warn("the message is too large with its row numbers; storing it without them", "partition", part.String(), "err", err)
		a.write = ""
		err = part.runAsSoleWriter(ctx, try)
	}
	if err != nil {
		return tidemill.Range{}, wrapError(err, "append to %v", part)
	}
	return got, nil
}

// pendingAppend holds the state of one Append call across its retries.
type pendingAppend struct {
	p              *partition
	key            source.Key
	mark           uint64
	rows           int64
	write          string  // value of source.WriteHeader, or "" for none
	data           []byte  // the encoded frame, whose offset and checksum are rewritten for each try; nil if there are no rows
	unacknowledged []int64 // offsets at which unacknowledged tries may have stored the rows
}

func (a *pendingAppend) encode(ctx context.Context, rs arrow.RecordBatch) error {
	t := a.p.t
	fitter, print := t.currentSchemaConverter()
	fit, err := fitter.Fit(rs)
	if errors.Is(err, tidemill.ErrInvalid) {
		// Another process may have added the columns.
		if rerr := t.reloadMetadata(ctx); rerr != nil {
			return rerr
		}
		fitter, print = t.currentSchemaConverter()
		fit, err = fitter.Fit(rs)
	}
	if err != nil {
		return fmt.Errorf("append to %v: %w", a.p, err)
	}
	defer fit.Release()
	a.rows = fit.NumRows()
	header := frame.New(frame.Frame{Rows: a.rows, Fingerprint: print, Mark: a.mark, Key: a.key.StoredString()})
	a.data, err = rows.AppendIPCMessageWithLimit(header, MaxAppendBytes, fit, t.s.cfg.Mem)
	if err != nil {
		return fmt.Errorf("append to %v: %w", a.p, err)
	}
	return nil
}

// tryStore makes one attempt to store the rows of the append. The caller must be the partition's only writer, which the
// method partition.runAsSoleWriter ensures.
func (a *pendingAppend) tryStore(ctx context.Context, prod *kgo.Client) (tidemill.Range, error) {
	x := a.p.index
	var next int64
	var last lastKeyedAppend
	var keyed bool
	err := x.withLock(ctx, func() error {
		next = x.next
		last, keyed = x.keys[a.key.Prefix]
		return nil
	})
	if err != nil {
		return tidemill.Range{}, errors.Join(err, errUntouched)
	}
	if !keyed {
		last.Number = -1
	}
	if a.key.Number >= 0 && a.key.Number <= last.Number {
		r, err := a.p.offsetsOfEarlierAppend(ctx, last, a.key)
		if err != nil {
			err = errors.Join(err, errUntouched)
		}
		return r, err
	}
	if r, ok, err := a.findCommittedAttempt(ctx, next); ok || err != nil {
		return r, err
	}
	if err := a.key.CheckFollowsLastKey(a.p.t.name, a.p.p, last.Number); err != nil {
		return tidemill.Range{}, errors.Join(err, errUntouched)
	}
	r := tidemill.Range{First: next, Next: next + a.rows}
	if a.data == nil {
		return r, nil
	}
	// Each try gets its own copy, because the client of an earlier try may still use its bytes.
	data := slices.Clone(a.data)
	frame.SetOffsetAndChecksum(data, r.First)
	entry, err := x.recordForAppend(a.key.Prefix, a.key.Number, r)
	if err != nil {
		return r, err
	}
	record := &kgo.Record{Topic: a.p.t.name, Partition: int32(a.p.p), Value: data}
	if a.write != "" {
		record.Headers = []kgo.RecordHeader{{Key: source.WriteHeader, Value: []byte(a.write)}}
	}
	if err := a.p.writeTransaction(ctx, prod, record, entry); err != nil {
		if !slices.Contains(a.unacknowledged, r.First) {
			a.unacknowledged = append(a.unacknowledged, r.First)
		}
		return r, err
	}
	return r, x.withLock(context.WithoutCancel(ctx), func() error { return x.applyRecord(entry) })
}

// findCommittedAttempt checks whether an unacknowledged try of this append was committed. The transactional id has been taken
// again since, so no earlier try can still commit.
func (a *pendingAppend) findCommittedAttempt(ctx context.Context, next int64) (tidemill.Range, bool, error) {
	for _, at := range a.unacknowledged {
		if at >= next {
			continue // nothing was stored at that offset
		}
		from, err := a.p.findKafkaOffset(ctx, at)
		if err != nil {
			return tidemill.Range{}, false, err
		}
		_, end, err := a.p.t.s.c.awaitCommittedRange(ctx, a.p.t.name, a.p.p)
		if err != nil {
			return tidemill.Range{}, false, err
		}
		_, f, found, err := a.p.firstFrameIn(ctx, from, end)
		if err != nil {
			return tidemill.Range{}, false, err
		}
		if !found || f.Next() <= at {
			// The index has the rows, but their commit marker has not arrived yet.
			return tidemill.Range{}, false, fmt.Errorf("%v: offset %d is not available yet: %w", a.p, at, tidemill.ErrUnavailable)
		}
		if f.First == at && f.Mark == a.mark {
			return tidemill.Range{First: f.First, Next: f.Next()}, true, nil
		}
	}
	a.unacknowledged = slices.DeleteFunc(a.unacknowledged, func(at int64) bool { return at < next })
	return tidemill.Range{}, false, nil
}

// offsetsOfEarlierAppend returns the offsets at which an earlier append with this key stored its rows. The argument last describes the
// newest append with the same key prefix, and the key's number must not exceed its number. For an older key, offsetsOfEarlierAppend
// scans the log from the beginning.
func (p *partition) offsetsOfEarlierAppend(ctx context.Context, last lastKeyedAppend, key source.Key) (tidemill.Range, error) {
	if key.Number == last.Number {
		return last.Rows, nil
	}
	start, end, err := p.t.s.c.awaitCommittedRange(ctx, p.t.name, p.p)
	if err != nil {
		return tidemill.Range{}, err
	}
	var got tidemill.Range
	first, older, found := int64(-1), false, false
	err = p.scanCommittedFrames(ctx, start, end, 1<<20, func(_ *kgo.Record, f frame.Frame) bool {
		if first < 0 {
			first = f.First
		}
		if f.Key == "" {
			return true
		}
		pre, n, err := source.SplitAppendKey(f.Key)
		if err != nil || pre != key.Prefix {
			return true
		}
		if n == key.Number {
			got, found = tidemill.Range{First: f.First, Next: f.Next()}, true
		}
		older = older || n < key.Number
		return n < key.Number
	})
	switch {
	case err != nil || found:
		return got, err
	case first != 0 && !older:
		return got, fmt.Errorf("%v: key %q was appended before %q, and the older rows have been dropped: %w", p, key.StoredString(), source.FormatAppendKey(key.Prefix, last.Number), tidemill.ErrExists)
	}
	return got, key.OutOfOrderError(p.t.name, p.p, last.Number)
}

// updateMetadata replaces the topic's metadata record in the index with the result of f. It acts as the only writer of partition
// 0 while it does so. f may be called several times.
func (t *arrowTopic) updateMetadata(ctx context.Context, f func(old *topicMetadataRecord) (*topicMetadataRecord, error)) error {
	p, x := t.zero, t.zero.index
	return p.runAsSoleWriter(ctx, func(prod *kgo.Client) error {
		var old *topicMetadataRecord
		if err := x.withLock(ctx, func() error { old = x.topicRec; return nil }); err != nil {
			return errors.Join(err, errUntouched)
		}
		next, err := f(old)
		if err != nil {
			return errors.Join(err, errUntouched)
		}
		if next != old {
			v, err := json.Marshal(next)
			if err != nil {
				return fmt.Errorf("encode the record of topic %q: %w", t.name, err)
			}
			r := &kgo.Record{Topic: x.topic, Partition: 0, Key: []byte(keyTopic), Value: v}
			if err := p.writeTransaction(ctx, prod, r); err != nil {
				return wrapError(err, "write the record of topic %q", t.name)
			}
			if err := x.withLock(context.WithoutCancel(ctx), func() error { return x.applyRecord(r) }); err != nil {
				return err
			}
		}
		if !t.isOwnMetadataRecord(next) {
			return nil
		}
		return t.applyMetadata(next)
	})
}

// initMetadata writes the metadata record of a new topic to its index, unless there already is one. The result stale is true
// if the index belongs to an earlier topic of the same name.
func (t *arrowTopic) initMetadata(ctx context.Context, data, ix topicMetadata, schemas frame.SchemaHistory) (stale bool, err error) {
	err = t.updateMetadata(ctx, func(old *topicMetadataRecord) (*topicMetadataRecord, error) {
		switch {
		case old == nil && len(data.leaders) == len(ix.leaders):
			return &topicMetadataRecord{Topic: t.newIncarnationID(), Partitions: len(data.leaders), Schemas: schemas}, nil
		case old == nil:
			stale = true
			return &topicMetadataRecord{}, errStale
		case !t.isOwnMetadataRecord(old):
			stale = true
		}
		return old, nil
	})
	return stale, err
}

var errStale = fmt.Errorf("the index belongs to an earlier topic: %w", tidemill.ErrConflict)

// checkAndApplyMetadata updates the handle's partitions and schemas from the metadata record r. It returns tidemill.ErrNotFound
// if r belongs to another topic.
func (t *arrowTopic) checkAndApplyMetadata(r *topicMetadataRecord) error {
	if !t.isOwnMetadataRecord(r) {
		return topicDeletedError(t.name)
	}
	return t.applyMetadata(r)
}

// foldAboveBytes is the size of earlier schemas above which the record is about to outgrow a broker's default message. It is folded
// only then, because earlier releases cannot read it afterwards.
const foldAboveBytes = 512 << 10

// Evolve implements source.Topic.
func (t *arrowTopic) Evolve(ctx context.Context, schema *arrow.Schema) error {
	return t.updateMetadata(ctx, func(old *topicMetadataRecord) (*topicMetadataRecord, error) {
		if err := t.checkAndApplyMetadata(old); err != nil {
			return nil, err
		}
		current := t.schema()
		next, err := rows.EvolveSchema(current, schema)
		if err != nil {
			return nil, fmt.Errorf("topic %q: %w", t.name, err)
		}
		if next == current {
			return old, nil
		}
		r := *old
		r.Schemas, err = old.Schemas.With(next)
		if err == nil && (r.Schemas.IsFolded() || r.Schemas.EarlierBytes() > foldAboveBytes) {
			r.Schemas, err = r.Schemas.Folded()
		}
		if err != nil {
			return nil, err
		}
		return &r, nil
	})
}

// Grow implements source.Topic. It updates the topic's record last. Partitions added before a crash therefore stay
// unused, and the next call completes the operation.
func (t *arrowTopic) Grow(ctx context.Context, partitions int) error {
	return t.updateMetadata(ctx, func(old *topicMetadataRecord) (*topicMetadataRecord, error) {
		if err := t.checkAndApplyMetadata(old); err != nil {
			return nil, err
		}
		if err := source.CheckPartitionGrowth(t.name, old.Partitions, partitions); err != nil || partitions == old.Partitions {
			return old, err
		}
		for _, name := range []string{t.name + indexSuffix, t.name} {
			if err := t.s.c.growPartitions(ctx, name, partitions); err != nil {
				return nil, err
			}
		}
		r := *old
		r.Partitions, r.Former = partitions, append(slices.Clone(old.Former), old.Partitions)
		return &r, nil
	})
}
