package doctor

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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

// The time that a node takes to answer is no difference between the clocks.
func TestClockOfASlowNode(t *testing.T) {
	for nodeAhead, want := range map[time.Duration]Status{0: OK, time.Minute: Warn, -time.Minute: Warn} {
		var elapsed atomic.Int64
		now := func() time.Time { return builtIn.Add(time.Duration(elapsed.Load())) }
		slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			elapsed.Add(int64(7 * time.Second))
			w.Header().Set("Date", now().Add(nodeAhead).Format(http.TimeFormat))
		}))
		e := &checker{cfg: Config{Now: now}, running: true}
		e.info.HTTP = slow.Listener.Addr().String()
		e.checkClock(t.Context())
		slow.Close()
		if len(e.found) != 1 || e.found[0].Status != want {
			t.Errorf("with the node's clock %v ahead: %+v", nodeAhead, e.found)
		}
	}
}
