package natskv

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker/bucket"
)

// ensureBucket creates the bucket's stream if it does not exist. It returns an error if an existing stream has different
// settings.
func (s *Store) ensureBucket(ctx context.Context) error {
	for warned := false; ; {
		actx, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := s.tryEnsureBucket(actx)
		cancel()
		var api *jetstream.APIError
		// In a cluster, a stream that another node is creating already has its name taken, but is not yet found by a
		// lookup.
		creating := errors.Is(err, jetstream.ErrStreamNotFound)
		if err == nil || errors.Is(err, tidemill.ErrInvalid) || errors.As(err, &api) && api.Code < 500 && !creating && !bucket.IsServerOffline(err) {
			return err
		}
		if bucket.IsServerOffline(err) && !warned {
			s.opts.Logger.Warn("waiting for a NATS server that is offline, to create a bucket on it", "bucket", s.bucket, "err", err)
			warned = true
		}
		if err := s.waitBeforeRetry(ctx, err); err != nil {
			return err
		}
	}
}

func (s *Store) tryEnsureBucket(ctx context.Context) error {
	stream, err := s.js.Stream(ctx, s.streamName())
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		err = bucket.CreateWithinServerLimits(ctx, s.nc, s.opts.Replicas, s.opts.Memory, s.opts.Logger, func(replicas int, maxBytes int64) error {
			cfg := s.streamConfig()
			cfg.Replicas = replicas
			if maxBytes > 0 {
				cfg.MaxBytes = maxBytes
			}
			_, err := s.js.CreateStream(ctx, cfg)
			return err
		})
		if !errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			return err
		}
		stream, err = s.js.Stream(ctx, s.streamName())
	}
	if err != nil {
		return err
	}
	if err := s.checkStreamConfig(stream.CachedInfo().Config); err != nil {
		return err
	}
	return bucket.RaiseReplicationFactor(ctx, s.js, stream, s.opts.Replicas)
}

// checkStreamConfig verifies that an existing stream has the settings on which the store's guarantees depend.
func (s *Store) checkStreamConfig(cfg jetstream.StreamConfig) error {
	want := s.streamConfig()
	other := ""
	switch {
	case cfg.Storage != want.Storage:
		other = fmt.Sprintf("is kept in %s storage, not %s", cfg.Storage, want.Storage)
	case cfg.MaxMsgsPerSubject != 1:
		other = "keeps a history of each key"
	case !cfg.AllowMsgTTL:
		other = "does not allow a TTL per entry"
	case !cfg.AllowRollup:
		other = "does not allow purging a key"
	case cfg.Metadata["tidemill_ttl"] != want.Metadata["tidemill_ttl"]:
		other = fmt.Sprintf("has the TTL %q, not %q", cfg.Metadata["tidemill_ttl"], want.Metadata["tidemill_ttl"])
	}
	if other == "" {
		return nil
	}
	return tidemill.Invalid("the bucket %s exists and %s", "give all nodes the same settings, or use another cluster name", s.bucket, other)
}

func (s *Store) streamName() string { return "KV_" + s.bucket }

// streamConfig returns the stream configuration of a standard key-value bucket, so that any NATS tool can read it. It differs
// in having a clock-based first sequence number and allowing reads only from the leader.
func (s *Store) streamConfig() jetstream.StreamConfig {
	storage := jetstream.FileStorage
	if s.opts.Memory {
		storage = jetstream.MemoryStorage
	}
	return jetstream.StreamConfig{
		Name:                   s.streamName(),
		Description:            "Tidemill leases and records",
		Subjects:               []string{"$KV." + s.bucket + ".>"},
		MaxMsgsPerSubject:      1,
		MaxMsgs:                -1,
		MaxBytes:               -1,
		MaxMsgSize:             -1,
		MaxConsumers:           -1,
		Storage:                storage,
		Replicas:               max(1, s.opts.Replicas),
		Discard:                jetstream.DiscardNew,
		Duplicates:             time.Minute,
		AllowRollup:            true,
		DenyDelete:             true,
		AllowMsgTTL:            true,
		SubjectDeleteMarkerTTL: markerTTL,
		FirstSeq:               max(uint64(time.Now().UnixMicro()), s.opts.After+1),
		Metadata:               map[string]string{"tidemill_ttl": s.opts.TTL.String()},
	}
}

// ReplacementConfig returns the configuration for the stream of a bucket with the zero Options, if its messages exist already.
func ReplacementConfig(bucket string) jetstream.StreamConfig {
	config := (&Store{bucket: bucket}).streamConfig()
	config.FirstSeq = 0 // the server would purge the messages below it
	return config
}

// readLastFromLeader reads the last message of a subject from the stream's leader.
func (s *Store) readLastFromLeader(ctx context.Context, subject string) (*jetstream.RawStreamMsg, error) {
	stream, err := s.js.Stream(ctx, s.streamName())
	if err != nil {
		return nil, err
	}
	return stream.GetLastMsgForSubject(ctx, subject)
}
