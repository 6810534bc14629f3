package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

const (
	pullExpiry    = 30 * time.Second
	pullHeartbeat = 2 * time.Second
	idleHeartbeat = 10 * time.Second // heartbeat interval for a partition that received no rows for pullExpiry
	// A standalone server cannot fail without closing the connection, so idle readers need few heartbeats. In a
	// cluster, the server that hosts the consumer can fail while the connection stays up.
	standaloneExpiry    = 5 * time.Minute
	standaloneHeartbeat = time.Minute
	pullBatch           = 1024
	// All readers of a stream share a prefetch budget of totalPrefetchBytes. Each reader gets at least
	// minPrefetchBytes, and may exceed its share by one message.
	totalPrefetchBytes, minPrefetchBytes = 128 << 20, 64 << 10
	// idleConsumer is how long the server keeps a consumer after its reader has gone. A consumer whose reader is
	// waiting for rows does not count as idle.
	idleConsumer = 10 * time.Second
)

// pull creates a consumer that starts at r.nextSeq, and reads from it until an error occurs.
//
// It sends pull requests itself instead of using the client library's iterator. The iterator allocates for the largest
// number of messages that fit a byte limit, and requests more messages than the caller consumes.
func (r *reader) pull(ctx context.Context) error {
	s, nc := r.p.t.s, r.p.t.s.nc
	actx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
	defer cancel()
	cons, err := r.p.st.CreateConsumer(actx, jetstream.ConsumerConfig{
		DeliverPolicy:     jetstream.DeliverByStartSequencePolicy,
		OptStartSeq:       r.nextSeq,
		AckPolicy:         jetstream.AckNonePolicy,
		MemoryStorage:     true,
		Replicas:          1,
		InactiveThreshold: idleConsumer,
	})
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return r.p.t.deletedError()
	}
	if jetStreamErrorCode(err) == codeConsumerLimit {
		return fmt.Errorf("read %v: %w: the server allows no more consumers, and each reader of a partition needs one; raise max_consumers of the account or of stream %s: %w",
			r.p, tidemill.ErrFull, streamName(r.p.t.name, r.p.p), err)
	}
	if err != nil {
		return wrapError(err, "read %v", r.p)
	}
	name := cons.CachedInfo().Name
	// A recreated topic has streams with the same names. Check the identity now, to be sure that the consumer belongs
	// to this topic.
	if _, err := r.p.fetchStreamState(actx); err != nil {
		return err
	}
	in, err := r.openInbox()
	if err != nil {
		return wrapError(err, "read %v", r.p)
	}
	defer r.p.deleteConsumer(ctx, name)
	defer in.close()

	// A lost connection drops the request and perhaps the consumer. Watch for that instead of waiting for a missed
	// heartbeat.
	status := nc.StatusChanged(nats.DISCONNECTED, nats.RECONNECTING, nats.CLOSED)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-status:
		case <-ctx.Done():
		}
		in.close() // wakes the loop below
	}()
	defer func() {
		nc.RemoveStatusListener(status)
		<-watched
	}()

	next := fmt.Sprintf("%sCONSUMER.MSG.NEXT.%s.%s", jetstream.DefaultAPIPrefix, streamName(r.p.t.name, r.p.p), name)
	heartbeat, expiry := pullHeartbeat, pullExpiry
	for {
		if err := r.waitForBufferSpace(ctx); err != nil {
			return err
		}
		batch := r.pullBatchSize()
		request, err := json.Marshal(struct {
			Batch     int           `json:"batch"`
			MaxBytes  int           `json:"max_bytes"`
			Expires   time.Duration `json:"expires"`
			Heartbeat time.Duration `json:"idle_heartbeat"`
		}{batch, s.cfg.PrefetchBytes / 2, expiry, heartbeat})
		if err != nil {
			return fmt.Errorf("encode a pull request: %w", err)
		}
		answered, err := r.acquireReadSlot(ctx)
		if err != nil {
			return err
		}
		if err := in.request(next, request); err != nil {
			answered()
			return wrapError(err, "read %v", r.p)
		}
		got, err := r.receivePulledMessages(ctx, in, batch, heartbeat, answered)
		if err != nil {
			return err
		}
		switch {
		case got > 0:
			heartbeat, expiry = pullHeartbeat, pullExpiry
		case nc.ConnectedClusterName() == "":
			heartbeat, expiry = standaloneHeartbeat, standaloneExpiry
		default:
			heartbeat, expiry = idleHeartbeat, pullExpiry
		}
	}
}

