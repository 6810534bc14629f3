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
	"github.com/tidemill/tidemill/internal/source"
)

const (
	pullExpiry    = 30 * time.Second
	pullHeartbeat = 2 * time.Second
	idleHeartbeat = 10 * time.Second // of a partition to which nothing was added for pullExpiry
	// A server of its own takes the connection with it when it goes: nothing has to be heard of it. In a cluster of servers the one that
	// has the consumer may go alone.
	aloneExpiry    = 5 * time.Minute
	aloneHeartbeat = time.Minute
	pullBatch      = 1024
	// All readers of a stream together hold mostAhead, if each may have leastAhead and one message more.
	mostAhead, leastAhead = 128 << 20, 64 << 10
	// idleConsumer is how long the server keeps the consumer of a reader that has gone. One whose
	// reader waits for rows does not count as idle.
	idleConsumer = 10 * time.Second
)

// pull makes a consumer that begins at r.nextSeq and reads from it until something breaks.
//
// The requests are its own, not the client library's iterator: that one allocates for the
// most messages that fit a byte limit, and asks for more than is taken.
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
		return r.p.t.gone()
	}
	if apiCode(err) == codeConsumerLimit {
		return fmt.Errorf("read %v: %w: the server allows no more consumers, of which each reader of a partition is one; raise max_consumers of the account or of stream %s: %w",
			r.p, tidemill.ErrFull, streamName(r.p.t.name, r.p.p), err)
	}
	if err != nil {
		return wrap(err, "read %v", r.p)
	}
	name := cons.CachedInfo().Name
	// A topic made again has streams of the same names. The consumer is of this one if it is there now.
	if _, err := r.p.state(actx); err != nil {
		return err
	}
	sub, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return wrap(err, "read %v", r.p)
	}
	defer r.leave(ctx, sub, name)

	// A lost connection drops the request and perhaps the consumer; do not wait for the
	// heartbeat to be missed.
	status := nc.StatusChanged(nats.DISCONNECTED, nats.RECONNECTING, nats.CLOSED)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-status:
		case <-ctx.Done():
		}
		sub.Unsubscribe() //nolint:errcheck // it wakes the loop below; that is all
	}()
	defer func() {
		nc.RemoveStatusListener(status)
		<-watched
	}()

	next := fmt.Sprintf("%sCONSUMER.MSG.NEXT.%s.%s", jetstream.DefaultAPIPrefix, streamName(r.p.t.name, r.p.p), name)
	heartbeat, expiry := pullHeartbeat, pullExpiry
	for {
		if err := r.waitForRoom(ctx); err != nil {
			return err
		}
		batch := r.batch()
		ask, err := json.Marshal(struct {
			Batch     int           `json:"batch"`
			MaxBytes  int           `json:"max_bytes"`
			Expires   time.Duration `json:"expires"`
			Heartbeat time.Duration `json:"idle_heartbeat"`
		}{batch, s.cfg.PrefetchBytes / 2, expiry, heartbeat})
		if err != nil {
			return fmt.Errorf("encode a pull request: %w", err)
		}
		answered, err := r.beginLoad(ctx)
		if err != nil {
			return err
		}
		if err := nc.PublishRequest(next, sub.Subject, ask); err != nil {
			answered()
			return wrap(err, "read %v", r.p)
		}
		got, err := r.drain(ctx, sub, batch, heartbeat, answered)
		if err != nil {
			return err
		}
		switch {
		case got > 0:
			heartbeat, expiry = pullHeartbeat, pullExpiry
		case nc.ConnectedClusterName() == "":
			heartbeat, expiry = aloneHeartbeat, aloneExpiry
		default:
			heartbeat, expiry = idleHeartbeat, pullExpiry
		}
	}
}

// beginLoad waits for its turn to ask for rows that the log is known to hold. A request that waits for new rows loads nothing.
func (r *reader) beginLoad(ctx context.Context) (done func(), err error) {
	if r.expect >= r.p.heard.Load() {
		return func() {}, nil
	}
	return r.p.t.s.loads.begin(ctx)
}

// drain takes the messages of one request until it is used up, and returns how many came. It calls answered with the first
// of them. A status is no such answer: it may still be about the request before.
func (r *reader) drain(ctx context.Context, sub *nats.Subscription, batch int, heartbeat time.Duration, answered func()) (got int, err error) {
	defer answered()
	for got < batch {
		m, err := sub.NextMsg(2*heartbeat + time.Second)
		if err != nil {
			return got, wrap(err, "read %v", r.p)
		}
		if len(m.Data) == 0 && m.Header != nil {
			switch code := m.Header.Get("Status"); code {
			case "100": // idle heartbeat
				if err := r.missing(ctx); err != nil {
					return got, err
				}
				continue
			case "404", "408":
				return got, nil // the request expired
			case "409":
				switch d := m.Header.Get("Description"); {
				case strings.Contains(d, "MaxBytes"):
					return got, nil // the next message did not fit into what was left of it
				case strings.Contains(d, "Batch Completed"):
					continue // the request before was used up, which is known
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
			return got, wrap(err, "read %v", r.p)
		}
		if err := r.accept(ctx, meta.Sequence.Stream, Appended(m.Header, meta.Timestamp), m.Header.Get(source.WriteHeader), m.Data); err != nil {
			return got, err
		}
		got++
	}
	return got, nil
}

// share returns how many bytes a reader may have ahead of its caller: less where there are very many.
func (s *Stream) share() int {
	return min(s.cfg.PrefetchBytes, max(leastAhead, mostAhead/int(max(1, s.reading.Load()))))
}

// batch returns how many messages to ask for. A request that is bounded by bytes alone has to have room for the largest message there may be.
func (r *reader) batch() int {
	share := r.p.t.s.share()
	if share == r.p.t.s.cfg.PrefetchBytes {
		return pullBatch
	}
	if r.usual == 0 {
		return 1
	}
	return min(max(1, share/2/r.usual), pullBatch)
}

// waitForRoom waits until the rows that the caller has not taken are less than half of the reader's share.
func (r *reader) waitForRoom(ctx context.Context) error {
	for {
		budget := r.p.t.s.share() / 2
		r.mu.Lock()
		full := r.bytes+r.rest >= budget
		r.mu.Unlock()
		if !full {
			return nil
		}
		select {
		case <-r.room:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// leave ends the subscription and, where that takes no waiting, the consumer; the server
// drops it otherwise when it has been idle.
func (r *reader) leave(ctx context.Context, sub *nats.Subscription, consumer string) {
	sub.Unsubscribe() //nolint:errcheck // done already when the connection went
	s := r.p.t.s
	if !s.nc.IsConnected() {
		return
	}
	// The caller's context has usually ended: that is why the reader leaves.
	actx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := s.js.DeleteConsumer(actx, streamName(r.p.t.name, r.p.p), consumer); err != nil {
		s.cfg.Logger.Debug("consumer left to expire", "partition", r.p.String(), "err", err)
	}
}
