package control

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"gocloud.dev/blob/memblob"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serve runs a gRPC server with the services that register adds, until the test ends.
func serve(t testing.TB, register func(grpc.ServiceRegistrar)) grpc.ClientConnInterface {
	t.Helper()
	lis := bufconn.Listen(1 << 20)
	srv := rpc.NewServer(rpc.ServerConfig{Authorize: func(context.Context, string) error { return nil }})
	register(srv)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = srv.Serve(lis)
	}()
	conn, err := rpc.Dial("node:1", rpc.ClientConfig{Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
	must(t, err)
	t.Cleanup(func() {
		conn.Close()
		srv.Stop()
		<-done
	})
	return conn
}

// records returns a job service whose only data is the record of one finished job.
func records(t testing.TB) (*Service, Config) {
	b := memblob.OpenBucket(nil)
	t.Cleanup(func() { b.Close() })
	kept, err := lease.NewMem(lease.Options{})
	must(t, err)
	t.Cleanup(func() { kept.Close() })
	sessions, err := lease.NewMem(lease.Options{TTL: time.Minute})
	must(t, err)
	t.Cleanup(func() { sessions.Close() })
	record, err := json.Marshal(tidemill.Assignment{Job: "stars", State: tidemill.JobFinished, Spec: tidemill.Spec{Model: "stars"}})
	must(t, err)
	_, err = kept.Create(t.Context(), wire.JobPrefix+"stars", record)
	must(t, err)
	log := slog.New(slog.DiscardHandler)
	cfg := Config{Bucket: b, Records: kept, Sessions: sessions, Logger: log}
	cfg.Leader = trainer.New(trainer.Config{Bucket: b, Records: kept, Sessions: sessions, Logger: log})
	return New(cfg), cfg
}

// Queries and commands give the same results when sent to the leader or through a node that does not lead.
func TestClientOfAnyNode(t *testing.T) {
	graph, err := os.ReadFile("../../internal/model/graphfile/testdata/ratings.graph")
	must(t, err)
	for _, where := range []string{"leader", "relay"} {
		t.Run(where, func(t *testing.T) {
			ctx := t.Context()
			tr, cfg := records(t)
			leads := func(context.Context) (*Service, grpc.ClientConnInterface, error) { return tr, nil, nil }
			conn := serve(t, func(r grpc.ServiceRegistrar) { Register(r, Server{Lead: leads}) })
			leader := conn
			if where == "relay" {
				conn = serve(t, func(r grpc.ServiceRegistrar) {
					Register(r, Server{Lead: func(context.Context) (*Service, grpc.ClientConnInterface, error) { return nil, leader, nil }})
				})
			}
			c := NewClient(conn, "me")
			if _, err := c.Events(ctx, "stars"); err != nil {
				t.Errorf("events: %v", err)
			}
			all, err := c.List(ctx)
			if err != nil || len(all) != 1 || all[0].Job != "stars" || all[0].State != tidemill.JobFinished {
				t.Errorf("jobs: %+v, %v", all, err)
			}
			if st, err := c.Get(ctx, "stars"); err != nil || st.Model != "stars" {
				t.Errorf("job: %+v, %v", st, err)
			}
			if _, err := c.Get(ctx, "star"); !errors.Is(err, tidemill.ErrNotFound) || !strings.Contains(err.Error(), `did you mean "stars"?`) {
				t.Errorf("a job that is not there: %v", err)
			}
			if yaml, err := c.Spec(ctx, "stars"); err != nil || !strings.Contains(yaml, "model: stars") {
				t.Errorf("spec: %q, %v", yaml, err)
			}
			if _, err := c.Pause(ctx, "stars"); !errors.Is(err, tidemill.ErrInvalid) {
				t.Errorf("a finished job was paused: %v", err)
			}
			if _, err := c.Resume(ctx, "stars", "many"); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "many") {
				t.Errorf("a budget that is none: %v", err)
			}
			if _, err := c.Submit(ctx, &jobs.Submission{YAML: []byte("modle: x"), File: "x.yaml"}); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "x.yaml") {
				t.Errorf("a file that is no job: %v", err)
			}
			for range 2 {
				name, err := c.Upload(ctx, graph, "ratings.graph")
				must(t, err)
				if got, err := snapshot.ReadGraphFile(ctx, cfg.Bucket, name); err != nil || string(got) != string(graph) {
					t.Errorf("the store has %d bytes: %v", len(got), err)
				}
			}
			if _, err := c.Upload(ctx, make([]byte, 3<<20), "zeros.graph"); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "zeros.graph") {
				t.Errorf("a file that is no graph: %v", err)
			}
		})
	}
}

// A call that was forwarded to a trainer that has just stopped leading is not forwarded again.
func TestNobodyPassesOnTwice(t *testing.T) {
	var conn grpc.ClientConnInterface
	asked := 0
	conn = serve(t, func(r grpc.ServiceRegistrar) {
		Register(r, Server{Lead: func(context.Context) (*Service, grpc.ClientConnInterface, error) {
			asked++
			return nil, conn, nil
		}})
	})
	if _, err := NewClient(conn, "me").Get(t.Context(), "stars"); !errors.Is(err, tidemill.ErrNotReady) || asked != 2 {
		t.Errorf("asked %d times: %v", asked, err)
	}
}
