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

// InCluster is the default number of replicas in a cluster. It tolerates the loss of one server.
const InCluster = 3

// maxLimit and minLimit are the range of a bucket's size limit, in bytes, for accounts that require a limit.
const (
	maxLimit = 64 << 20
	minLimit = 256 << 10
)

// CreateWithinServerLimits calls create with a replica count and a size limit in bytes (0 for none), and adjusts both until the server
// accepts them. If replicas is 0, CreateWithinServerLimits uses InCluster, or 1 if there are not enough servers.
func CreateWithinServerLimits(ctx context.Context, nc *nats.Conn, replicas int, memory bool, log *slog.Logger, create func(replicas int, maxBytes int64) error) error {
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
			if maxBytes, err = sizeLimit(ctx, nc, memory); err != nil {
				return err
			}
		case code == streamTooLarge && maxBytes > minLimit:
			maxBytes = max(minLimit, maxBytes/4)
		// Fall back to one replica, unless a server is only temporarily offline.
		case own && replicas > 1 && (code == noReplicas || code == noPeers && !IsServerOffline(err)):
			log.Warn("the NATS cluster has fewer than three servers with free space; data is stored on one server, without replication", "why", err)
			replicas = 1
		default:
			return err
		}
	}
}

// IsServerOffline reports whether err means that a stream could not be placed because a server is offline. Servers that have just
// started count as offline for a moment, while they set up their routes.
func IsServerOffline(err error) bool {
	var api *jetstream.APIError
	return errors.As(err, &api) && api.ErrorCode == noPeers && strings.Contains(api.Description, "offline")
}

// sizeLimit returns a size limit for a bucket: a sixteenth of the account's quota, clamped to [minLimit, maxLimit].
func sizeLimit(ctx context.Context, nc *nats.Conn, memory bool) (int64, error) {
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
		return maxLimit, nil
	}
	return min(maxLimit, max(minLimit, limit/16)), nil
}

// RaiseReplicationFactor increases a stream's replica count to replicas, if it is lower.
func RaiseReplicationFactor(ctx context.Context, js jetstream.JetStream, stream jetstream.Stream, replicas int) error {
	cfg := stream.CachedInfo().Config
	if cfg.Replicas >= replicas {
		return nil
	}
	cfg.Replicas = replicas
	_, err := js.UpdateStream(ctx, cfg)
	return err
}
