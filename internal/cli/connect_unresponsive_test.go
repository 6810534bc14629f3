package cli_test

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/doctor"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// A port that nobody reads behaves like that of a suspended process. No command blames the certificates for it, or advises a second node.
func TestANodeThatHangs(t *testing.T) {
	t.Parallel()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer lis.Close()
	dir, addr := t.TempDir(), lis.Addr().String()
	if _, err := rpc.MakeCerts(rpc.CertConfig{Dir: dir, Name: "admin"}); err != nil {
		t.Fatal(err)
	}
	admin := rpc.TransportSecurity{Cert: filepath.Join(dir, "admin.pem"), Key: filepath.Join(dir, "admin-key.pem"), CA: filepath.Join(dir, "ca.pem")}
	calls := map[string]func(*connect.Target) any{
		"jobs": func(p *connect.Target) any {
			c, err := p.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = connect.CallWithRetry(t.Context(), c, c.Jobs.List)
			return err
		},
		"store": func(p *connect.Target) any {
			_, _, err := p.OpenStore(t.Context(), "")
			return err
		},
		"stream": func(p *connect.Target) any {
			_, err := p.DialStream(t.Context(), "nats://"+addr)
			return err
		},
		"doctor": func(p *connect.Target) any {
			return doctor.Examine(t.Context(), doctor.Config{DataDir: t.TempDir(), RPC: addr, Dial: p.Dial, Security: p.Security})
		},
	}
	var running sync.WaitGroup
	for name, call := range calls {
		for _, security := range []rpc.TransportSecurity{{}, admin} {
			running.Go(func() {
				says := fmt.Sprint(call(&connect.Target{Server: addr, Security: security, StreamWait: time.Second}))
				if !strings.Contains(says, "does not answer in time") || strings.Contains(says, "--tls") || strings.Contains(says, "tidemill start") {
					t.Errorf("%s, with certificates %t: %s", name, security.TLS(), says)
				}
			})
		}
	}
	running.Wait()
}

// A node that cannot reach the leader is not itself reported as absent.
func TestAFailureBehindTheNode(t *testing.T) {
	own := &rpc.Error{Kind: tidemill.ErrUnavailable, Message: `connection error: desc = "transport: Error while dialing: connection refused"`}
	err := connect.ExplainUnreachable(t.Context(), rpc.FromStatus(rpc.ToStatus(own)), "node", "a:1", "--server")
	if !errors.Is(err, tidemill.ErrUnavailable) || !strings.Contains(err.Error(), "gets no answer from a node that it needs") {
		t.Error(err)
	}
}
