package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/store/wire"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeTrainer is a coordinator that leaves all decisions to the test, and a commander that echoes its request.
type fakeTrainer struct {
	refuse error
	links  chan *fakeLink
}

type fakeLink struct {
	member  string
	ctx     context.Context
	end     context.CancelFunc
	reports chan said
	grants  chan wire.Grant
}

type said struct {
	job    string
	report wire.Report
}

func (d *fakeTrainer) Connect(ctx context.Context, member string) (wire.Link, error) {
	if d.refuse != nil {
		return nil, d.refuse
	}
	ctx, end := context.WithCancel(ctx)
	l := &fakeLink{member: member, ctx: ctx, end: end, reports: make(chan said, 1000), grants: make(chan wire.Grant, 1000)}
	d.links <- l
	return l, nil
}

func (l *fakeLink) Send(job string, r *wire.Report) error {
	if l.ctx.Err() != nil {
		return fmt.Errorf("gone: %w", tidemill.ErrUnavailable)
	}
	if job == "unknown" {
		return fmt.Errorf("no job: %w", tidemill.ErrNotFound)
	}
	c := *r
	c.Offers = append([]wire.Offer(nil), r.Offers...)
	l.reports <- said{job, c}
	return nil
}

func (l *fakeLink) Recv() (wire.Grant, error) {
	select {
	case g := <-l.grants:
		return g, nil
	case <-l.ctx.Done():
		return wire.Grant{}, fmt.Errorf("gone: %w", tidemill.ErrUnavailable)
	}
}

func (l *fakeLink) Close() { l.end() }

