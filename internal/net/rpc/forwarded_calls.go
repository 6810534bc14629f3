package rpc

import (
	"context"

	"google.golang.org/grpc/metadata"
)

// relayedKey is the metadata key that marks a call as forwarded by another node.
const relayedKey = "tidemill-relayed"

// WithForwardedFlag returns a context whose outgoing calls are marked as forwarded.
func WithForwardedFlag(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, relayedKey, "1")
}

// IsForwarded reports whether another node forwarded the incoming call. Such a call must not be forwarded a second time.
func IsForwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, relayedKey)) > 0
}
