package nats_test

import (
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	natsgo "github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// appendOffsets appends one message of each given number of rows to an empty topic. Each row's id is its offset. It
// returns the ids.
func appendOffsets(t *testing.T, top source.Topic, sizes ...int) (all []int64) {
	t.Helper()
	for _, n := range sizes {
		for range n {
			all = append(all, int64(len(all)))
		}
		if _, err := top.Append(t.Context(), 0, ids(all[len(all)-n:]...), ""); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func openReusing(t *testing.T, top source.Topic, offset int64) source.Reader {
	t.Helper()
	r, err := top.Reader(t.Context(), 0, offset)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	source.AllowReuse(r)
	return r
}

func nextBatch(t *testing.T, r source.Reader, most int) tidemill.Batch {
	t.Helper()
	b, err := r.Next(within(t, 20*time.Second), most)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func idsOf(rec arrow.RecordBatch) []int64 { return rec.Column(0).(*array.Int64).Int64Values() }

// poisonFreeBuffers overwrites buffers that rows.Reused has free for messages of n ids.
func poisonFreeBuffers(n int) {
	var taken [8][]byte
	for i := range taken {
		taken[i] = rows.Reused.Allocate(8*n + 200)
		clear(taken[i])
	}
	for _, b := range taken {
		rows.Reused.Free(b)
	}
}

// A reader in the server's process returns the same batches as one on the network. A batch keeps its values until it is
// released, while the memory of its neighbors is overwritten.
func TestInProcessAndNetworkReadTheSame(t *testing.T) {
	const large = 30_000
	b := start(t, broker.Config{Listen: ":0", Unsynced: true})
	near, far := make1(t, stream(t, connect(t, b), nats.Config{})), make1(t, stream(t, dial(t, b.URL()), nats.Config{}))
	all := appendOffsets(t, near, slices.Repeat([]int{large, 1, large, 500, large, 100_000}, 4)...)
	for _, from := range []int64{0, 7, large + 1, int64(len(all)) - 1} {
		got, want := openReusing(t, near, from), openReusing(t, far, from)
		for _, r := range []source.Reader{got, want} {
			r.(source.CopyAvoidingReader).AvoidCopies(1)
		}
		var kept []tidemill.Batch
		for i := 0; got.Position() < int64(len(all)); i++ {
			g, w := nextBatch(t, got, 20_000), nextBatch(t, want, 20_000)
			if g.Range != w.Range || !g.Appended.Equal(w.Appended) || !array.RecordEqual(g.Rows, w.Rows) {
				t.Fatalf("batch %v differs from batch %v on the network", g.Range, w.Range)
			}
			if i%5 == 0 {
				kept = append(kept, g)
			} else {
				g.Rows.Release()
			}
			poisonFreeBuffers(large)
		}
		got.Close()
		poisonFreeBuffers(large)
		for _, k := range kept {
			if !slices.Equal(idsOf(k.Rows), all[k.Range.First:k.Range.Next]) {
				t.Fatalf("batch %v was overwritten before its release", k.Range)
			}
			k.Rows.Release()
		}
	}
}

// The caller of an ordinary reader may keep values after it has released their batch.
func TestOrdinaryReadersReuseNoMemory(t *testing.T) {
	const n = 30_000
	top := make1(t, stream(t, connect(t, start(t, broker.Config{Unsynced: true})), nats.Config{}))
	all := appendOffsets(t, top, n, n, n, n)
	var kept [][]int64
	for b, err := range source.Scan(t.Context(), top, 0, tidemill.Range{Next: 4 * n}, n) {
		if err != nil {
			t.Fatal(err)
		}
		kept = append(kept, idsOf(b.Rows))
	}
	poisonFreeBuffers(n)
	if !slices.Equal(slices.Concat(kept...), all) {
		t.Error("the values of released batches were overwritten")
	}
}

// recordingServer reports each in-process connection that it opens.
type recordingServer struct {
	natsgo.InProcessConnProvider
	opened chan net.Conn
}

func (s recordingServer) InProcessConn() (net.Conn, error) {
	c, err := s.InProcessConnProvider.InProcessConn()
	s.opened <- c
	return c, err
}

// Readers share one connection, replace it if it fails, and close it when the last of them is closed.
func TestReadersShareAndReplaceTheirConnection(t *testing.T) {
	const n = 100_000
	direct := connect(t, start(t, broker.Config{Unsynced: true}))
	server := recordingServer{direct.Opts.InProcessServer, make(chan net.Conn, 16)}
	nc, err := natsgo.Connect("", natsgo.InProcessServer(server))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	<-server.opened
	top := make1(t, stream(t, nc, nats.Config{}))
	all := appendOffsets(t, top, slices.Repeat([]int{n}, 16)...)
	readers := []source.Reader{openReusing(t, top, 0), openReusing(t, top, 0)}
	for at := 0; at < len(all); at += n {
		for _, r := range readers {
			b := nextBatch(t, r, n)
			if !slices.Equal(idsOf(b.Rows), all[at:at+n]) {
				t.Fatalf("other rows at offset %d", at)
			}
			b.Rows.Release()
		}
		if at == n {
			(<-server.opened).Close()
		}
	}
	for _, r := range readers {
		r.Close()
	}
	if len(server.opened) != 1 {
		t.Fatalf("%d connections replaced the failed one, want 1", len(server.opened))
	}
	if _, err := (<-server.opened).Write([]byte("PING\r\n")); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("a write after the last reader was closed returned %v, want a closed connection", err)
	}
}

// A scan fetches each message of its range once, and no other message.
func TestScanFetchesOnlyItsMessages(t *testing.T) {
	const n = 50_000
	nc := dial(t, start(t, broker.Config{Listen: ":0", Unsynced: true}).URL())
	top := make1(t, stream(t, nc, nats.Config{}))
	all := appendOffsets(t, top, slices.Repeat([]int{n}, 16)...)
	for _, c := range []struct {
		rng      tidemill.Range
		messages uint64
	}{
		{tidemill.Range{First: 0, Next: 10}, 1},
		{tidemill.Range{First: 3*n + 10, Next: 4 * n}, 1},
		{tidemill.Range{First: 3*n + 10, Next: 5*n + 1}, 3},
	} {
		before := nc.Stats().InBytes
		var got []int64
		for b, err := range source.Scan(t.Context(), top, 0, c.rng, 10_000) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, idsOf(b.Rows)...)
			if _, err := top.Info(t.Context()); err != nil { // a round trip gives the reader time to fetch too much
				t.Fatal(err)
			}
		}
		if !slices.Equal(got, all[c.rng.First:c.rng.Next]) {
			t.Errorf("other rows in %v", c.rng)
		}
		if fetched := (nc.Stats().InBytes - before) / (8 * n); fetched != c.messages {
			t.Errorf("a scan of %v fetched %d messages, want %d", c.rng, fetched, c.messages)
		}
	}
}