// dial serves d until the test ends.
func dial(t testing.TB, d *fakeTrainer) (conn *grpc.ClientConn, stop func()) {
	t.Helper()
	lis := bufconn.Listen(1 << 20)
	srv := rpc.NewServer(rpc.ServerConfig{Authorize: func(context.Context, string) error { return nil }})
	Register(srv, d)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = srv.Serve(lis)
	}()
	conn, err := rpc.Dial("trainer:1", rpc.ClientConfig{Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
	check(t, err)
	t.Cleanup(func() {
		conn.Close()
		srv.Stop()
		<-done
	})
	return conn, srv.Stop
}

// both runs a test against a fakeTrainer, once in process and once over gRPC.
func both(t *testing.T, f func(t *testing.T, d *fakeTrainer, c wire.Coordinator)) {
	t.Run("in process", func(t *testing.T) {
		d := &fakeTrainer{links: make(chan *fakeLink, 10)}
		f(t, d, d)
	})
	t.Run("gRPC", func(t *testing.T) {
		d := &fakeTrainer{links: make(chan *fakeLink, 10)}
		conn, _ := dial(t, d)
		f(t, d, NewClient(conn))
	})
}

func anyReport(r *rapid.T) wire.Report {
	offset := rapid.Int64Range(0, 1<<40)
	rep := wire.Report{
		Generation: rapid.Uint64().Draw(r, "generation"), Partition: rapid.IntRange(0, maxPartitions-1).Draw(r, "partition"), Epoch: rapid.Uint64().Draw(r, "epoch"),
		Joined: rapid.Bool().Draw(r, "joined"), Next: offset.Draw(r, "next"), Acked: offset.Draw(r, "acked"),
		AtEnd: rapid.Bool().Draw(r, "at end"), End: offset.Draw(r, "end"), Torn: rapid.Bool().Draw(r, "torn"), Fault: rapid.String().Draw(r, "fault"),
	}
	for range rapid.IntRange(0, 3).Draw(r, "offers") {
		rep.Offers = append(rep.Offers, wire.Offer{
			First: offset.Draw(r, "first"), Step: rapid.Int64Range(1, 1000).Draw(r, "step"), Count: rapid.Int64Range(0, 1000).Draw(r, "count"),
		})
	}
	rep.Fault = strings.ToValidUTF8(rep.Fault, "")
	return rep
}

func anyGrant(r *rapid.T) wire.Grant {
	offset := rapid.Int64Range(0, 1<<40)
	g := wire.Grant{
		Job: "job", Generation: rapid.Uint64().Draw(r, "generation"), Partition: rapid.IntRange(0, maxPartitions-1).Draw(r, "partition"),
		Epoch: rapid.Uint64().Draw(r, "epoch"), Next: offset.Draw(r, "next"),
		Run: tidemill.Run{Round: offset.Draw(r, "round"), Count: rapid.Int64Range(0, 1000).Draw(r, "count")},
	}
	p := 0
	for range rapid.IntRange(0, 3).Draw(r, "parts") {
		p += rapid.IntRange(1, 5).Draw(r, "skip")
		g.Run.Parts = append(g.Run.Parts, tidemill.PartRun{Partition: p, First: offset.Draw(r, "first"), Step: rapid.Int64Range(1, 1000).Draw(r, "step")})
	}
	return g
}

// All reports and grants on a link arrive unchanged and in order.
func TestLinkCarries(t *testing.T) {
	both(t, func(t *testing.T, d *fakeTrainer, c wire.Coordinator) {
		worker, err := c.Connect(context.Background(), "w1")
		check(t, err)
		defer worker.Close()
		trainerSide := <-d.links
		if trainerSide.member != "w1" {
			t.Errorf("member %q", trainerSide.member)
		}
		rapid.Check(t, func(r *rapid.T) {
			for range rapid.IntRange(1, 4).Draw(r, "n") {
				rep := anyReport(r)
				check(t, worker.Send("job", &rep))
				if got := <-trainerSide.reports; got.job != "job" || !reflect.DeepEqual(got.report, rep) {
					r.Fatalf("report %+v arrived as %+v", rep, got)
				}
				g := anyGrant(r)
				trainerSide.grants <- g
				if got, err := worker.Recv(); err != nil || !reflect.DeepEqual(got, g) {
					r.Fatalf("grant %+v arrived as %+v, %v", g, got, err)
				}
			}
		})
	})
}

// A link accepts reports from several goroutines, and preserves each goroutine's order.
func TestManyTalkAtOnce(t *testing.T) {
	both(t, func(t *testing.T, d *fakeTrainer, c wire.Coordinator) {
		worker, err := c.Connect(context.Background(), "w1")
		check(t, err)
		defer worker.Close()
		trainerSide := <-d.links
		const loops, each = 8, 50
		var wg sync.WaitGroup
		for p := range loops {
			wg.Go(func() {
				for i := range each {
					if err := worker.Send("job", &wire.Report{Partition: p, Next: int64(i)}); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		var next [loops]int64
		for range loops * each {
			got := (<-trainerSide.reports).report
			if got.Next != next[got.Partition] {
				t.Fatalf("partition %d says %d, and %d is next", got.Partition, got.Next, next[got.Partition])
			}
			next[got.Partition]++
		}
		wg.Wait()
	})
}

// Both sides notice the end of a link, whichever side closes it.
func TestLinkEnds(t *testing.T) {
	both(t, func(t *testing.T, d *fakeTrainer, c wire.Coordinator) {
		ctx, cancel := context.WithCancel(context.Background())
		connect := func(ctx context.Context) (wire.Link, *fakeLink) {
			l, err := c.Connect(ctx, "w1")
			check(t, err)
			return l, <-d.links
		}
		for name, end := range map[string]func(wire.Link, *fakeLink){
			"the worker":  func(w wire.Link, _ *fakeLink) { w.Close() },
			"the trainer": func(_ wire.Link, d *fakeLink) { d.end() },
			"the context": func(wire.Link, *fakeLink) { cancel() },
		} {
			worker, trainerSide := connect(context.Background())
			if name == "the context" {
				worker.Close()
				worker, trainerSide = connect(ctx)
			}
			end(worker, trainerSide)
			if g, err := worker.Recv(); !errors.Is(err, tidemill.ErrUnavailable) {
				t.Errorf("%s ended the link, and Recv gives %v, %v", name, g, err)
			}
			<-trainerSide.ctx.Done()
			if err := worker.Send("job", &wire.Report{}); !errors.Is(err, tidemill.ErrUnavailable) {
				t.Errorf("%s ended the link, and Send gives %v", name, err)
			}
			worker.Close()
		}
	})
}

// A link is refused if the trainer does not lead, or if the worker has no name.
func TestLinkRefused(t *testing.T) {
	d := &fakeTrainer{links: make(chan *fakeLink, 10), refuse: fmt.Errorf("another one leads: %w", tidemill.ErrNotReady)}
	conn, stop := dial(t, d)
	c := NewClient(conn)
	ctx := context.Background()
	if _, err := c.Connect(ctx, "w1"); !errors.Is(err, tidemill.ErrNotReady) {
		t.Errorf("refused: %v", err)
	}
	if _, err := c.Connect(ctx, "../w1"); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("bad name: %v", err)
	}
	d.refuse = nil
	for name, bad := range map[string]*wire.Report{
		"partition": {Partition: -1}, "offset": {Next: -5}, "offer": {Offers: []wire.Offer{{First: 1 << 62, Step: 1 << 62, Count: 4}}},
	} {
		l, err := c.Connect(ctx, "w1")
		check(t, err)
		check(t, l.Send("job", bad))
		if _, err := l.Recv(); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("bad %s: %v", name, err)
		}
		<-(<-d.links).ctx.Done()
		l.Close()
	}
	l, err := c.Connect(ctx, "w1")
	check(t, err)
	check(t, l.Send("unknown", &wire.Report{}))
	if _, err := l.Recv(); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("unknown job: %v", err)
	}
	l.Close()
	l, err = c.Connect(ctx, "w1")
	check(t, err)
	stop()
	if _, err := l.Recv(); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("cut off: %v", err)
	}
	l.Close()
	if _, err := c.Connect(ctx, "w1"); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("no server: %v", err)
	}
}

