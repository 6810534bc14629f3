package nats

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker/bucket"
)

// ensureBucket returns the key-value bucket, creating it if necessary.
func (s *Stream) ensureBucket(ctx context.Context) (jetstream.KeyValue, error) {
	s.mu.Lock()
	kv := s.kv
	s.mu.Unlock()
	if kv != nil {
		return kv, nil
	}
	pctx, cancel := s.withRetryTimeout(ctx)
	defer cancel()
	var st jetstream.Stream
	err := s.retryUntilDone(pctx, func(ctx context.Context) (err error) {
		if kv, err = s.js.KeyValue(ctx, TopicsBucket); errors.Is(err, jetstream.ErrBucketNotFound) {
			kv, err = s.createKVBucket(ctx)
		}
		if err == nil {
			st, err = s.js.Stream(ctx, bucketStream)
		}
		// In a cluster, a bucket that another node is creating can exist before any server can return its description.
		if errors.Is(err, jetstream.ErrBucketNotFound) || errors.Is(err, jetstream.ErrStreamNotFound) {
			return fmt.Errorf("it is being created (%v): %w", err, nats.ErrNoResponders)
		}
		return err
	})
	if err == nil {
		err = bucket.RaiseReplicationFactor(ctx, s.js, st, s.cfg.Replicas)
	}
	if err != nil {
		return nil, wrapError(err, "open the bucket of topics")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kv = kv
	if s.replicas = s.cfg.Replicas; s.replicas == 0 {
		s.replicas = max(1, st.CachedInfo().Config.Replicas)
	}
	return kv, nil
}

const bucketDescription = "Tidemill's topics and what their readers still need"

// createKVBucket creates the bucket with the same number of replicas as the topics will have.
func (s *Stream) createKVBucket(ctx context.Context) (kv jetstream.KeyValue, err error) {
	err = bucket.CreateWithinServerLimits(ctx, s.nc, s.cfg.Replicas, false, s.cfg.Logger, func(replicas int, maxBytes int64) (err error) {
		kv, err = s.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{
			Bucket:      TopicsBucket,
			Description: bucketDescription,
			History:     1,
			Storage:     jetstream.FileStorage,
			Replicas:    replicas,
			MaxBytes:    maxBytes,
		})
		return err
	})
	if errors.Is(err, jetstream.ErrBucketExists) {
		return s.js.KeyValue(ctx, TopicsBucket)
	}
	return kv, err
}

// ReplicationFactor returns the number of servers that store each topic.
func (s *Stream) ReplicationFactor(ctx context.Context) (int, error) {
	if _, err := s.ensureBucket(ctx); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.replicas, nil
}

// createStream creates a JetStream stream that reserves cfg.MaxBytes. If the server cannot reserve that much, it
// retries with less, and then after reclaiming unused reservations. It returns the last error.
func (s *Stream) createStream(ctx context.Context, cfg jetstream.StreamConfig) error {
	for {
		var err error
		pctx, cancel := s.withRetryTimeout(ctx)
		err = s.retryUntilDone(pctx, func(ctx context.Context) error {
			_, err := s.js.CreateStream(ctx, cfg)
			return err
		})
		cancel()
		switch {
		case isOutOfSpace(err) && !bucket.IsServerOffline(err) && s.cfg.MaxPartitionBytes == 0 && cfg.MaxBytes > minReserve:
			cfg.MaxBytes = max(minReserve, cfg.MaxBytes/4)
		case isOutOfSpace(err) && !bucket.IsServerOffline(err) && s.reclaimReservedSpace(ctx): // other partitions gave up reserved space; try again
		case jetStreamErrorCode(err) == codeNoLeader:
			return fmt.Errorf("%w: no server accepts a new stream: the servers are out of space, or too few are running; start them, or free space on their disks: %w", tidemill.ErrFull, err)
		default:
			return err
		}
	}
}
