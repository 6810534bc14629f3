package rpc

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemill/tidemill"
)

// echoServer starts a server with one method, which returns each message of a stream. Each call of the result opens a
// stream on the same connection, and returns a function that sends a message and waits for the reply.
func echoServer(t *testing.T, server ServerConfig, client ClientConfig) (open func() (echo func() error)) {
	desc := grpc.StreamDesc{StreamName: "Echo", ClientStreams: true, ServerStreams: true, Handler: func(_ any, s grpc.ServerStream) error {
		for m := new(healthpb.HealthCheckRequest); ; {
			if err := s.RecvMsg(m); err != nil {
				return err
			}
			if err := s.SendMsg(m); err != nil {
				return err
			}
		}
	}}
	lis, srv := bufconn.Listen(1<<16), NewServer(server)
	srv.RegisterService(&grpc.ServiceDesc{ServiceName: "test", Streams: []grpc.StreamDesc{desc}}, nil)
	go func() { _ = srv.Serve(lis) }()
	client.Dialer = func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }
	conn, err := Dial("localhost:1", client)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		conn.Close()
		srv.Stop()
	})
	return func() func() error {
		s, err := conn.NewStream(t.Context(), &desc, "/test/Echo")
		return func() error {
			if err != nil {
				return err
			}
			m := new(healthpb.HealthCheckRequest)
			_ = s.SendMsg(m) // RecvMsg returns the reason for a failure
			return s.RecvMsg(m)
		}
	}
}

func TestStreamEndsWithItsRule(t *testing.T) {
	var withdrawn atomic.Bool
	echo := echoServer(t, ServerConfig{Authorize: func(context.Context, string) error {
		if withdrawn.Load() {
			return tidemill.ErrDenied
		}
		return nil
	}}, ClientConfig{})()
	if err := echo(); err != nil {
		t.Fatal(err)
	}
	withdrawn.Store(true)
	if err := echo(); !errors.Is(err, tidemill.ErrDenied) {
		t.Errorf("after the rule was withdrawn: %v", err)
	}
}

// A stream ends when its caller's certificate expires. The caller can open another only if it has renewed the certificate.
func TestStreamEndsWithItsCertificate(t *testing.T) {
	for _, renewed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			dir := devCA(t)
			issue := func(name string, life time.Duration) {
				if _, err := MakeCerts(CertConfig{Dir: dir, Name: name, Roles: []string{"worker"}, Life: life}); err != nil {
					t.Fatal(err)
				}
			}
			issue("short", 10*time.Minute)
			issue("long", time.Hour)
			own := certs(dir, "short")
			open := echoServer(t, ServerConfig{Authorize: anyone, Credentials: serverCreds(t, certs(dir, "ps"), RequireClientCerts)}, clientCreds(t, own))
			echo := open()
			<-time.After(9 * time.Minute)
			if err := echo(); err != nil {
				t.Fatal(err)
			}
			if renewed {
				next, later := certs(dir, "long"), time.Now()
				if err := errors.Join(os.Rename(next.Cert, own.Cert), os.Rename(next.Key, own.Key), os.Chtimes(own.Cert, later, later)); err != nil {
					t.Fatal(err)
				}
			}
			<-time.After(2 * time.Minute)
			if err := echo(); !errors.Is(err, tidemill.ErrUnavailable) {
				t.Errorf("after the expiry: %v", err)
			}
			if err := open()(); (err == nil) != renewed {
				t.Errorf("a new stream, renewed %v: %v", renewed, err)
			}
		})
	}
}
