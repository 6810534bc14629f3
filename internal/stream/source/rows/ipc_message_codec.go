package rows

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// AppendIPCMessage appends rows to dst as one encapsulated Arrow IPC message: a record batch
// without its schema. len(dst) must be a multiple of 8.
func AppendIPCMessage(dst []byte, rows arrow.RecordBatch, mem memory.Allocator) ([]byte, error) {
	if mem == nil {
		mem = memory.DefaultAllocator
	}
	p, err := ipc.GetRecordBatchPayload(rows, ipc.WithAllocator(mem))
	if err != nil {
		return dst, fmt.Errorf("encode %d rows: %w", rows.NumRows(), err)
	}
	defer p.Release()
	w := bytes.NewBuffer(dst)
	if _, err := p.WritePayload(w); err != nil {
		return dst, fmt.Errorf("encode %d rows: %w", rows.NumRows(), err)
	}
	return w.Bytes(), nil
}

// Decoder decodes the output of AppendIPCMessage into record batches of one schema. It is not safe for concurrent use.
type Decoder struct {
	schema *arrow.Schema
	mem    memory.Allocator
	feed   *singleMessageReader
	r      *ipc.Reader
}

// NewDecoder returns a Decoder for messages with the given schema. If mem is nil, arrays are allocated on the Go heap.
func NewDecoder(schema *arrow.Schema, mem memory.Allocator) *Decoder {
	if mem == nil {
		mem = memory.DefaultAllocator
	}
	return &Decoder{schema: schema, mem: mem}
}

// Schema returns the schema of the decoder's messages.
func (d *Decoder) Schema() *arrow.Schema { return d.schema }

// Decode returns the rows of one message. The result may share msg, which must not change
// afterwards; the caller releases it. Bytes that are not such a message, or do not fit the
// schema, are tidemill.ErrCorrupt.
func (d *Decoder) Decode(msg []byte) (arrow.RecordBatch, error) { return d.DecodeShared(msg, nil) }

// DecodeShared is like Decode, for a message that is the tail of the buffer owner. The result keeps a reference to owner,
// and so does the Decoder until its next call. owner may be nil.
func (d *Decoder) DecodeShared(msg []byte, owner *memory.Buffer) (rec arrow.RecordBatch, err error) {
	m, err := splitIPCMessage(msg, owner)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", tidemill.ErrCorrupt, err)
	}
	defer func() {
		// The Arrow reader indexes with offsets taken from the message, so corrupt input can panic. The reader recovers
		// from most such panics itself, but not in the code called here.
		if p := recover(); p != nil {
			d.Release()
			rec, err = nil, fmt.Errorf("%w: malformed record batch: %v", tidemill.ErrCorrupt, p)
		}
	}()
	if d.r == nil {
		d.feed = &singleMessageReader{}
		if err := d.feed.setNextMessage(schemaToIPCMessage(d.schema, d.mem)); err != nil {
			return nil, err
		}
		r, err := ipc.NewReaderFromMessageReader(d.feed, ipc.WithAllocator(d.mem))
		if err != nil {
			return nil, fmt.Errorf("decode schema: %w", err)
		}
		d.r = r
	}
	if err := d.feed.setNextMessage(m, nil); err != nil {
		return nil, err
	}
	got, err := d.r.Read()
	if err != nil {
		d.Release() // discard the reader, because its first error is permanent
		return nil, fmt.Errorf("%w: %w", tidemill.ErrCorrupt, err)
	}
	if err := Validate(got); err != nil {
		return nil, fmt.Errorf("%w: %w", tidemill.ErrCorrupt, err)
	}
	got.Retain()
	return got, nil
}

// Release frees the state that the decoder keeps between calls. The decoder remains usable.
func (d *Decoder) Release() {
	if d.r != nil {
		d.r.Release()
		d.r = nil
	}
	if d.feed != nil {
		d.feed.clear()
	}
}

// splitIPCMessage splits an encapsulated message into metadata and body, and checks the lengths that the Arrow reader does not
// validate. If owner is not nil, msg is its tail, and the body keeps a reference to it.
func splitIPCMessage(msg []byte, owner *memory.Buffer) (*ipc.Message, error) {
	if len(msg) < 16 || binary.LittleEndian.Uint32(msg) != 0xFFFFFFFF {
		return nil, errors.New("not an Arrow message")
	}
	n := int(int32(binary.LittleEndian.Uint32(msg[4:])))
	if n < 8 || n > len(msg)-8 || n%8 != 0 {
		return nil, fmt.Errorf("metadata of %d bytes in a message of %d", n, len(msg))
	}
	meta, body := msg[8:8+n], msg[8+n:]
	kind, length, err := parseMessageHeader(meta)
	switch {
	case err != nil:
		return nil, err
	case kind != kindBatch:
		return nil, fmt.Errorf("message kind %d is not a record batch", kind)
	case length != int64(len(body)):
		return nil, fmt.Errorf("body of %d bytes where the metadata says %d", len(body), length)
	}
	if err := verifyBatch(meta, body, 0); err != nil {
		return nil, err
	}
	if len(body) > 0 && uintptr(unsafe.Pointer(&body[0]))%8 != 0 {
		// A network buffer can have any alignment, but typed views of the values need 8-byte alignment.
		aligned := make([]uint64, (len(body)+7)/8)
		b := unsafe.Slice((*byte)(unsafe.Pointer(&aligned[0])), len(body))
		copy(b, body)
		body = b
	} else if owner != nil {
		shared := memory.SliceBuffer(owner, owner.Len()-len(body), len(body))
		defer shared.Release()
		return ipc.NewMessage(memory.NewBufferBytes(meta), shared), nil
	}
	return ipc.NewMessage(memory.NewBufferBytes(meta), memory.NewBufferBytes(body)), nil
}

