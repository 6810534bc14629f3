package remoteblob

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zeebo/xxh3"
	"go.uber.org/goleak"
	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/store/snapshot/storepb"
	"github.com/tidemill/tidemill/internal/store/snapshot/storetest"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	goleak.VerifyTestMain(m)
}

// serve serves b in this process until the test ends. It returns a connection to the server and a function that aborts
// all calls.
func serve(t *testing.T, b *blob.Bucket) (*grpc.ClientConn, func()) {
	lis := bufconn.Listen(1 << 20)
	srv := rpc.NewServer(rpc.ServerConfig{Authorize: func(context.Context, string) error { return nil }})
	storepb.RegisterStoreServer(srv, NewServer(b, BlobAuthorizers{}))
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = srv.Serve(lis)
	}()
	conn, err := rpc.Dial("store:1", rpc.ClientConfig{Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		conn.Close()
		srv.Stop()
		<-done
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return conn, srv.Stop
}

func TestStore(t *testing.T) {
	t.Run("Memory", func(t *testing.T) {
		storetest.Run(t, storetest.Options{AnyName: true}, func(t *testing.T) *blob.Bucket {
			conn, _ := serve(t, memblob.OpenBucket(nil))
			return Open(conn)
		})
	})
	t.Run("Files", func(t *testing.T) {
		storetest.Run(t, storetest.Options{}, func(t *testing.T) *blob.Bucket {
			b, err := fileblob.Open(filepath.Join(t.TempDir(), "store"), fileblob.Options{})
			if err != nil {
				t.Fatal(err)
			}
			conn, _ := serve(t, b)
			return Open(conn)
		})
	})
}

// Each listing reports to a remote client whether the store's disk is nearly full.
func TestCrowded(t *testing.T) {
	var crowded atomic.Bool
	there, err := fileblob.Open(t.TempDir(), fileblob.Options{Crowded: crowded.Load})
	if err != nil {
		t.Fatal(err)
	}
	conn, _ := serve(t, there)
	b := Open(conn)
	defer b.Close()
	for _, want := range []bool{false, true, false} {
		crowded.Store(want)
		if _, _, err := b.ListPage(t.Context(), blob.FirstPageToken, 1, nil); err != nil {
			t.Fatal(err)
		}
		if got := diskspace.IsNearlyFull(b); got != want {
			t.Errorf("crowded: %v, want %v", got, want)
		}
	}
}

// TestKinds checks that errors keep their kind from the served bucket to the client.
func TestKinds(t *testing.T) {
	ctx := context.Background()
	files, err := fileblob.Open(filepath.Join(t.TempDir(), "store"), fileblob.Options{})
	if err != nil {
		t.Fatal(err)
	}
	conn, stop := serve(t, files)
	b := Open(conn)
	defer b.Close()
	only := &blob.WriterOptions{IfNotExist: true}
	if err := b.WriteAll(ctx, "a", nil, only); err != nil {
		t.Fatal(err)
	}
	if err := b.WriteAll(ctx, "a", nil, only); !errors.Is(err, tidemill.ErrExists) {
		t.Errorf("create of a taken name: %v", err)
	}
	if _, err := b.ReadAll(ctx, "b"); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("read of nothing: %v", err)
	}
	if err := b.WriteAll(ctx, "../a", nil, nil); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("write outside: %v", err)
	}
	if err := b.WriteAll(ctx, "m", nil, &blob.WriterOptions{Metadata: map[string]string{"k": "v"}}); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("write with metadata: %v", err)
	}
	stop()
	if err := b.WriteAll(ctx, "c", nil, nil); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("write without a server: %v", err)
	}
	if _, err := b.ReadAll(ctx, "a"); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("read without a server: %v", err)
	}
}

