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

// Lent is a message to send whose long byte fields gRPC reads where they lie. Whoever sends one leaves
// them as they are until Done is called, once, from any goroutine. Where a call fails that may never happen:
// the memory is then left to the garbage collector.
type Lent struct {
	Message pb.Message
	Done    func()
}

// Encoded is a message to send that somebody has encoded before.
type Encoded []byte

// Held receives a message whose byte fields may lie in the memory that it came in, until Free.
type Held struct {
	Message pb.Message
	in      mem.Buffer
}

// Free gives the memory back; the message's byte fields must not be read any more. A Held that holds
// nothing may be freed too.
func (h *Held) Free() {
	if h.in != nil {
		h.in.Free()
		h.in = nil
	}
}

// Received takes a message as it came, for callers that read it themselves. Data lies in the memory that it came in, until Free.
type Received struct {
	Data []byte
	As   protoreflect.MessageDescriptor // what the caller may decode it as; nil: nothing that takes more memory
	in   mem.Buffer
}

// Free gives the memory back. One that has received nothing may be freed too.
func (r *Received) Free() {
	if r.in != nil {
		r.in.Free()
		r.in, r.Data = nil, nil
	}
}

// codec is protobuf as gRPC speaks it by itself. It also knows Lent, Encoded, Held and Received, which arrive and are
// sent as any other message: gRPC's own codec copies each message once more on both sides, on one of them to new memory.
type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2(proto.Name)} }

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if b, ok := v.(Encoded); ok {
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	l, ok := v.(*Lent)
	if !ok {
		return c.CodecV2.Marshal(v)
	}
	p := &parts{done: l.Done}
	p.left.Store(1)
	err := p.message(l.Message.ProtoReflect())
	p.cut()
	p.Put(nil)
	return p.out, err
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if s, ok := v.(*sized); ok {
		v = s.message
		if s.bytes = int64(data.Len()); s.bytes > SmallBody {
			in := data.MaterializeToBuffer(kept)
			defer in.Free()
			data = mem.BufferSlice{in}
			if d := descriptorOf(v); d != nil && !s.grow(unpacked(d, in.ReadOnlyData(), 0)) {
				return nil // whoever receives it hears why
			}
		}
	}
	if r, ok := v.(*Received); ok {
		r.Free()
		r.in = data.MaterializeToBuffer(kept)
		r.Data = r.in.ReadOnlyData()
		return nil
	}
	h, ok := v.(*Held)
	if !ok {
		return c.CodecV2.Unmarshal(data, v)
	}
	h.Free()
	if data.Len() < lentBytes { // copied sooner than it is walked by reflection
		return c.CodecV2.Unmarshal(data, h.Message)
	}
	pb.Reset(h.Message)
	h.in = data.MaterializeToBuffer(kept)
	return alias(h.Message.ProtoReflect(), h.in.ReadOnlyData())
}

// lentBytes is how long a field has to be to be read where it lies: a shorter one is copied sooner than it is
// kept account of.
const lentBytes = 4 << 10

// parts are the pieces of memory that make up a Lent message. They are the pool that the pieces go
// back to, so that they know when gRPC has read all of them.
type parts struct {
	out  mem.BufferSlice
	buf  []byte // what comes after out
	left atomic.Int32
	done func()
}

// Get implements mem.BufferPool; nobody asks for it.
func (p *parts) Get(n int) *[]byte { b := make([]byte, n); return &b }

// Put implements mem.BufferPool.
func (p *parts) Put(*[]byte) {
	if p.left.Add(-1) == 0 && p.done != nil {
		p.done()
	}
}

func (p *parts) cut() {
	if len(p.buf) > 0 {
		p.out = append(p.out, mem.SliceBuffer(p.buf))
		p.buf = nil
	}
}

func (p *parts) bytes(n protowire.Number, b []byte) {
	p.buf = protowire.AppendTag(p.buf, n, protowire.BytesType)
	p.buf = protowire.AppendVarint(p.buf, uint64(len(b)))
	if len(b) < lentBytes {
		p.buf = append(p.buf, b...)
		return
	}
	p.cut()
	p.left.Add(1)
	p.out = append(p.out, mem.NewBuffer(&b, p))
}

func (p *parts) nested(n protowire.Number, m protoreflect.Message) error {
	p.buf = protowire.AppendTag(p.buf, n, protowire.BytesType)
	p.buf = protowire.AppendVarint(p.buf, uint64(pb.Size(m.Interface())))
	return p.message(m)
}

// message encodes m: bytes and messages here, and all other fields as protobuf does.
func (p *parts) message(m protoreflect.Message) (err error) {
	rest := m.New()
	few := false
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsMap(), !lends(f):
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

func (p *parts) field(f protoreflect.FieldDescriptor, v protoreflect.Value) error {
	if f.Kind() == protoreflect.BytesKind {
		p.bytes(f.Number(), v.Bytes())
		return nil
	}
	return p.nested(f.Number(), v.Message())
}

// alias adds to m what b holds, as proto.Unmarshal does, but that byte fields are parts of b.
func alias(m protoreflect.Message, b []byte) error {
	var rest []byte // other fields, not yet in m
	merge := func() error {
		defer func() { rest = rest[:0] }()
		return pb.UnmarshalOptions{Merge: true}.Unmarshal(rest, m.Interface())
	}
	fields := m.Descriptor().Fields()
	for len(b) > 0 {
		num, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			return fmt.Errorf("a message is cut off, or none: %w", protowire.ParseError(n))
		}
		field := b[:n]
		b = b[n:]
		f := fields.ByNumber(num)
		if f == nil || kind != protowire.BytesType || f.IsMap() || !lends(f) {
			rest = append(rest, field...)
			if f != nil && f.ContainingOneof() != nil { // the last of them counts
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
			err = alias(m.Mutable(f).List().AppendMutable().Message(), value)
		default:
			err = alias(m.Mutable(f).Message(), value)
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

// lends reports whether values of f are byte fields, or may have some.
func lends(f protoreflect.FieldDescriptor) bool {
	return f.Kind() == protoreflect.BytesKind || f.Kind() == protoreflect.MessageKind
}
