package ps

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// scriptedPS records the ids of its pushes, and answers a pull with one value per id. Pulls of the job "stalled" never
// return, and requests of the job "refused" fail.
type scriptedPS struct {
	wire.PS
	mu     sync.Mutex
	pushed [][][]uint64
}

func (p *scriptedPS) Push(_ context.Context, req *wire.PushRequest) error {
	if req.Job == "refused" {
		return tidemill.ErrNotReady
	}
	var ids [][]uint64
	for _, table := range req.IDs {
		ids = append(ids, append([]uint64{}, table...))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pushed = append(p.pushed, ids)
	return nil
}

func (p *scriptedPS) Pull(ctx context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	if req.Job == "stalled" {
		<-ctx.Done()
		return ctx.Err()
	}
	*into = wire.PullReply{Rows: valuesOfIDs(req.IDs)}
	return nil
}

func valuesOfIDs(ids [][]uint64) [][]float32 {
	values := make([][]float32, len(ids))
	for t := range ids {
		for _, id := range ids[t] {
			values[t] = append(values[t], float32(id))
		}
	}
	return values
}

func pushOf(job string, ids [][]uint64) []*wire.PushRequest {
	return []*wire.PushRequest{{Header: wire.Header{Job: job}, Range: tidemill.Range{Next: 1}, IDs: ids, Grads: valuesOfIDs(ids)}}
}

func pullOf(job string, ids [][]uint64) *wire.PullRequest {
	return &wire.PullRequest{Header: wire.Header{Job: job}, IDs: ids}
}

// exchangeSite is a scriptedPS behind a gRPC server, and an Exchanger for it.
type exchangeSite struct {
	wire.Exchanger
	ps       *scriptedPS
	server   *grpc.Server
	listener *countingListener
	busy     atomic.Bool // the lane has work
}

func newExchangeSite(t *testing.T, most int) *exchangeSite {
	lis := bufconn.Listen(1 << 20)
	s := &exchangeSite{ps: new(scriptedPS), listener: &countingListener{Listener: lis}}
	s.server = rpc.NewServer(rpc.ServerConfig{MaxMessage: most, Authorize: func(context.Context, string) error { return nil }})
	RegisterWithin(s.server, s.ps, most)
	go func() { _ = s.server.Serve(s.listener) }()
	conn, err := rpc.Dial("ps:1", rpc.ClientConfig{MaxMessage: most, Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
	must(t, err)
	t.Cleanup(func() {
		conn.Close()
		s.server.Stop()
	})
	s.Exchanger = NewClientWithin(conn, most).(wire.RemotePS).Exchanges(t.Context(), s.busy.Load)
	return s
}

func randomIDs(r *rand.Rand, n int) []uint64 {
	ids := make([]uint64, n)
	for i := range ids {
		ids[i] = r.Uint64N(1 << 20)
	}
	return ids
}

// The server gets the ids that were pushed, whatever the stream has pulled before, and however the request travels.
func TestExchangeDeliversIDs(t *testing.T) {
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := rand.New(rand.NewPCG(seed, 1))
				s := newExchangeSite(t, []int{rpc.DefaultMaxMessage, 12 << 10}[seed%2])
				draw := func() [][]uint64 { return [][]uint64{randomIDs(r, r.IntN(3)), randomIDs(r, r.IntN(1000))} }
				var want [][][]uint64
				pulled := draw()
				for range 100 {
					ids, next := draw(), draw()
					for table := range ids {
						if r.IntN(4) > 0 {
							ids[table] = pulled[table]
						}
					}
					var reply wire.PullReply
					switch r.IntN(8) {
					case 0: // the stream is closed as unused
						<-time.After(time.Second)
					case 1: // an error ends the stream
						if err := s.Exchange(t.Context(), pushOf("refused", ids), pullOf("job", next), &reply); !errors.Is(err, tidemill.ErrNotReady) {
							t.Fatalf("a refused push gave %v", err)
						}
					case 2:
						must(t, s.Push(t.Context(), pushOf("job", ids)[0]))
						want = append(want, ids)
					}
					must(t, s.Exchange(t.Context(), pushOf("job", ids), pullOf("job", next), &reply))
					if !slices.EqualFunc(reply.Rows, valuesOfIDs(next), slices.Equal) {
						t.Fatal("the reply has other rows")
					}
					want, pulled = append(want, ids), next
				}
				if !reflect.DeepEqual(s.ps.pushed, want) {
					t.Errorf("the server got %d pushes that differ from the %d sent", len(s.ps.pushed), len(want))
				}
			})
		})
	}
}