// TestUnconfirmed sends Put streams with a missing or wrong final message. None of them may create a blob.
func TestUnconfirmed(t *testing.T) {
	head := &storepb.PutRequest{Part: &storepb.PutRequest_Head{Head: &storepb.PutHead{Name: "x"}}}
	chunk := &storepb.PutRequest{Part: &storepb.PutRequest_Chunk{Chunk: []byte("bytes")}}
	sum := xxh3.HashString128("bytes").Bytes()
	tail := func(size int64, sum []byte) *storepb.PutRequest {
		return &storepb.PutRequest{Part: &storepb.PutRequest_Tail{Tail: &storepb.PutTail{Size: size, Xxh3: sum}}}
	}
	for _, c := range []struct {
		name  string
		parts []*storepb.PutRequest
		kind  error // expected error kind; nil if the put must succeed
	}{
		{"whole", []*storepb.PutRequest{head, chunk, tail(5, sum[:])}, nil},
		{"no tail", []*storepb.PutRequest{head, chunk}, tidemill.ErrInvalid},
		{"nothing", nil, tidemill.ErrInvalid},
		{"no head", []*storepb.PutRequest{chunk}, tidemill.ErrInvalid},
		{"two heads", []*storepb.PutRequest{head, head}, tidemill.ErrInvalid},
		{"empty part", []*storepb.PutRequest{head, {}}, tidemill.ErrInvalid},
		{"wrong size", []*storepb.PutRequest{head, chunk, tail(4, sum[:])}, tidemill.ErrCorrupt},
		{"wrong sum", []*storepb.PutRequest{head, chunk, tail(5, make([]byte, 16))}, tidemill.ErrCorrupt},
		{"a chunk less", []*storepb.PutRequest{head, tail(5, sum[:])}, tidemill.ErrCorrupt},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := memblob.OpenBucket(nil)
			conn, _ := serve(t, mem)
			stream, err := storepb.NewStoreClient(conn).Put(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range c.parts {
				if err := stream.Send(p); err != nil && !errors.Is(err, io.EOF) {
					t.Fatal(err)
				}
			}
			if _, err := stream.CloseAndRecv(); !errors.Is(err, c.kind) {
				t.Errorf("it ended with %v, want %v", err, c.kind)
			}
			if ok, err := mem.Exists(context.Background(), "x"); err != nil || ok != (c.kind == nil) {
				t.Errorf("afterwards the blob exists: %v, %v", ok, err)
			}
		})
	}
}

// TestCutOff stops the server in the middle of a put and of a get.
func TestCutOff(t *testing.T) {
	ctx := context.Background()
	mem := memblob.OpenBucket(nil)
	if err := mem.WriteAll(ctx, "big", make([]byte, 16<<20), nil); err != nil {
		t.Fatal(err)
	}
	conn, stop := serve(t, mem)
	b := Open(conn)
	defer b.Close()
	w, err := b.NewWriter(ctx, "x", &blob.WriterOptions{ContentType: contentType})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(make([]byte, chunkBytes+1)); err != nil {
		t.Fatal(err)
	}
	r, err := b.NewReader(ctx, "big", nil)
	if err != nil {
		t.Fatal(err)
	}
	stop()
	if err := w.Close(); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("close of a put that was cut off: %v", err)
	}
	if n, err := io.Copy(io.Discard, r); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("a get that was cut off gave %d bytes and %v", n, err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	if ok, err := mem.Exists(ctx, "x"); ok || err != nil {
		t.Errorf("a put that was cut off left a blob: %v, %v", ok, err)
	}
}

