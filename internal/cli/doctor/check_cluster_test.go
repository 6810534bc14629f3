package doctor

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemill/tidemill/internal/net/rpc"
)

// A node that is slow to list the jobs is not reported as a node that does not run.
func TestSlowListOfJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lis := bufconn.Listen(1 << 20)
		srv := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			<-stream.Context().Done()
			return stream.Context().Err()
		}))
		go srv.Serve(lis)
		dial := func(addr string) (*grpc.ClientConn, error) {
			return rpc.Dial(addr, rpc.ClientConfig{Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
		}
		check := func() map[string]Finding {
			out := map[string]Finding{}
			for _, f := range Examine(t.Context(), Config{DataDir: t.TempDir(), RPC: "node:1", Dial: dial}) {
				out[f.Check] = f
			}
			return out
		}
		if got := check(); got["node"].Status != OK || !strings.Contains(got["jobs"].Detail, "took more than") {
			t.Errorf("a slow node: %+v, %+v", got["node"], got["jobs"])
		}
		srv.Stop()
		if got := check()["node"]; got.Status != Fail {
			t.Errorf("a stopped node: %+v", got)
		}
	})
}
