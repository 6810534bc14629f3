package topics

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/sourcetest"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// client returns a client of a node with an empty stream.
func client(t *testing.T) topicspb.TopicsClient {
	t.Helper()
	return clientOf(t, mem.New(mem.Config{}))
}

// clientOf returns a client of a node with the stream s, and closes s when the test ends.
func clientOf(t *testing.T, s source.Stream) topicspb.TopicsClient {
	t.Helper()
	lis := bufconn.Listen(1 << 20)
	srv := rpc.NewServer(rpc.ServerConfig{Authorize: func(context.Context, string) error { return nil }})
	Register(srv, s, func(context.Context, string) error { return nil })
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
		must(t, s.Close())
	})
	return topicspb.NewTopicsClient(conn)
}

// table returns rows [from, to) of an endless table with the columns in names, all int64, as an Arrow stream.
func table(t *testing.T, from, to int64, names ...string) []byte {
	t.Helper()
	var fields []arrow.Field
	for _, n := range names {
		fields = append(fields, arrow.Field{Name: n, Type: arrow.PrimitiveTypes.Int64, Nullable: true})
	}
	schema := arrow.NewSchema(fields, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for i := from; i < to; i++ {
		for k := range names {
			b.Field(k).(*array.Int64Builder).Append(i)
		}
	}
	rec := b.NewRecordBatch()
	defer rec.Release()
	var out bytes.Buffer
	w := ipc.NewWriter(&out, ipc.WithSchema(schema))
	must(t, w.Write(rec))
	must(t, w.Close())
	return out.Bytes()
}

// send sends the pieces of an input, and returns the response to the last one.
func send(t *testing.T, c topicspb.TopicsClient, in *topicspb.Input, pieces ...[]byte) (*topicspb.Stored, error) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stream, err := c.Produce(ctx)
	must(t, err)
	must(t, stream.Send(&topicspb.Rows{Input: in}))
	var last *topicspb.Stored
	for _, p := range pieces {
		_ = stream.Send(&topicspb.Rows{Rows: p}) // if Send fails, Recv returns the reason
		if last, err = stream.Recv(); err != nil {
			return nil, err
		}
	}
	return last, stream.CloseSend()
}

// An input with an id is stored once, however often and in whatever pieces it is sent. Rows without an id are appended
// every time.
func TestProduce(t *testing.T) {
	c := client(t)
	in := &topicspb.Input{Topic: "numbers", Partitions: 2, Id: "table:1"}
	got, err := send(t, c, in, table(t, 0, 10, "a"))
	if err != nil || got.GetRows() != 10 || !slices.Equal(got.GetNext(), []int64{5, 5}) {
		t.Fatalf("%v, %v", got, err)
	}
	got, err = send(t, c, in, table(t, 0, 7, "a"), table(t, 7, 15, "a", "b"))
	if err != nil || got.GetRows() != 5 || got.GetSkipped() != 10 || !slices.Equal(got.GetNext(), []int64{8, 7}) {
		t.Errorf("the same with more at its end: %v, %v", got, err)
	}
	got, err = send(t, c, &topicspb.Input{Topic: "numbers", Id: "table:2", Former: "table:1"}, table(t, 0, 16, "a"))
	if err != nil || got.GetRows() != 1 || got.GetSkipped() != 15 {
		t.Errorf("under another name: %v, %v", got, err)
	}
	for range 2 {
		if got, err = send(t, c, &topicspb.Input{Topic: "numbers"}, table(t, 0, 4, "a"), table(t, 0, 2, "a")); err != nil || got.GetRows() != 6 || got.GetSkipped() != 0 {
			t.Errorf("events: %v, %v", got, err)
		}
	}
	d, err := c.Describe(t.Context(), &topicspb.TopicRequest{Topic: "numbers"})
	if err != nil || d.GetPartitions() != 2 || d.GetNext()[0]+d.GetNext()[1] != 28 || len(d.GetSchema()) == 0 {
		t.Errorf("the topic is %v, %v", d, err)
	}
	if all, err := c.List(t.Context(), &topicspb.ListRequest{}); err != nil || !slices.Equal(all.GetTopics(), []string{"numbers"}) {
		t.Errorf("topics %v, %v", all, err)
	}
	_, err = c.Delete(t.Context(), &topicspb.TopicRequest{Topic: "numbers"})
	must(t, err)
	if _, err := c.Describe(t.Context(), &topicspb.TopicRequest{Topic: "numbers"}); !errors.Is(rpc.FromStatus(err), tidemill.ErrNotFound) {
		t.Errorf("a deleted topic: %v", err)
	}
}