// An id crosses the network once, with a value in each direction.
func TestExchangeOmitsPulledIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 10_000
		s, r := newExchangeSite(t, rpc.DefaultMaxMessage), rand.New(rand.NewPCG(1, 1))
		ids := [][]uint64{randomIDs(r, n)}
		must(t, s.Pull(t.Context(), pullOf("job", ids), new(wire.PullReply)))
		synctest.Wait()
		before := s.listener.bytes.Load()
		must(t, s.Exchange(t.Context(), pushOf("job", ids), pullOf("job", [][]uint64{randomIDs(r, n)}), new(wire.PullReply)))
		synctest.Wait()
		if got := (s.listener.bytes.Load() - before) / n; got != 8+4+4 {
			t.Errorf("the exchange took %d bytes per id", got)
		}
	})
}

// A stalled exchange delays no other call, and ends with its context. Idle streams do not hold up a server's shutdown.
func TestStalledExchange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ids := newExchangeSite(t, rpc.DefaultMaxMessage), [][]uint64{{1, 2}}
		ctx, cancel := context.WithCancel(t.Context())
		stalled := make(chan error)
		go func() {
			stalled <- s.Exchange(ctx, pushOf("stalled", ids), pullOf("stalled", ids), new(wire.PullReply))
		}()
		<-time.After(time.Minute)
		must(t, s.Exchange(t.Context(), pushOf("job", ids), pullOf("job", ids), new(wire.PullReply)))
		cancel()
		if err := <-stalled; !errors.Is(err, tidemill.ErrUnavailable) || len(s.ps.pushed) != 2 {
			t.Errorf("the cancelled exchange gave %v, and the server has %d pushes", err, len(s.ps.pushed))
		}
		began := time.Now()
		s.server.GracefulStop()
		if took := time.Since(began); took > 2*idleStreamCheck {
			t.Errorf("the shutdown took %v", took)
		}
	})
}

// A tag's sums travel in place of its outcomes, and a reply says whether the server accepts them.
func TestSumsOnTheWire(t *testing.T) {
	for _, sums := range [][]byte{nil, {3}} {
		push := pushOf("job", [][]uint64{{1}})[0]
		push.Tag = &wire.Tag{Outcomes: []byte{1}, Weights: []byte{2}, Sums: sums}
		m, err := encodePushRequest(push, new([]byte))
		must(t, err)
		tag, err := decodeTag(m.Tag)
		must(t, err)
		if !slices.Equal(tag.Sums, sums) || len(tag.Outcomes) != 1-len(sums) || len(tag.Weights) != 1-len(sums) {
			t.Errorf("a tag with the sums %v arrives as %+v", sums, tag)
		}
		pull, accepts := &wire.PullRequest{Bare: true}, sums != nil
		reply := wire.PullReply{Sums: !accepts}
		must(t, decodePullReply(encodePullReply(pull, &wire.PullReply{Sums: accepts}, new([]byte)), pull, &reply))
		if reply.Sums != accepts {
			t.Errorf("the reply announces sums: %t, want %t", reply.Sums, accepts)
		}
	}
}

