package integrity

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Subjects on which the server gets requests to purge a stream, and announces a new one. Each ends with the stream's name.
const (
	purgeRequests  = "$JS.API.STREAM.PURGE."
	createdStreams = "$JS.EVENT.ADVISORY.STREAM.CREATED."
)

// follow keeps the witness up to date until nc is closed.
func (w *witness) follow(nc *nats.Conn, buckets []jetstream.StreamConfig, served map[string]uint64, log *slog.Logger) error {
	followBucket := func(name string) {
		i := slices.IndexFunc(buckets, func(b jetstream.StreamConfig) bool { return b.Name == name })
		if i < 0 {
			return
		}
		// The server announces a new stream a moment before it can be found.
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		for wait := (retry.Backoff{First: time.Millisecond, Most: 100 * time.Millisecond}); nc.IsConnected() && !nc.IsDraining(); {
			if err := w.followBucket(nc, buckets[i]); err == nil {
				return
			} else if !wait.Wait(ctx) {
				log.Warn("no copy of a bucket's records can be kept", "bucket", name, "err", err)
				return
			}
		}
	}
	_, endsErr := nc.Subscribe(natsource.EndSubjects, func(m *nats.Msg) {
		if partition, end, ok := natsource.ParseEndMessage(m); ok {
			w.raiseEnd(partition, end)
		}
	})
	_, purgesErr := nc.Subscribe(purgeRequests+"*", func(m *nats.Msg) {
		var r jetstream.StreamPurgeRequest
		if json.Unmarshal(m.Data, &r) == nil && r.Sequence > 0 && r.Subject == "" {
			stream := strings.TrimPrefix(m.Subject, purgeRequests)
			w.setPurgedBelow(stream, max(r.Sequence, w.purgedBelow(stream)))
		}
	})
	_, createdErr := nc.Subscribe(createdStreams+"*", func(m *nats.Msg) {
		stream := strings.TrimPrefix(m.Subject, createdStreams)
		_, isFollowed := served[stream]
		if !strings.HasPrefix(stream, bucketPrefix) {
			w.setPurgedBelow(stream, 1)
		} else if !isFollowed {
			followBucket(stream)
		}
	})
	for stream := range served {
		followBucket(stream)
	}
	if err := errors.Join(endsErr, purgesErr, createdErr, nc.Flush()); err != nil {
		return fmt.Errorf("follow the streams: %w", err)
	}
	return nil
}

// followBucket copies a bucket's records to the witness, and then each change.
func (w *witness) followBucket(nc *nats.Conn, bucket jetstream.StreamConfig) error {
	js, err := nc.JetStream()
	if err != nil {
		return err
	}
	prefix := strings.TrimSuffix(bucket.Subjects[0], ">")
	seen := map[string]bool{} // nil once all records have been delivered
	sub, err := js.Subscribe(bucket.Subjects[0], func(m *nats.Msg) {
		meta, err := m.Metadata()
		if err != nil {
			return
		}
		if !natsource.IsKeyPageSubject(m.Subject) {
			w.put(storefile.Message{Seq: meta.Sequence.Stream, Time: meta.Timestamp.UnixNano(), Subject: []byte(m.Subject), Header: storefile.EncodeHeader(m.Header), Data: m.Data})
		}
		if seen != nil {
			seen[strings.TrimPrefix(m.Subject, prefix)] = true
		}
		if seen != nil && meta.NumPending == 0 {
			w.keepOnly(prefix, func(key string) bool { return seen[key] })
			seen = nil
		}
	}, nats.BindStream(bucket.Name), nats.AckNone(), nats.ConsumerMemoryStorage())
	if err != nil {
		return err
	}
	return sub.SetPendingLimits(-1, -1)
}