// acquireReadSlot acquires a load slot if the next request is for rows that the log already holds. A request that waits for
// new rows needs no slot.
func (r *reader) acquireReadSlot(ctx context.Context) (done func(), err error) {
	if r.expect >= r.p.highestNext.Load() {
		return func() {}, nil
	}
	return r.p.t.s.loads.acquire(ctx)
}

// receivePulledMessages receives the messages of one pull request until the request ends, and returns their number. It calls answered
// when the first message arrives. Status messages do not count, because they may refer to the previous request.
func (r *reader) receivePulledMessages(ctx context.Context, in inbox, batch int, heartbeat time.Duration, answered func()) (got int, err error) {
	defer answered()
	for got < batch {
		m, err := in.next(2*heartbeat + time.Second)
		if err != nil {
			return got, wrapError(err, "read %v", r.p)
		}
		if len(m.Data) == 0 && m.Header != nil {
			switch code := m.Header.Get("Status"); code {
			case "100": // idle heartbeat
				if err := r.checkPurgedRows(ctx); err != nil {
					return got, err
				}
				continue
			case "404", "408":
				return got, nil // the request expired
			case "409":
				switch d := m.Header.Get("Description"); {
				case strings.Contains(d, "MaxBytes"):
					return got, nil // the next message exceeds the request's remaining byte limit
				case strings.Contains(d, "Batch Completed"):
					continue // late notice that the previous request was completed; ignore it
				}
				return got, fmt.Errorf("read %v: the server ended the consumer: %s", r.p, m.Header.Get("Description"))
			case "503":
				return got, fmt.Errorf("read %v: %w", r.p, nats.ErrNoResponders)
			default:
				return got, fmt.Errorf("read %v: status %s %s", r.p, code, m.Header.Get("Description"))
			}
		}
		answered()
		meta, err := m.Metadata()
		if err != nil {
			return got, wrapError(err, "read %v", r.p)
		}
		err = r.handleMessage(ctx, meta.Sequence.Stream, FirstAppendTime(m.Header, meta.Timestamp), m.Header.Get(source.WriteHeader), m.payload)
		m.payload.Release()
		if err != nil {
			return got, err
		}
		got++
	}
	return got, nil
}

// prefetchBytesPerReader returns the number of bytes that one reader may prefetch. The share shrinks when many readers are open.
func (s *Stream) prefetchBytesPerReader() int {
	return min(s.cfg.PrefetchBytes, max(minPrefetchBytes, totalPrefetchBytes/int(max(1, s.reading.Load()))))
}

// pullBatchSize returns the number of messages to request: enough to fill half of the reader's share or to reach its limit,
// if they resemble the previous ones. The request's byte limit is only a safeguard. It must allow for the largest possible
// message, and the server reads a message that exceeds it in vain, often with the whole file that holds it.
func (r *reader) pullBatchSize() int {
	if r.meanMessageBytes == 0 {
		return 1
	}
	toLimit := (r.limit.Load()-r.expect-1)/r.lastMessageRows + 1
	fit := int64(r.p.t.s.prefetchBytesPerReader() / 2 / r.meanMessageBytes)
	return int(max(1, min(toLimit, fit, pullBatch)))
}

// waitForBufferSpace waits until the unread rows take less than half of the reader's prefetch share, and the next row
// is below the reader's limit.
func (r *reader) waitForBufferSpace(ctx context.Context) error {
	for {
		budget := r.p.t.s.prefetchBytesPerReader() / 2
		r.mu.Lock()
		full := r.bytes+r.rest >= budget
		r.mu.Unlock()
		if !full && r.expect < r.limit.Load() {
			return nil
		}
		select {
		case <-r.consumed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// deleteConsumer deletes a consumer if the server is connected. Otherwise the server deletes the consumer after it has been idle.
func (p *partition) deleteConsumer(ctx context.Context, consumer string) {
	s := p.t.s
	if !s.nc.IsConnected() {
		return
	}
	// Use a fresh timeout: the reader usually stops because ctx has ended.
	actx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := s.js.DeleteConsumer(actx, streamName(p.t.name, p.p), consumer); err != nil {
		s.cfg.Logger.Debug("consumer left to expire", "partition", p.String(), "err", err)
	}
}
