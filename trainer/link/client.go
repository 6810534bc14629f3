package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// NewClient returns a worker's client of the trainer at the other end of conn. The caller still owns conn. The client
// is safe for concurrent use. tidemill.ErrNotReady means that another trainer leads, and tidemill.ErrUnavailable that
// this one cannot be reached.
func NewClient(conn grpc.ClientConnInterface) wire.Coordinator {
	return &grpcClient{trainerpb.NewTrainerClient(conn)}
}

type grpcClient struct{ trainer trainerpb.TrainerClient }

// Connect implements wire.Coordinator. It returns once the trainer has accepted the link.
func (c *grpcClient) Connect(ctx context.Context, member string) (wire.Link, error) {
	ctx, cancel := context.WithCancel(ctx)
	stream, err := c.trainer.Link(ctx)
	if err != nil {
		cancel()
		return nil, rpc.Failed("connect", err)
	}
	l := &remoteLink{stream: stream, cancel: cancel}
	if err := l.sendToTrainer(&trainerpb.Up{Kind: &trainerpb.Up_Hello{Hello: &trainerpb.Hello{Member: member, TakesRows: true}}}); err != nil && !errors.Is(err, io.EOF) {
		l.Close()
		return nil, rpc.Failed("connect", err)
	}
	// A refused stream has neither headers nor an error here. Recv returns the reason.
	head, err := stream.Header()
	if err == nil && head == nil {
		if _, err = stream.Recv(); err == nil || errors.Is(err, io.EOF) {
			err = fmt.Errorf("the trainer ended the link: %w", tidemill.ErrUnavailable)
		}
	}
	if err != nil {
		l.Close()
		return nil, rpc.Failed("connect", err)
	}
	return l, nil
}

// remoteLink is a worker's end of a stream. Send may be called by several goroutines, Recv by one
// at a time.
type remoteLink struct {
	stream  grpc.BidiStreamingClient[trainerpb.Up, trainerpb.Down]
	cancel  context.CancelFunc
	mu      sync.Mutex // held while sending
	parcels rowsDecoder
}

func (l *remoteLink) sendToTrainer(m *trainerpb.Up) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stream.Send(m)
}

// Send implements wire.Link. It does not wait for the trainer to receive the report.
func (l *remoteLink) Send(job string, r *wire.Report) error {
	err := l.sendToTrainer(&trainerpb.Up{Kind: &trainerpb.Up_Report{Report: encodeReport(job, r)}})
	if errors.Is(err, io.EOF) { // Recv returns the reason
		return fmt.Errorf("trainer: report: the link has ended: %w", tidemill.ErrUnavailable)
	}
	if err != nil {
		return rpc.Failed("report", err)
	}
	return nil
}

// Recv implements wire.Link.
func (l *remoteLink) Recv() (wire.Grant, error) {
	var sent [2][]tidemill.Batch // the rows that have arrived for the next grant, by earlierRowsFlagToIndex
	for {
		m, err := l.stream.Recv()
		if errors.Is(err, io.EOF) {
			return wire.Grant{}, fmt.Errorf("trainer: the link has ended: %w", tidemill.ErrUnavailable)
		}
		if err != nil {
			return wire.Grant{}, rpc.Failed("grant", err)
		}
		if m.GetParcel() == nil {
			g, err := decodeGrant(m.GetGrant())
			if err != nil {
				l.cancel()
			}
			g.Rows, g.Earlier = sent[0], sent[1]
			return g, err
		}
		b, err := l.parcels.decode(m.GetParcel())
		if err != nil {
			l.cancel()
			return wire.Grant{}, err
		}
		kind := earlierRowsFlagToIndex(m.GetParcel().GetEarlier())
		sent[kind] = append(sent[kind], b)
	}
}

// Close implements wire.Link.
func (l *remoteLink) Close() { l.cancel() }

func encodeReport(job string, r *wire.Report) *trainerpb.Report {
	m := &trainerpb.Report{
		Job: job, Generation: r.Generation, Partition: int32(r.Partition), Epoch: r.Epoch, Routes: r.Routes,
		Joined: r.Joined, Next: r.Next, Acked: r.Acked,
		AtEnd: r.AtEnd, End: r.End, Torn: r.Torn,
		ComputingNs: int64(r.Spent.Computing), OnServersNs: int64(r.Spent.OnServers), OnRowsNs: int64(r.Spent.OnRows),
		// Truncate a long fault. The trainer would refuse the whole report, and the job would hang.
		Fault: strings.ToValidUTF8(r.Fault[:min(len(r.Fault), maxFault)], ""),
	}
	for _, o := range r.Offers {
		m.Offers = append(m.Offers, &trainerpb.Offer{First: o.First, Step: o.Step, Count: o.Count})
	}
	return m
}

func decodeGrant(m *trainerpb.Grant) (wire.Grant, error) {
	bad := func(what string) (wire.Grant, error) {
		return wire.Grant{}, fmt.Errorf("trainer: grant: %s: %w", what, tidemill.ErrCorrupt)
	}
	if m == nil {
		return bad("the message is empty")
	}
	g := wire.Grant{
		Job: m.GetJob(), Generation: m.GetGeneration(), Partition: int(m.GetPartition()), Epoch: m.GetEpoch(), Routes: m.GetRoutes(), Next: m.GetNext(),
		Run: tidemill.Run{Round: m.GetRun().GetRound(), Count: m.GetRun().GetCount()},
	}
	if g.Partition < 0 || g.Partition >= maxPartitions || g.Next < 0 || g.Run.Round < 0 || g.Run.Count < 0 || len(m.GetRun().GetParts()) > maxPartitions {
		return bad("a number is out of its range")
	}
	for i, p := range m.GetRun().GetParts() {
		q := tidemill.PartRun{Partition: int(p.GetPartition()), First: p.GetFirst(), Step: p.GetStep()}
		if q.Partition < 0 || q.Partition >= maxPartitions || i > 0 && q.Partition <= g.Run.Parts[i-1].Partition {
			return bad("the partitions of a round are not in ascending order")
		}
		if q.First < 0 || q.Step < 1 || g.Run.Count > (1<<63-1-q.First)/q.Step {
			return bad("a run's offsets are out of range")
		}
		g.Run.Parts = append(g.Run.Parts, q)
	}
	if len(m.GetOrder()) > 0 {
		var err error
		if g.Order, err = order.DecodeSpan(m.GetOrder()); err != nil || g.Order.Rows == 0 {
			return bad("the order of its rows is malformed")
		}
		g.Floor = m.GetFloor()
	}
	return g, nil
}
