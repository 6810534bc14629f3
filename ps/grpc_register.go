package ps

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// Register exposes p over gRPC, as Server.Register does for a Server. A process that replaces its Server with each
// session registers a proxy for the current one. r must be a server from internal/net/rpc.
func Register(r grpc.ServiceRegistrar, p wire.PS) { RegisterWithin(r, p, rpc.DefaultMaxMessage) }

// RegisterWithin exposes p over gRPC, as Register does, on a server whose messages are limited to the given number of
// bytes.
func RegisterWithin(r grpc.ServiceRegistrar, p wire.PS, most int) {
	desc := pspb.PS_ServiceDesc
	desc.Methods = slices.Clone(desc.Methods)
	for i := range desc.Methods {
		// Pulls and pushes carry almost all the traffic, so their handlers reuse buffers.
		switch m := &desc.Methods[i]; m.MethodName {
		case "Pull":
			m.Handler = unaryHandler(pspb.PS_Pull_FullMethodName, (*service).pullWithPooledBuffers)
		case "Push":
			m.Handler = unaryHandler(pspb.PS_Push_FullMethodName, (*service).Push)
		}
	}
	r.RegisterService(&desc, &service{ps: p, maxMessage: most})
}

// unaryHandler returns a handler for one method. It works like the generated handler, except that the request's byte fields
// are valid only until answer returns.
func unaryHandler[M any, P interface {
	*M
	proto.Message
}, R any](method string, answer func(*service, context.Context, P) (R, error)) grpc.MethodHandler {
	return func(srv any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		in := rpc.ZeroCopyIncomingMessage{Message: P(new(M))}
		defer in.Free()
		if err := decode(&in); err != nil {
			return nil, err
		}
		handler := func(ctx context.Context, req any) (any, error) { return answer(srv.(*service), ctx, req.(P)) }
		if interceptor == nil {
			return handler(ctx, in.Message)
		}
		return interceptor(ctx, in.Message, &grpc.UnaryServerInfo{Server: srv, FullMethod: method}, handler)
	}
}
