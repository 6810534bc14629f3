package link

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Limits on one message. They are far above the sizes that workers send.
const (
	maxPartitions = 1 << 16
	maxOffers     = 1 << 16
	maxFault      = 1 << 14 // maximum length of a report's fault, in bytes
)

// Register serves workers' links with c, over gRPC. r must be a server of internal/net/rpc, which maps errors to status
// codes and authorizes callers.
func Register(r grpc.ServiceRegistrar, c wire.Coordinator) {
	trainerpb.RegisterTrainerServer(r, &grpcService{links: c})
}

// grpcService converts between protobuf messages and the types of the in-process interfaces.
type grpcService struct {
	trainerpb.UnimplementedTrainerServer
	links wire.Coordinator
}

// Link implements trainerpb.TrainerServer. It returns when the worker disconnects or the coordinator closes the link.
func (s *grpcService) Link(stream grpc.BidiStreamingServer[trainerpb.Up, trainerpb.Down]) error {
	up, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return err
	}
	if up.GetHello() == nil {
		return tidemill.Invalid("the first message of a link is not a hello", "send the member's name first")
	}
	member := up.GetHello().GetMember()
	if err := snapshot.CheckName("member", member); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	link, err := s.links.Connect(ctx, member)
	if err != nil {
		return err
	}
	defer link.Close()
	// The headers signal to the client that the link is established.
	if err := stream.SendHeader(nil); err != nil {
		return err
	}
	// stream.Recv returns only after this function does, so the goroutine briefly outlives it. The closed link refuses
	// any report that the goroutine still delivers.
	ended := make(chan error, 1)
	go func() {
		ended <- forwardReports(stream, link)
		cancel() // closes the link, which ends link.Recv below
	}()
	var parcels rowsEncoder
	for {
		g, err := link.Recv()
		if err == nil && g.Pack != nil {
			err = sendGrantRows(stream, &parcels, &g)
		}
		if err == nil {
			err = stream.Send(&trainerpb.Down{Grant: encodeGrant(&g)})
		}
		if err == nil {
			continue
		}
		select {
		case first := <-ended: // Recv failed because the worker's side of the stream ended
			return first
		default:
			return err
		}
	}
}

// sendGrantRows sends the rows of a grant, up to the first parcel that cannot be sent.
func sendGrantRows(stream grpc.ServerStream, parcels *rowsEncoder, g *wire.Grant) error {
	for p := range g.Pack {
		m := parcels.encode(p)
		if m == nil {
			return nil
		}
		if err := stream.SendMsg(m); err != nil {
			return err
		}
	}
	return nil
}

// forwardReports forwards the worker's reports to link until the stream ends.
func forwardReports(stream grpc.BidiStreamingServer[trainerpb.Up, trainerpb.Down], link wire.Link) error {
	for {
		up, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		job, r, err := decodeReport(up.GetReport())
		if err != nil {
			return err
		}
		if err := link.Send(job, r); err != nil {
			return err
		}
	}
}

func decodeReport(m *trainerpb.Report) (job string, r *wire.Report, err error) {
	if m == nil {
		return "", nil, tidemill.Invalid("a message on the link is not a report", "send the hello once, then reports")
	}
	if err := snapshot.CheckName("job", m.GetJob()); err != nil {
		return "", nil, err
	}
	if p := m.GetPartition(); p < 0 || p >= maxPartitions {
		return "", nil, tidemill.Invalid("a report names the invalid partition %d", "partitions are 0 to 65535", p)
	}
	if m.GetNext() < 0 || m.GetAcked() < 0 || m.GetEnd() < 0 {
		return "", nil, tidemill.Invalid("a report has a negative offset: next %d, acknowledged %d, end %d", "offsets begin at 0", m.GetNext(), m.GetAcked(), m.GetEnd())
	}
	if len(m.GetOffers()) > maxOffers || len(m.GetFault()) > maxFault {
		return "", nil, tidemill.Invalid("a report is too large: %d offers and a fault of %d bytes", "send at most 65536 offers and 16384 bytes", len(m.GetOffers()), len(m.GetFault()))
	}
	r = &wire.Report{
		Generation: m.GetGeneration(), Partition: int(m.GetPartition()), Epoch: m.GetEpoch(),
		Joined: m.GetJoined(), Next: m.GetNext(), Acked: m.GetAcked(),
		AtEnd: m.GetAtEnd(), End: m.GetEnd(), Torn: m.GetTorn(), Fault: m.GetFault(),
		Routes: m.GetRoutes(),
		Spent:  wire.WorkerTimeBreakdown{Computing: time.Duration(m.GetComputingNs()), OnServers: time.Duration(m.GetOnServersNs()), OnRows: time.Duration(m.GetOnRowsNs())},
	}
	for _, o := range m.GetOffers() {
		f := wire.Offer{First: o.GetFirst(), Step: o.GetStep(), Count: o.GetCount()}
		// The last condition checks First+Step·Count ≤ MaxInt64 without overflowing.
		if f.First < 0 || f.Step < 1 || f.Count < 0 || f.Count > (1<<63-1-f.First)/f.Step {
			return "", nil, tidemill.Invalid("invalid offer of %d batches of %d rows from offset %d", "offsets are 0 to 9223372036854775807", f.Count, f.Step, f.First)
		}
		r.Offers = append(r.Offers, f)
	}
	return m.GetJob(), r, nil
}

func encodeGrant(g *wire.Grant) *trainerpb.Grant {
	m := &trainerpb.Grant{
		Job: g.Job, Generation: g.Generation, Partition: int32(g.Partition), Epoch: g.Epoch, Next: g.Next, Routes: g.Routes,
		Run: &trainerpb.Run{Round: g.Run.Round, Count: g.Run.Count},
	}
	if g.Order.Rows > 0 {
		m.Order, m.Floor = g.Order.Encode(), g.Floor
	}
	for _, p := range g.Run.Parts {
		m.Run.Parts = append(m.Run.Parts, &trainerpb.PartRun{Partition: int32(p.Partition), First: p.First, Step: p.Step})
	}
	return m
}
