package rpc

import (
	"context"
	"crypto/tls"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/tidemill/tidemill/internal/net/rights"
)

// Limit restricts one call whose caller has rights only to resources with certain names. It checks the call's requests
// and filters its responses. Its methods may run concurrently.
type Limit interface {
	// Request checks each incoming message before the handler sees it.
	Request(m any) error
	// Reply removes the data that the caller may not see from each response.
	Reply(m any) error
}

// rightsFilteredStream applies a Limit to a streaming call.
type rightsFilteredStream struct {
	grpc.ServerStream
	limit Limit
}

func (s rightsFilteredStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return s.limit.Request(m)
}

func (s rightsFilteredStream) SendMsg(m any) error {
	if err := s.limit.Reply(m); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

// rightsFilteredHandler applies a Limit to a unary call.
func rightsFilteredHandler(handler grpc.UnaryHandler, limit Limit) grpc.UnaryHandler {
	return func(ctx context.Context, req any) (any, error) {
		if err := limit.Request(req); err != nil {
			return nil, err
		}
		resp, err := handler(ctx, req)
		if err != nil {
			return nil, err
		}
		return resp, limit.Reply(resp)
	}
}

// PeerTLSState returns the TLS state of the call's connection, or nil for plain text.
func PeerTLSState(ctx context.Context) *tls.ConnectionState {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return &info.State
		}
	}
	return nil
}

// RightsFromTLSState returns the rights in the verified certificate of a connection's peer; state is nil for plain text.
func RightsFromTLSState(state *tls.ConnectionState) rights.Set {
	if state == nil || len(state.VerifiedChains) == 0 {
		return nil
	}
	return rights.FromURIs(state.PeerCertificates[0].URIs)
}
