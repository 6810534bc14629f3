package ps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// methodCount counts the successful calls of each method.
type methodCount struct {
	mu sync.Mutex
	n  map[string]int // guarded by mu
}

func (c *methodCount) Call(method string, code codes.Code, _ time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if code == codes.OK {
		c.n[method]++
	}
}

// connect starts a server with the given message size limit in bytes, and returns a connection that lasts until the
// test ends.
func connect(t testing.TB, most int, calls *methodCount, register func(*grpc.Server)) *grpc.ClientConn {
	t.Helper()
	lis := bufconn.Listen(1 << 20)
	cfg := rpc.ServerConfig{MaxMessage: most, Authorize: func(context.Context, string) error { return nil }}
	if calls != nil {
		cfg.Metrics = calls
	}
	srv := rpc.NewServer(cfg)
	register(srv)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = srv.Serve(lis)
	}()
	conn, err := rpc.Dial("ps:1", rpc.ClientConfig{MaxMessage: most, Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
	must(t, err)
	t.Cleanup(func() {
		conn.Close()
		srv.Stop()
		<-done
	})
	return conn
}

// TestPartsAreOne trains random jobs over connections whose message limit forces pulls and pushes to be split. The
// results must have the same bits as without splitting.
func TestPartsAreOne(t *testing.T) {
	const most = 300
	calls := &methodCount{n: map[string]int{}}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			w := randomWork(t, 600+seed, 0)
			defer w.release()
			whole := start(t, w.assignment(min(2, w.spec.Shards)), store(t), false)
			must(t, w.train(context.Background(), whole, 0, w.last(), false))
			c := start(t, w.assignment(min(2, w.spec.Shards)), store(t), false)
			own := c.ps
			c.ps = nil
			for _, s := range c.servers {
				c.ps = append(c.ps, NewClientWithin(connect(t, most, calls, func(r *grpc.Server) { RegisterWithin(r, s, most) }), most))
			}
			must(t, w.train(context.Background(), c, 0, w.last(), true))
			c.ps = own // the remaining calls cannot be split, so bypass the limited connection
			if got, want := w.end(t, c, 1), w.end(t, whole, 1); !reflect.DeepEqual(got, want) {
				t.Errorf("in parts: %s\n%+v\nwhole: %s\n%+v", got.digest, got, want.digest, want)
			}
		})
	}
	if calls.n[pspb.PS_PullParts_FullMethodName] == 0 || calls.n[pspb.PS_PushParts_FullMethodName] == 0 {
		t.Errorf("nothing went in parts: %v", calls.n)
	}
}

// pushed counts the pushes that reach a server.
type pushed struct {
	wire.PS
	n int
}

func (p *pushed) Push(context.Context, *wire.PushRequest) error {
	p.n++
	return nil
}

// TestHalfAPushIsNone checks that a split push that is interrupted, or differs from its declared size, never reaches
// the server.
func TestHalfAPushIsNone(t *testing.T) {
	var server pushed
	conn := connect(t, 1000, nil, func(r *grpc.Server) { RegisterWithin(r, &server, 1000) })
	b, err := proto.Marshal(&pspb.PushRequest{Header: &pspb.Header{Job: "j"}, Next: 5, Grads: [][]byte{make([]byte, 4000)}})
	must(t, err)
	size := int64(len(b))
	for name, parts := range map[string][]*pspb.Part{
		"none":         nil,
		"some":         {{Of: b[:900], Size: size}, {Of: b[900:1800]}},
		"more":         {{Of: b[:900], Size: 900}, {Of: b[900:1800]}},
		"others":       {{Of: []byte{255, 255, 255}, Size: 3}},
		"less than 0":  {{Of: b[:900], Size: -1}},
		"far too many": {{Of: b[:900], Size: 1 << 40}},
	} {
		stream, err := pspb.NewPSClient(conn).PushParts(t.Context())
		must(t, err)
		for _, p := range parts {
			if err := stream.Send(p); err != nil {
				break // the server has rejected the push
			}
		}
		if _, err = stream.CloseAndRecv(); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	stream, err := pspb.NewPSClient(conn).PushParts(ctx)
	must(t, err)
	small, err := proto.Marshal(&pspb.PushRequest{Header: &pspb.Header{Job: "j"}, Next: 5})
	must(t, err)
	must(t, stream.Send(&pspb.Part{Of: small, Size: int64(len(small))}))
	cancel() // the worker dies before it closes the stream
	if err := stream.RecvMsg(new(pspb.PushReply)); err == nil {
		t.Error("a push without an end is answered")
	}
	if server.n != 0 {
		t.Errorf("%d pushes arrived", server.n)
	}
	must(t, NewClientWithin(conn, 1000).Push(t.Context(), &wire.PushRequest{
		Header: wire.Header{Job: "j"}, Range: tidemill.Range{Next: 5}, IDs: [][]uint64{make([]uint64, 500)}, Grads: [][]float32{make([]float32, 500)},
	}))
	if server.n != 1 {
		t.Errorf("%d pushes arrived after a whole one", server.n)
	}
}

// Parts have the largest allowed size, and joining them restores the original bytes.
func TestCut(t *testing.T) {
	for _, n := range []int{0, 1, 68, 69, 1000} {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(i)
		}
		var parts []*pspb.Part
		must(t, sendInParts(b, 100, func(p *pspb.Part) error {
			if proto.Size(p) > 100 {
				t.Errorf("a part of %d bytes", proto.Size(p))
			}
			parts = append(parts, p)
			return nil
		}))
		if want := max(1, (n+67)/68); len(parts) != want {
			t.Errorf("%d bytes in %d parts, not %d", n, len(parts), want)
		}
		got, err := joinMessageParts(func() (*pspb.Part, error) {
			if len(parts) == 0 {
				return nil, io.EOF
			}
			p := parts[0]
			parts = parts[1:]
			return p, nil
		})
		must(t, err)
		if string(got) != string(b) {
			t.Errorf("%d bytes came as %d others", n, len(got))
		}
	}
}
