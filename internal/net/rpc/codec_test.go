package rpc

import (
	"bytes"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill/internal/store/snapshot/storepb"
	"github.com/tidemill/tidemill/ps/pspb"
)

// frames splits b into buffers of the given size, as it might arrive from the network.
func frames(b []byte, size int) mem.BufferSlice {
	var s mem.BufferSlice
	for len(b) > 0 {
		n := min(size, len(b))
		s = append(s, mem.Copy(b[:n], bufferPool))
		b = b[n:]
	}
	return s
}

// anyBytes draws a byte field that is either short or long enough to be sent without copying.
func anyBytes(t *rapid.T, name string) []byte {
	b := rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, name)
	if rapid.Bool().Draw(t, "long "+name) {
		b = append(b, make([]byte, lentBytes)...)
	}
	return b
}

func anyMessage(t *rapid.T) proto.Message {
	switch rapid.IntRange(0, 3).Draw(t, "kind") {
	case 0:
		return &storepb.PutRequest{Part: &storepb.PutRequest_Chunk{Chunk: anyBytes(t, "chunk")}}
	case 1:
		return &storepb.GetReply{Part: &storepb.GetReply_Info{Info: &storepb.Info{Size: 7, ModTimeNs: 9}}}
	case 2:
		m := &pspb.PullReply{}
		if rapid.Bool().Draw(t, "home") {
			m.Home = anyBytes(t, "home")
		}
		for range rapid.IntRange(0, 4).Draw(t, "tables") {
			m.Rows = append(m.Rows, anyBytes(t, "rows"))
		}
		for i := range rapid.IntRange(0, 4).Draw(t, "blocks") {
			m.Blocks = append(m.Blocks, &pspb.Block{Tensor: int32(i), Index: -1, Values: anyBytes(t, "values")})
		}
		return m
	}
	return &pspb.PushRequest{
		Header: &pspb.Header{Job: "j", Round: rapid.Int64().Draw(t, "round")}, Members: []int32{0, 3, -1}, Examples: 5,
		Ids: [][]byte{anyBytes(t, "ids"), nil}, Grads: [][]byte{anyBytes(t, "grads")}, Tag: &pspb.Tag{Outcomes: anyBytes(t, "outcomes"), EventMaxMs: 3},
	}
}

// Lent and Held messages interoperate with gRPC's own codec on the other side.
func TestCodec(t *testing.T) {
	c := newCodec()
	rapid.Check(t, func(t *rapid.T) {
		m := anyMessage(t)
		done := 0
		sent, err := c.Marshal(&ZeroCopyOutgoingMessage{Message: m, Done: func() { done++ }})
		if err != nil {
			t.Fatal(err)
		}
		if done > 0 && sent.Len() > lentBytes {
			t.Fatal("memory was given back before it was sent")
		}
		wire := sent.Materialize()
		sent.Free()
		if done != 1 {
			t.Fatalf("memory was given back %d times", done)
		}
		plain := m.ProtoReflect().New().Interface()
		if err := proto.Unmarshal(wire, plain); err != nil || !proto.Equal(plain, m) {
			t.Fatalf("sent %v, and it arrived as %v: %v", m, plain, err)
		}
		held := &ZeroCopyIncomingMessage{Message: m.ProtoReflect().New().Interface()}
		for range 2 { // the second pass checks that a reused Held drops its previous content
			in := frames(wire, rapid.IntRange(1, 5000).Draw(t, "frame"))
			err := c.Unmarshal(in, held)
			in.Free()
			if err != nil || !proto.Equal(held.Message, m) {
				t.Fatalf("sent %v, and it is held as %v: %v", m, held.Message, err)
			}
		}
		held.Free()
		held.Free()
	})
}

// FuzzHeld passes the same bytes to proto.Unmarshal and to the decoder for large Held messages. Both must accept the
// same inputs and produce the same message.
func FuzzHeld(f *testing.F) {
	for _, m := range []proto.Message{
		&pspb.PushRequest{Header: &pspb.Header{Job: "j"}, Members: []int32{1}, Ids: [][]byte{{1}}, Blocks: []*pspb.Block{{Values: []byte{2}}}},
		&storepb.PutRequest{Part: &storepb.PutRequest_Tail{Tail: &storepb.PutTail{Size: 3, Xxh3: []byte{4}}}},
	} {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, m := range []proto.Message{new(pspb.PushRequest), new(pspb.PullReply), new(storepb.PutRequest)} {
			want := proto.Unmarshal(b, m)
			held := m.ProtoReflect().New()
			got := unmarshalZeroCopy(held, b)
			if (want == nil) != (got == nil) {
				t.Fatalf("%T: %v, and of gRPC's codec %v", m, got, want)
			}
			// proto.Equal could be misled by NaNs, but these messages have none.
			if want == nil && !proto.Equal(held.Interface(), m) {
				t.Fatalf("%T: held as %v, and it is %v", m, held.Interface(), m)
			}
		}
	})
}

// echo is a store server that records the chunks of a Put.
type echo struct {
	storepb.UnimplementedStoreServer
	got bytes.Buffer
}

func (e *echo) Put(stream grpc.ClientStreamingServer[storepb.PutRequest, storepb.PutReply]) error {
	req := new(storepb.PutRequest)
	in := ZeroCopyIncomingMessage{Message: req}
	defer in.Free()
	for stream.RecvMsg(&in) == nil {
		e.got.Write(req.GetChunk())
	}
	return stream.SendAndClose(&storepb.PutReply{})
}

// Over a real connection, the memory of a ZeroCopyOutgoingMessage message may be overwritten as soon as Done is called, and the original
// content still arrives.
func TestLentOverConnection(t *testing.T) {
	e := new(echo)
	addr, _, _ := serve(t, ServerConfig{Authorize: anyone}, func(s *grpc.Server) { storepb.RegisterStoreServer(s, e) })
	conn, err := Dial(addr, ClientConfig{WaitForReady: true})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := storepb.NewStoreClient(conn).Put(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var want []byte
	free := make(chan []byte, 3)
	for range cap(free) {
		free <- make([]byte, 100_000)
	}
	for i := range 50 {
		b := <-free
		for k := range b {
			b[k] = byte(i + k)
		}
		want = append(want, b...)
		if err := stream.SendMsg(&ZeroCopyOutgoingMessage{Message: &storepb.PutRequest{Part: &storepb.PutRequest_Chunk{Chunk: b}}, Done: func() { free <- b }}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(e.got.Bytes(), want) {
		t.Fatal("other bytes arrived")
	}
}