// A stream outlasts a slow round, and ends soon after its lane has run out of work.
func TestStreamStaysOpenWhileItsLaneHasWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ids := newExchangeSite(t, rpc.DefaultMaxMessage), [][]uint64{{1, 2}}
		e := s.Exchanger.(*exchanger)
		s.busy.Store(true)
		must(t, s.Pull(t.Context(), pullOf("job", ids), new(wire.PullReply)))
		first := e.popIdleStream()
		e.putStream(first, true)
		<-time.After(time.Minute)
		must(t, s.Exchange(t.Context(), pushOf("job", ids), pullOf("job", ids), new(wire.PullReply)))
		if e.popIdleStream() != first {
			t.Fatal("the second exchange took another stream")
		}
		e.putStream(first, true)
		<-time.After(time.Minute)
		s.busy.Store(false)
		began := time.Now()
		s.server.GracefulStop()
		if took := time.Since(began); took > 2*idleStreamCheck {
			t.Errorf("the shutdown took %v", took)
		}
	})
}

func TestOmittedIDsMustBeKnown(t *testing.T) {
	for name, c := range map[string]struct {
		ids    [][]uint64
		tables []int32
		pulled [][]uint64
	}{
		"no pull":          {[][]uint64{nil}, []int32{0}, nil},
		"no such table":    {[][]uint64{nil}, []int32{1}, [][]uint64{{1}, {2}}},
		"negative table":   {[][]uint64{nil}, []int32{-1}, [][]uint64{{1}}},
		"ids are sent too": {[][]uint64{{3}}, []int32{0}, [][]uint64{{1}}},
		"a table twice":    {[][]uint64{nil}, []int32{0, 0}, [][]uint64{nil}},
	} {
		if err := restoreOmittedIDs(c.ids, c.tables, c.pulled); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzExchange sends two requests on one stream. Neither may make the server panic.
func FuzzExchange(f *testing.F) {
	s, w, c, ctx := edge(f)
	defer w.release()
	pull := encodePullRequest(&wire.PullRequest{Header: c.header(0, 1), IDs: make([][]uint64, len(w.model.Layout.Tables))})
	push, err := encodePushRequest(w.empty(c, 0, 1, tidemill.Range{Next: 1}), new([]byte))
	must(f, err)
	push.Pulled = []int32{0}
	encode := func(m proto.Message) []byte {
		b, err := encodeDetached(proto.Clone(m), rpc.DefaultMaxMessage)
		must(f, err)
		return *b
	}
	s.maxMessage = rpc.DefaultMaxMessage
	f.Add(encode(&pspb.ExchangeRequest{Pull: pull}), encode(&pspb.ExchangeRequest{Pushes: []*pspb.PushRequest{push}, Pull: pull}))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var last wire.PullRequest
		for _, data := range [][]byte{first, second} {
			if _, err := s.answerExchange(ctx, &rpc.RawIncomingMessage{Data: data}, &last); errors.Is(err, tidemill.ErrCorrupt) {
				t.Fatal(err)
			}
		}
	})
}

// The encoding is that of the generated code for pspb.Detached, and a shortened or extended message is refused.
func TestDetachedEncoding(t *testing.T) {
	want := &pspb.PullReply{Rows: [][]byte{{1, 2}, {}}, Blocks: []*pspb.Block{{Tensor: 3, Values: []byte{4}}}, Home: []byte{5}}
	encoded, err := encodeDetached(proto.Clone(want), 100)
	must(t, err)
	rest := marshal(t, &pspb.PullReply{Rows: [][]byte{{}, {}}, Blocks: []*pspb.Block{{Tensor: 3}}, Home: []byte{5}})
	b, got := []byte(*encoded), new(pspb.PullReply)
	if generated := marshal(t, &pspb.Detached{Message: rest, Fields: [][]byte{{1, 2}, {}, {4}}}); !slices.Equal(b, generated) {
		t.Errorf("got %v, want %v", b, generated)
	}
	if err := decodeDetached(b, got); err != nil || !proto.Equal(got, want) {
		t.Errorf("decoded %v, %v", got, err)
	}
	longer := append(slices.Clone(b), 2<<3|2, 0)
	for n := range len(longer) + 1 {
		if err := decodeDetached(longer[:n], got); n != len(b) && !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%d of %d bytes: %v", n, len(b), err)
		}
	}
}
