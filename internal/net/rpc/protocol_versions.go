package rpc

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill"
)

// protocolKey is the metadata key under which calls between a cluster's processes carry the caller's protocol versions.
const protocolKey = "tidemill-protocol"

// firstProtocol is assumed for a caller that sends no protocol versions.
var firstProtocol = tidemill.Protocols{Min: 1, Max: 1}

// withProtocolVersions adds this process's protocol versions to an outgoing call.
func withProtocolVersions(ctx context.Context, p tidemill.Protocols) context.Context {
	if !p.Known() {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, protocolKey, p.String())
}

// checkCallerProtocols returns an error if the caller shares no protocol version with this process.
func checkCallerProtocols(ctx context.Context, own tidemill.Protocols) error {
	if !own.Known() {
		return nil
	}
	caller := firstProtocol
	if sent := metadata.ValueFromIncomingContext(ctx, protocolKey); len(sent) > 0 {
		var err error
		if caller, err = tidemill.ParseProtocols(sent[0]); err != nil {
			return err
		}
	}
	return own.Meet("the caller", caller)
}
