package rpc

import (
	"fmt"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	pb "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// # Messages are decoded in place
//
// Pulls, pushes and snapshot pieces consist of large byte fields. gRPC's standard codec copies these several times into fresh memory, which
// the kernel must also clear. internal/net/rpc wraps that codec, so that they are sent from their owner's buffers and read in the receive
// buffer.
//
// Rejected:
//   - Sending pushes without a copy. A worker reuses the memory as soon as a push returns, and after a failure gRPC may still be reading
//     it.

// ZeroCopyOutgoingMessage is an outgoing message whose long byte fields gRPC reads in place, without copying. The sender must not modify
// them until Done is called. Done is called at most once, from any goroutine. If the call fails, Done may never be
// called, and the memory is left to the garbage collector.
type ZeroCopyOutgoingMessage struct {
	Message pb.Message
	Done    func()
}

// EncodedMessage is an outgoing message that is already encoded.
type EncodedMessage []byte

// PooledMessage is an encoded outgoing message whose memory is reused once it has been sent. It may be sent only once.
type PooledMessage []byte

// NewPooledMessage returns a message of n undefined bytes, for the caller to fill.
func NewPooledMessage(n int) *PooledMessage { return (*PooledMessage)(bufferPool.Get(n)) }

// ZeroCopyIncomingMessage is the destination for an incoming message that is decoded without copying. The message's byte fields may point
// into the receive buffer, and are valid until Free is called.
type ZeroCopyIncomingMessage struct {
	Message pb.Message
	in      mem.Buffer
}

// Free releases the receive buffer. The message's byte fields must not be read afterwards. It is safe to call on an
// empty Held.
func (h *ZeroCopyIncomingMessage) Free() {
	if h.in != nil {
		h.in.Free()
		h.in = nil
	}
}

// RawIncomingMessage receives a message's raw bytes, for callers that decode it themselves. Data points into the receive buffer,
// and is valid until Free is called.
type RawIncomingMessage struct {
	Data []byte
	// As is the message type into which the caller may decode Data. It is used to estimate the memory for decoding. Nil
	// means that decoding needs no extra memory.
	As protoreflect.MessageDescriptor
	in mem.Buffer
}

// Free releases the receive buffer. It is safe to call on an empty RawIncomingMessage.
func (r *RawIncomingMessage) Free() {
	if r.in != nil {
		r.in.Free()
		r.in, r.Data = nil, nil
	}
}

// codec is gRPC's protobuf codec, extended by ZeroCopyOutgoingMessage, EncodedMessage, Held and RawIncomingMessage, which are ordinary messages on the
// wire. These types avoid the extra copy that gRPC's own codec makes on each side, and an allocation on one side.
type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2(proto.Name)} }

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if b, ok := v.(EncodedMessage); ok {
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	if b, ok := v.(*PooledMessage); ok {
		return mem.BufferSlice{mem.NewBuffer((*[]byte)(b), bufferPool)}, nil
	}
	l, ok := v.(*ZeroCopyOutgoingMessage)
	if !ok {
		return c.CodecV2.Marshal(v)
	}
	p := &zeroCopyEncoder{done: l.Done}
	p.left.Store(1)
	err := p.message(l.Message.ProtoReflect())
	p.flushBuffer()
	p.Put(nil)
	return p.out, err
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if s, ok := v.(*memoryMeteredMessage); ok {
		v = s.message
		if s.bytes = int64(data.Len()); s.bytes > SmallBody {
			in := data.MaterializeToBuffer(bufferPool)
			defer in.Free()
			data = mem.BufferSlice{in}
			if d := messageDescriptorOf(v); d != nil && !s.reserveBytes(estimateDecodedSize(d, in.ReadOnlyData(), 0)) {
				return nil // the memory limit is exceeded, so skip decoding; memoryMeteredCall.receive returns the error that is recorded in s
			}
		}
	}
	if r, ok := v.(*RawIncomingMessage); ok {
		r.Free()
		r.in = data.MaterializeToBuffer(bufferPool)
		r.Data = r.in.ReadOnlyData()
		return nil
	}
	h, ok := v.(*ZeroCopyIncomingMessage)
	if !ok {
		return c.CodecV2.Unmarshal(data, v)
	}
	h.Free()
	if data.Len() < lentBytes { // copying a small message is faster than walking it by reflection
		return c.CodecV2.Unmarshal(data, h.Message)
	}
	pb.Reset(h.Message)
	h.in = data.MaterializeToBuffer(bufferPool)
	return unmarshalZeroCopy(h.Message.ProtoReflect(), h.in.ReadOnlyData())
}

// lentBytes is the minimum length of a field that is read in place. Copying a shorter field is cheaper than tracking
// it.
const lentBytes = 4 << 10