// A stream whose first message is not a hello is refused. A stream without messages ends normally.
func TestHello(t *testing.T) {
	conn, _ := dial(t, &fakeTrainer{links: make(chan *fakeLink, 10)})
	for name, first := range map[string]*trainerpb.Up{
		"a report": {Kind: &trainerpb.Up_Report{Report: &trainerpb.Report{Job: "job"}}},
		"nothing":  {},
	} {
		s, err := trainerpb.NewTrainerClient(conn).Link(t.Context())
		check(t, err)
		check(t, s.Send(first))
		if _, err := s.Recv(); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%s first: %v", name, err)
		}
	}
	s, err := trainerpb.NewTrainerClient(conn).Link(t.Context())
	check(t, err)
	check(t, s.CloseSend())
	if m, err := s.Recv(); err == nil {
		t.Errorf("nothing at all: %v", m)
	}
}

// A long fault is truncated, and the report is not refused.
func TestLongFault(t *testing.T) {
	m := encodeReport("job", &wire.Report{Fault: strings.Repeat("é", maxFault)})
	if _, err := proto.Marshal(m); err != nil {
		t.Fatal(err)
	}
	if _, r, err := decodeReport(m); err != nil || len(r.Fault) < maxFault-4 {
		t.Errorf("%d bytes of it arrived: %v", len(r.Fault), err)
	}
}

// Any message is either refused, or decodes to a value that survives another round trip unchanged.
func FuzzMessages(f *testing.F) {
	for _, m := range []proto.Message{
		encodeReport("job", &wire.Report{Joined: true, Next: 3, Offers: []wire.Offer{{First: 1, Step: 2, Count: 3}}, Fault: "x"}),
		encodeGrant(&wire.Grant{Job: "job", Run: tidemill.Run{Round: 1, Count: 2, Parts: []tidemill.PartRun{{First: 1, Step: 2}, {Partition: 3, Step: 1}}}, Next: 9}),
	} {
		b, err := proto.Marshal(m)
		check(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var up trainerpb.Report
		if proto.Unmarshal(data, &up) == nil {
			if job, r, err := decodeReport(&up); err == nil {
				job2, r2, err := decodeReport(encodeReport(job, r))
				if err != nil || job2 != job || !reflect.DeepEqual(r, r2) {
					t.Fatalf("%+v became %+v, %v", r, r2, err)
				}
			}
		}
		var down trainerpb.Grant
		if proto.Unmarshal(data, &down) == nil {
			if g, err := decodeGrant(&down); err == nil {
				if g2, err := decodeGrant(encodeGrant(&g)); err != nil || !reflect.DeepEqual(g, g2) {
					t.Fatalf("%+v became %+v, %v", g, g2, err)
				}
			}
		}
	})
}