// TestShortAnswer makes a server end its response early, as it might if the blob were replaced during the read.
func TestShortAnswer(t *testing.T) {
	for _, c := range []struct {
		name  string
		parts []*storepb.GetReply
	}{
		{"no info", nil},
		{"chunk first", []*storepb.GetReply{{Part: &storepb.GetReply_Chunk{Chunk: []byte("x")}}}},
		{"too little", []*storepb.GetReply{{Part: &storepb.GetReply_Info{Info: newBlobInfo(10, time.Unix(1, 0))}}, {Part: &storepb.GetReply_Chunk{Chunk: []byte("x")}}}},
		{"too much", []*storepb.GetReply{{Part: &storepb.GetReply_Info{Info: newBlobInfo(2, time.Unix(1, 0))}}, {Part: &storepb.GetReply_Chunk{Chunk: []byte("xyz")}}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			lis := bufconn.Listen(1 << 20)
			srv := grpc.NewServer()
			storepb.RegisterStoreServer(srv, &getter{parts: c.parts})
			done := make(chan struct{})
			go func() {
				defer close(done)
				_ = srv.Serve(lis)
			}()
			conn, err := rpc.Dial("store:1", rpc.ClientConfig{Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				conn.Close()
				srv.Stop()
				<-done
			}()
			b := Open(conn)
			defer b.Close()
			if got, err := b.ReadAll(context.Background(), "x"); err == nil {
				t.Errorf("it was taken for %d bytes", len(got))
			}
		})
	}
}

// getter is a fake server that answers every Get with the same messages.
type getter struct {
	storepb.UnimplementedStoreServer
	parts []*storepb.GetReply
}

func (g *getter) Get(_ *storepb.GetRequest, stream grpc.ServerStreamingServer[storepb.GetReply]) error {
	for _, p := range g.parts {
		if err := stream.Send(p); err != nil {
			return err
		}
	}
	return nil
}

// FuzzPut sends the server Put streams with arbitrary bytes. A blob must appear only if the size and checksum match,
// and must then contain exactly the bytes sent.
func FuzzPut(f *testing.F) {
	f.Add([]byte("abc"), []byte("def"), int64(6), true)
	f.Add([]byte(""), []byte(""), int64(0), true)
	f.Add([]byte("abc"), []byte("def"), int64(5), false)
	f.Fuzz(func(t *testing.T, one, two []byte, size int64, right bool) {
		want := append(bytes.Clone(one), two...)
		sum := xxh3.Hash128(want).Bytes()
		if !right {
			sum[0] ^= 1
		}
		mem := memblob.OpenBucket(nil)
		defer mem.Close()
		stream := &puts{parts: []*storepb.PutRequest{
			{Part: &storepb.PutRequest_Head{Head: &storepb.PutHead{Name: "x", CreateOnly: true}}},
			{Part: &storepb.PutRequest_Chunk{Chunk: one}}, {Part: &storepb.PutRequest_Chunk{Chunk: two}},
			{Part: &storepb.PutRequest_Tail{Tail: &storepb.PutTail{Size: size, Xxh3: sum[:]}}},
		}}
		err := NewServer(mem, BlobAuthorizers{}).Put(stream)
		got, readErr := mem.ReadAll(context.Background(), "x")
		if ok := right && size == int64(len(want)); ok != (err == nil) || ok != (readErr == nil) || ok && !bytes.Equal(got, want) {
			t.Fatalf("put: %v; then %q, %v", err, got, readErr)
		}
	})
}

// puts is a fake server-side Put stream that delivers a fixed list of messages.
type puts struct {
	grpc.ServerStream
	parts []*storepb.PutRequest
}

func (p *puts) Context() context.Context { return context.Background() }

func (p *puts) Recv() (*storepb.PutRequest, error) {
	if len(p.parts) == 0 {
		return nil, io.EOF
	}
	next := p.parts[0]
	p.parts = p.parts[1:]
	return next, nil
}

func (p *puts) RecvMsg(m any) error {
	next, err := p.Recv()
	if err == nil {
		into := m.(*rpc.ZeroCopyIncomingMessage).Message
		proto.Reset(into)
		proto.Merge(into, next)
	}
	return err
}

func (p *puts) SendAndClose(*storepb.PutReply) error { return nil }

// A blob arrives intact for blob sizes and write sizes around both chunk sizes.
func TestSizesAroundChunks(t *testing.T) {
	conn, _ := serve(t, memblob.OpenBucket(nil))
	b := Open(conn)
	defer b.Close()
	data := make([]byte, 2*chunkBytes)
	for i := range data {
		data[i] = byte(i % 251)
	}
	for _, edge := range []int{smallChunkBytes, chunkBytes, smallChunkBytes + chunkBytes} {
		for size := edge - 1; size <= edge+1; size++ {
			for _, each := range []int{1000, smallChunkBytes, size} {
				w, err := b.NewWriter(t.Context(), "blob", &blob.WriterOptions{ContentType: contentType})
				if err != nil {
					t.Fatal(err)
				}
				for piece := range slices.Chunk(data[:size], each) {
					_, werr := w.Write(piece)
					err = errors.Join(err, werr)
				}
				if err = errors.Join(err, w.Close()); err != nil {
					t.Fatal(err)
				}
				if got, err := b.ReadAll(t.Context(), "blob"); err != nil || !bytes.Equal(got, data[:size]) {
					t.Errorf("%d bytes in writes of %d: read %d, %v", size, each, len(got), err)
				}
			}
		}
	}
}