// zeroCopyEncoder holds the buffers that make up an encoded ZeroCopyOutgoingMessage message. It also acts as their mem.BufferPool, so that it can
// detect when gRPC has released all of them.
type zeroCopyEncoder struct {
	out  mem.BufferSlice
	buf  []byte // encoded bytes that still have to be appended to the output as a buffer
	left atomic.Int32
	done func()
}

// Get implements mem.BufferPool. It is never called.
func (p *zeroCopyEncoder) Get(n int) *[]byte { b := make([]byte, n); return &b }

// Put implements mem.BufferPool.
func (p *zeroCopyEncoder) Put(*[]byte) {
	if p.left.Add(-1) == 0 && p.done != nil {
		p.done()
	}
}

func (p *zeroCopyEncoder) flushBuffer() {
	if len(p.buf) > 0 {
		p.out = append(p.out, mem.SliceBuffer(p.buf))
		p.buf = nil
	}
}

func (p *zeroCopyEncoder) bytes(n protowire.Number, b []byte) {
	p.buf = protowire.AppendTag(p.buf, n, protowire.BytesType)
	p.buf = protowire.AppendVarint(p.buf, uint64(len(b)))
	if len(b) < lentBytes {
		p.buf = append(p.buf, b...)
		return
	}
	p.flushBuffer()
	p.left.Add(1)
	p.out = append(p.out, mem.NewBuffer(&b, p))
}

func (p *zeroCopyEncoder) nested(n protowire.Number, m protoreflect.Message) error {
	p.buf = protowire.AppendTag(p.buf, n, protowire.BytesType)
	p.buf = protowire.AppendVarint(p.buf, uint64(pb.Size(m.Interface())))
	return p.message(m)
}

// message encodes m. It handles byte fields and nested messages itself, and leaves all other fields to the protobuf
// library.
func (p *zeroCopyEncoder) message(m protoreflect.Message) (err error) {
	rest := m.New()
	few := false
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsMap(), !mayContainBytesField(f):
			rest.Set(f, v)
			few = true
		case f.IsList():
			for i, l := 0, v.List(); i < l.Len() && err == nil; i++ {
				err = p.field(f, l.Get(i))
			}
		default:
			err = p.field(f, v)
		}
		return err == nil
	})
	if err == nil && few {
		p.buf, err = pb.MarshalOptions{}.MarshalAppend(p.buf, rest.Interface())
	}
	p.buf = append(p.buf, m.GetUnknown()...)
	return err
}

func (p *zeroCopyEncoder) field(f protoreflect.FieldDescriptor, v protoreflect.Value) error {
	if f.Kind() == protoreflect.BytesKind {
		p.bytes(f.Number(), v.Bytes())
		return nil
	}
	return p.nested(f.Number(), v.Message())
}

// unmarshalZeroCopy merges the encoded message b into m, like proto.Unmarshal, except that byte fields point into b.
func unmarshalZeroCopy(m protoreflect.Message, b []byte) error {
	var rest []byte // encoded fields that are copied as usual and not yet merged into m
	merge := func() error {
		defer func() { rest = rest[:0] }()
		return pb.UnmarshalOptions{Merge: true}.Unmarshal(rest, m.Interface())
	}
	fields := m.Descriptor().Fields()
	for len(b) > 0 {
		num, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			return fmt.Errorf("a message is truncated or malformed: %w", protowire.ParseError(n))
		}
		field := b[:n]
		b = b[n:]
		f := fields.ByNumber(num)
		if f == nil || kind != protowire.BytesType || f.IsMap() || !mayContainBytesField(f) {
			rest = append(rest, field...)
			if f != nil && f.ContainingOneof() != nil { // merge now to preserve order, because the last field of a oneof wins
				if err := merge(); err != nil {
					return err
				}
			}
			continue
		}
		_, _, n = protowire.ConsumeTag(field)
		value, _ := protowire.ConsumeBytes(field[n:])
		value = slices.Clip(value)
		var err error
		switch inBytes := f.Kind() == protoreflect.BytesKind; {
		case inBytes && f.IsList():
			m.Mutable(f).List().Append(protoreflect.ValueOfBytes(value))
		case inBytes:
			m.Set(f, protoreflect.ValueOfBytes(value))
		case f.IsList():
			err = unmarshalZeroCopy(m.Mutable(f).List().AppendMutable().Message(), value)
		default:
			err = unmarshalZeroCopy(m.Mutable(f).Message(), value)
		}
		if err != nil {
			return err
		}
	}
	if len(rest) == 0 {
		return nil
	}
	return merge()
}

// mayContainBytesField reports whether f is a byte field, or a message that may contain one.
func mayContainBytesField(f protoreflect.FieldDescriptor) bool {
	return f.Kind() == protoreflect.BytesKind || f.Kind() == protoreflect.MessageKind
}
