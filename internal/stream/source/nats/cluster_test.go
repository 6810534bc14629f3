package nats_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// TestCluster replicates a partition on three servers with an account, and kills one server while rows are appended and
// read. Each row must be stored once, in order.
func TestCluster(t *testing.T) {
	testrun.SkipUnlessSlow(t, "three NATS servers elect their leaders")
	c := brokertest.Start(t, 3, `accounts {TRAIN {jetstream: enabled, users: [{user: t, password: secret}]}, SYS {users: [{user: admin, password: admin}]}}
system_account: SYS`)
	ctx := within(t, 90*time.Second)
	open := func() *nats.Stream {
		return stream(t, dial(t, c.URL("t:secret")), nats.Config{AttemptTimeout: 5 * time.Second})
	}
	s := open()
	var top source.Topic
	var err error
	for top == nil { // retry until the cluster has elected a leader
		if top, err = s.Create(ctx, "t", 1, idSchema); err != nil && ctx.Err() != nil {
			t.Fatal(err)
		}
	}
	nc := dial(t, c.URL("t:secret"))
	_, st := log(t, nc)
	if n := st.CachedInfo().Config.Replicas; n != 3 {
		t.Errorf("%d servers keep a partition", n)
	}
	leader := st.CachedInfo().Cluster.Leader

	const n = 150
	r, err := top.Reader(ctx, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	appended := make(chan error, 1)
	go func() {
		other, err := open().Open(ctx, "t")
		for i := int64(0); i < n && err == nil; i++ {
			if i == n/3 {
				c.Kill(int(leader[1] - '0'))
				// A new client, such as a command, waits for the next leader.
				if other, err = open().Open(ctx, "t"); err != nil {
					break
				}
			}
			var at tidemill.Range
			if at, err = other.Append(ctx, 0, ids(i), fmt.Sprintf("file/%d", i)); err == nil && at.First != i {
				err = fmt.Errorf("row %d is at %v", i, at)
			}
		}
		appended <- err
	}()
	for at := int64(0); at < n; {
		b, err := r.Next(ctx, 10)
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range b.Rows.Column(0).(*array.Int64).Int64Values() {
			if id != at {
				t.Fatalf("row %d is read at %d", id, at)
			}
			at++
		}
		b.Rows.Release()
	}
	if err := <-appended; err != nil {
		t.Fatal(err)
	}

	// One process adds a column and appends rows with it. Readers that opened the topic earlier can read these rows.
	wide := arrow.NewSchema(append(idSchema.Fields(), arrow.Field{Name: "x", Type: arrow.PrimitiveTypes.Int64, Nullable: true}), nil)
	rb := array.NewRecordBuilder(memory.DefaultAllocator, wide)
	defer rb.Release()
	writer, err := open().Open(ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	for i := range int64(5) {
		wide = arrow.NewSchema(append(wide.Fields(), arrow.Field{Name: fmt.Sprint("y", i), Type: arrow.PrimitiveTypes.Int64, Nullable: true}), nil)
		if err := writer.Evolve(ctx, wide); err != nil {
			t.Fatal(err)
		}
		if _, err := writer.Append(ctx, 0, ids(i), ""); err != nil {
			t.Fatal(err)
		}
		b, err := r.Next(ctx, 1)
		if err != nil || len(b.Bad) > 0 || b.Rows.NumRows() != 1 {
			t.Fatalf("the row after a new column: %v %v", b.Bad, err)
		}
		b.Rows.Release()
	}
}

// limits configures several accounts, each with one limit that is easy to reach.
const limits = `accounts {
  BOUND {jetstream {max_mem: 1MB, max_file: 20MB, max_bytes_required: true, store_max_stream_bytes: 4MB}, users: [{user: bound, password: x}]}
  FEW {jetstream {max_mem: 1MB, max_file: 100MB, max_streams: 2}, users: [{user: few, password: x}]}
  READ {jetstream {max_mem: 1MB, max_file: 100MB, max_consumers: 1}, users: [{user: read, password: x}]}
  FREE {jetstream: enabled, users: [{user: free, password: x}]}
}`

// TestLimits checks that exceeding a limit of an account or a stream returns an error with a remedy, and does not hang.
func TestLimits(t *testing.T) {
	t.Parallel()
	c := brokertest.Start(t, 1, limits)
	open := func(user string) (*natsgo.Conn, *nats.Stream, context.Context) {
		nc := dial(t, c.URL(user+":x"))
		return nc, stream(t, nc, nats.Config{AttemptTimeout: 300 * time.Millisecond}), within(t, 30*time.Second)
	}
	says := func(t *testing.T, err, kind error, what string) {
		t.Helper()
		if !errors.Is(err, kind) || !strings.Contains(err.Error(), what) {
			t.Errorf("got %v, want one that is %q and says %q", err, kind, what)
		}
	}
	t.Run("bytes", func(t *testing.T) {
		_, s, ctx := open("bound")
		top := make1(t, s)
		var err error
		rows := int64(0)
		for i := 0; i < 100 && err == nil; i++ {
			var r tidemill.Range
			if r, err = top.Append(ctx, 0, ids(make([]int64, 10_000)...), ""); err == nil {
				rows = r.Next
			}
		}
		says(t, err, tidemill.ErrFull, "one stream")
		if rows < 250_000 {
			t.Errorf("%d rows fit into 4 MB", rows)
		}
	})
	t.Run("streams", func(t *testing.T) {
		_, s, ctx := open("few")
		_, err := s.Create(ctx, "t", 3, idSchema)
		says(t, err, tidemill.ErrFull, "number of streams")
	})
	t.Run("consumers", func(t *testing.T) {
		_, s, ctx := open("read")
		top := make1(t, s)
		if _, err := top.Append(ctx, 0, ids(1, 2), ""); err != nil {
			t.Fatal(err)
		}
		var last error
		for range 2 {
			r, err := top.Reader(ctx, 0, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			_, last = r.Next(ctx, 1)
		}
		says(t, last, tidemill.ErrFull, "max_consumers")
	})
	t.Run("message", func(t *testing.T) {
		nc, s, ctx := open("free")
		top := make1(t, s)
		js, st := log(t, nc)
		cfg := st.CachedInfo().Config
		cfg.MaxMsgSize = 10_000
		if _, err := js.UpdateStream(ctx, cfg); err != nil {
			t.Fatal(err)
		}
		_, err := top.Append(ctx, 0, ids(make([]int64, 10_000)...), "")
		says(t, err, tidemill.ErrInvalid, "10000 bytes")
		if errors.Is(err, tidemill.ErrFull) {
			t.Errorf("too large is full: %v", err)
		}
		// A pull request that delivers its full batch does not make the reader restart.
		const n = 1100
		for i := range int64(n) {
			if _, err := top.Append(ctx, 0, ids(i), ""); err != nil {
				t.Fatal(err)
			}
		}
		var made atomic.Int64
		if _, err := nc.Subscribe(jetstream.DefaultAPIPrefix+"CONSUMER.CREATE.TIDEMILL_t_0.>", func(*natsgo.Msg) { made.Add(1) }); err != nil {
			t.Fatal(err)
		}
		if got := readIDs(t, top, n); !slices.IsSorted(got) || got[n-1] != n-1 {
			t.Errorf("the last of %d ids is %d", len(got), got[n-1])
		}
		if m := made.Load(); m != 1 {
			t.Errorf("%d consumers were made for %d messages", m, n)
		}
	})
}