func TestProduceRefuses(t *testing.T) {
	c := client(t)
	_, err := send(t, c, &topicspb.Input{Topic: "numbers"}, table(t, 0, 4, "a"))
	must(t, err)
	rows := table(t, 0, 4, "a")
	for what, in := range map[string]struct {
		input *topicspb.Input
		rows  []byte
	}{
		"a name":       {&topicspb.Input{Topic: "a/b"}, rows},
		"partitions":   {&topicspb.Input{Topic: "numbers", Partitions: 3}, rows},
		"a key column": {&topicspb.Input{Topic: "numbers", Key: "b"}, rows},
		"no rows":      {&topicspb.Input{Topic: "numbers"}, []byte("rows")},
		"cut rows":     {&topicspb.Input{Topic: "numbers"}, rows[:len(rows)/2]},
		"an id":        {&topicspb.Input{Topic: "numbers", Id: "a\nb"}, rows},
		"no input":     {nil, rows},
	} {
		if got, err := send(t, c, in.input, in.rows); !errors.Is(rpc.FromStatus(err), tidemill.ErrInvalid) {
			t.Errorf("%s: %v, %v", what, got, err)
		}
	}
	d, err := c.Describe(t.Context(), &topicspb.TopicRequest{Topic: "numbers"})
	if err != nil || d.GetNext()[0] != 4 {
		t.Errorf("rows that were refused are there: %v, %v", d, err)
	}
}

// An append whose second record batch is cut off must not acknowledge the first alone.
func TestAppendOfADamagedStream(t *testing.T) {
	c, whole := client(t), table(t, 0, 10, "id")
	r, err := ipc.NewReader(bytes.NewReader(whole))
	must(t, err)
	defer r.Release()
	rec, err := r.Read()
	must(t, err)
	schema, err := rows.EncodeSchema(rec.Schema())
	must(t, err)
	_, err = c.Create(t.Context(), &topicspb.Shape{Topic: "t", Partitions: 1, Schema: schema})
	must(t, err)
	var b bytes.Buffer
	w := ipc.NewWriter(&b, ipc.WithSchema(rec.Schema()))
	must(t, w.Write(rec))
	one := b.Len()
	must(t, w.Write(rec))
	for end := one + 1; end <= b.Len(); end++ {
		if at, err := c.Append(t.Context(), &topicspb.Batch{Topic: "t", Rows: b.Bytes()[:end]}); !errors.Is(err, tidemill.ErrInvalid) {
			t.Fatalf("with %d bytes of a second batch: appended %v, %v", end-one, at, err)
		}
	}
	at, err := c.Append(t.Context(), &topicspb.Batch{Topic: "t", Rows: b.Bytes()[:one]})
	if err != nil || at.GetFirst() != 0 || at.GetNext() != rec.NumRows() {
		t.Errorf("one batch: appended %v, %v", at, err)
	}
}

// The source.Write that a client attaches to an append over gRPC is stored with the rows in the node's stream.
func TestClientSendsWrites(t *testing.T) {
	ctx, s := t.Context(), mem.New(mem.Config{})
	r, err := ipc.NewReader(bytes.NewReader(table(t, 0, 3, "a")))
	must(t, err)
	defer r.Release()
	rec, err := r.Read()
	must(t, err)
	through, err := (&Client{clientOf(t, s)}).Create(ctx, "t", 2, rec.Schema())
	must(t, err)
	w := source.Write{Time: 7, Of: 9, Index: []int32{0, 3, 8}}
	_, err = source.AppendWithWriteHeader(ctx, through, 1, rec, "", w)
	must(t, err)
	top, err := s.Open(ctx, "t")
	must(t, err)
	if got := sourcetest.ReadWriteStamps(ctx, t, top, 1, 0, 10); !slices.Equal(got, sourcetest.ExpectedWriteStamps(w)) {
		t.Errorf("got %v", got)
	}
}