func schemaToIPCMessage(schema *arrow.Schema, mem memory.Allocator) (*ipc.Message, error) {
	p := ipc.GetSchemaPayload(schema, mem)
	defer p.Release()
	meta := p.Meta()
	defer meta.Release()
	// Copy the metadata: the payload's buffer is returned to mem, but the reader keeps slices of the metadata.
	own := memory.NewBufferBytes(bytes.Clone(meta.Bytes()))
	return ipc.NewMessage(own, memory.NewBufferBytes(nil)), nil
}

// singleMessageReader is an ipc.MessageReader that hands one message at a time to an ipc.Reader.
type singleMessageReader struct{ next, cur *ipc.Message }

func (f *singleMessageReader) setNextMessage(m *ipc.Message, err error) error {
	if f.next != nil {
		f.next.Release()
	}
	f.next = m
	return err
}

func (f *singleMessageReader) clear() {
	for _, m := range []*ipc.Message{f.next, f.cur} {
		if m != nil {
			m.Release()
		}
	}
	f.next, f.cur = nil, nil
}

// Message implements ipc.MessageReader: the message is valid until the next call.
func (f *singleMessageReader) Message() (*ipc.Message, error) {
	if f.cur != nil {
		f.cur.Release()
	}
	f.cur, f.next = f.next, nil
	if f.cur == nil {
		return nil, io.ErrUnexpectedEOF
	}
	return f.cur, nil
}

// Retain and Release implement ipc.MessageReader; the Decoder owns the messages.
func (f *singleMessageReader) Retain()  {}
func (f *singleMessageReader) Release() {}

// EncodeSchema returns schema as an encapsulated Arrow IPC schema message.
func EncodeSchema(schema *arrow.Schema) ([]byte, error) {
	p := ipc.GetSchemaPayload(schema, memory.DefaultAllocator)
	defer p.Release()
	var w bytes.Buffer
	if _, err := p.WritePayload(&w); err != nil {
		return nil, fmt.Errorf("encode schema: %w", err)
	}
	return w.Bytes(), nil
}

// DecodeSchema decodes the output of EncodeSchema, or the first message of an Arrow IPC stream.
func DecodeSchema(b []byte) (*arrow.Schema, error) {
	if len(b) < 8 || int(binary.LittleEndian.Uint32(b[4:])) > len(b)-8 {
		return nil, fmt.Errorf("%w: schema is cut short", tidemill.ErrCorrupt)
	}
	meta := b[8 : 8+binary.LittleEndian.Uint32(b[4:])]
	if err := verifySchema(meta); err != nil {
		return nil, fmt.Errorf("%w: schema: %w", tidemill.ErrCorrupt, err)
	}
	// The message is handed over without a body: reading it from the stream would allocate
	// whatever body length its metadata states.
	f := &singleMessageReader{}
	defer f.clear()
	if err := f.setNextMessage(ipc.NewMessage(memory.NewBufferBytes(bytes.Clone(meta)), memory.NewBufferBytes(nil)), nil); err != nil {
		return nil, err
	}
	r, err := ipc.NewReaderFromMessageReader(f, ipc.WithAllocator(memory.DefaultAllocator))
	if err != nil {
		return nil, fmt.Errorf("%w: schema: %w", tidemill.ErrCorrupt, err)
	}
	defer r.Release()
	s, err := Check(r.Schema())
	if err != nil {
		return nil, fmt.Errorf("%w: schema: %w", tidemill.ErrCorrupt, err)
	}
	return s, nil
}

// MaxAppend is the maximum encoded size of the rows of one append, in bytes. It keeps a message within the default
// limits of NATS and Kafka. A row cannot span appends, so this also limits the size of a row.
const MaxAppend = 900 << 10

// AppendIPCMessageWithLimit is like AppendIPCMessage, for one append of at most limit bytes. Rows that take more, or that
// have text which is not UTF-8, are refused with tidemill.ErrInvalid.
func AppendIPCMessageWithLimit(dst []byte, limit int, rec arrow.RecordBatch, mem memory.Allocator) ([]byte, error) {
	if err := CheckUTF8(rec); err != nil {
		return nil, err
	}
	tooLarge := func(size int) error {
		return tidemill.Invalid("%d rows take %d bytes, more than %d in one append", "split them", rec.NumRows(), size, limit)
	}
	// Size may overestimate, but never by this factor. Refuse a huge batch without encoding it first.
	size := Size(rec)
	if size > 64*limit {
		return nil, tooLarge(size)
	}
	out, err := AppendIPCMessage(slices.Grow(dst, min(size, limit)), rec, mem)
	if n := len(out) - len(dst); err == nil && n > limit {
		return nil, tooLarge(n)
	}
	return out, err
}
