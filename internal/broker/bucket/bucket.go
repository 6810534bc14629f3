// Package bucket creates NATS key-value buckets within the servers' constraints: with three
// replicas in a cluster, and with a size limit if the account requires one.
package bucket

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Server error codes that nats.go does not name.
const (
	noPeers          jetstream.ErrorCode = 10005
	noReplicas       jetstream.ErrorCode = 10074
	maxBytesRequired jetstream.ErrorCode = 10113
	streamTooLarge   jetstream.ErrorCode = 10122
)

// InCluster is how many servers of a cluster keep something unless told otherwise: one may be lost.
const InCluster = 3

// most and least bound what a bucket may hold where the account wants a bound.
const (
	most  = 64 << 20
	least = 256 << 10
)

// Make calls create with how many servers shall keep a bucket, and how many bytes it may hold (0: no
// bound), until the server takes it. replicas 0 means InCluster, and 1 where there are not so many.
func Make(ctx context.Context, nc *nats.Conn, replicas int, memory bool, log *slog.Logger, create func(replicas int, maxBytes int64) error) error {
	own := replicas == 0
	if own {
		replicas = 1
		if nc.ConnectedClusterName() != "" {
			replicas = InCluster
		}
	}
	for maxBytes := int64(0); ; {
		err := create(replicas, maxBytes)
		var api *jetstream.APIError
		if err == nil || !errors.As(err, &api) {
			return err
		}
		switch code := api.ErrorCode; {
		case code == maxBytesRequired && maxBytes == 0:
			if maxBytes, err = share(ctx, nc, memory); err != nil {
				return err
			}
		case code == streamTooLarge && maxBytes > least:
			maxBytes = max(least, maxBytes/4)
		// One that is only away for now is worth waiting for.
		case own && replicas > 1 && (code == noReplicas || code == noPeers && !Away(err)):
			log.Warn("the NATS cluster has no three servers with room; one keeps everything, and must not be lost", "why", err)
			replicas = 1
		default:
			return err
		}
	}
}

// Away reports that a stream could not be placed because a server is offline. Servers that have just started count as
// offline for a moment, while they set up their routes.
func Away(err error) bool {
	var api *jetstream.APIError
	return errors.As(err, &api) && api.ErrorCode == noPeers && strings.Contains(api.Description, "offline")
}

// share is a small part of what the account may store.
func share(ctx context.Context, nc *nats.Conn, memory bool) (int64, error) {
	js, err := jetstream.New(nc)
	if err != nil {
		return 0, err
	}
	info, err := js.AccountInfo(ctx)
	if err != nil {
		return 0, err
	}
	limit := info.Limits.MaxStore
	if memory {
		limit = info.Limits.MaxMemory
	}
	if limit <= 0 {
		return most, nil
	}
	return min(most, max(least, limit/16)), nil
}

// Raise has a stream kept by at least that many servers.
func Raise(ctx context.Context, js jetstream.JetStream, stream jetstream.Stream, replicas int) error {
	cfg := stream.CachedInfo().Config
	if cfg.Replicas >= replicas {
		return nil
	}
	cfg.Replicas = replicas
	_, err := js.UpdateStream(ctx, cfg)
	return err
}
