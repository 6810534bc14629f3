package rows

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// StreamReader reads an Arrow IPC stream or file. A file is a stream between the magic "ARROW1" and a footer. Every
// message is checked before the Arrow reader allocates memory for it. Untrusted input therefore costs no more memory
// than its own size, or maxBytes if it is compressed.
type StreamReader struct {
	r        *bufio.Reader
	maxBytes int64
	arrived  int64 // the number of bytes that r is known to have
	file     bool  // whether the input began with an Arrow file's magic number, and so must end with it
	foreign  bool  // whether to allow dictionaries and column types that topics do not support
	mem      memory.Allocator
	cur      *ipc.Message
	reader   *ipc.Reader
}

// NewStreamReader reads the schema from r and validates it with Check. No message may be larger than maxBytes, before
// or after decompression. If mem is nil, arrays are allocated on the Go heap.
func NewStreamReader(r io.Reader, maxBytes int64, mem memory.Allocator) (*StreamReader, error) {
	return newStreamReader(r, maxBytes, mem, false)
}

// NewFileReader returns a StreamReader for an Arrow file from another program. Unlike NewStreamReader, it also reads
// dictionaries and accepts schemas that a topic cannot have. The caller must validate the batches.
func NewFileReader(r io.Reader, maxBytes int64, mem memory.Allocator) (*StreamReader, error) {
	return newStreamReader(r, maxBytes, mem, true)
}

func newStreamReader(r io.Reader, maxBytes int64, mem memory.Allocator, foreign bool) (_ *StreamReader, err error) {
	if mem == nil {
		mem = memory.DefaultAllocator
	}
	s := &StreamReader{r: bufio.NewReaderSize(r, 64<<10), maxBytes: maxBytes, mem: mem, foreign: foreign}
	if inMemory, ok := r.(*bytes.Reader); ok {
		s.arrived = int64(inMemory.Len())
	}
	if magic, _ := s.r.Peek(8); len(magic) == 8 && bytes.Equal(magic[:6], []byte("ARROW1")) {
		s.r.Discard(8) //nolint:errcheck // the bytes were peeked
		s.file = true
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("malformed Arrow data: %v", p)
		}
	}()
	if s.reader, err = ipc.NewReaderFromMessageReader((*messageReader)(s), ipc.WithAllocator(mem)); err != nil {
		return nil, err
	}
	if _, err := Check(s.reader.Schema()); err != nil && !foreign {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Schema returns the schema of the stream.
func (s *StreamReader) Schema() *arrow.Schema { return s.reader.Schema() }

// Read returns the next record batch, or io.EOF. Unless the reader came from NewFileReader, the batch has passed
// Validate. The caller releases it.
func (s *StreamReader) Read() (rec arrow.RecordBatch, err error) {
	defer func() {
		if p := recover(); p != nil {
			rec, err = nil, fmt.Errorf("malformed Arrow data: %v", p)
		}
	}()
	rec, err = s.reader.Read()
	if err != nil {
		return nil, err
	}
	if !s.foreign {
		if err := Validate(rec); err != nil {
			return nil, err
		}
	}
	rec.Retain()
	return rec, nil
}

// Close frees the reader's memory. It does not close the underlying io.Reader.
func (s *StreamReader) Close() error {
	if s.reader != nil {
		s.reader.Release()
		s.reader = nil
	}
	if s.cur != nil {
		s.cur.Release()
		s.cur = nil
	}
	return nil
}

// messageReader adapts a StreamReader to ipc.MessageReader.
type messageReader StreamReader

func (m *messageReader) Retain()  {}
func (m *messageReader) Release() {}

// Message implements ipc.MessageReader: the message is valid until the next call.
func (m *messageReader) Message() (*ipc.Message, error) {
	if m.cur != nil {
		m.cur.Release()
		m.cur = nil
	}
	n, err := m.readMetadataLength()
	if err != nil {
		return nil, err
	}
	meta, err := m.readBytes(n)
	if err != nil {
		return nil, err
	}
	kind, length, err := parseMessageHeader(meta)
	if err != nil {
		return nil, err
	}
	body, err := m.readBytes(length)
	if err != nil {
		return nil, err
	}
	switch kind {
	case kindSchema:
		err = verifySchema(meta)
	case kindBatch:
		err = verifyBatch(meta, body, m.maxBytes)
	case kindDictionary:
		err = fmt.Errorf("a dictionary")
		if m.foreign {
			err = verifyDictionary(meta, body, m.maxBytes)
		}
	default:
		err = fmt.Errorf("unexpected Arrow message of kind %d", kind)
	}
	if err != nil {
		return nil, err
	}
	m.cur = ipc.NewMessage(memory.NewBufferBytes(meta), memory.NewBufferBytes(body))
	return m.cur, nil
}

// readMetadataLength reads the length of the next message's metadata. It returns io.EOF at the end of the stream.
func (m *messageReader) readMetadataLength() (int64, error) {
	var b [4]byte
	if _, err := io.ReadFull(m.r, b[:]); err != nil {
		if errors.Is(err, io.ErrUnexpectedEOF) || m.file && errors.Is(err, io.EOF) {
			return 0, errors.New("cut short")
		}
		return 0, err // a stream may end without an end-of-stream marker
	}
	n := binary.LittleEndian.Uint32(b[:])
	if n == 0xFFFFFFFF { // continuation marker; streams from before Arrow 0.15 have none
		if _, err := io.ReadFull(m.r, b[:]); err != nil {
			return 0, errors.New("cut short")
		}
		n = binary.LittleEndian.Uint32(b[:])
	}
	if n == 0 {
		return 0, m.checkEndOfStream()
	}
	return int64(n), nil
}

// checkEndOfStream returns io.EOF after the last message. For a file, it first checks that the file ends with the magic.
func (m *messageReader) checkEndOfStream() error {
	if !m.file {
		return io.EOF
	}
	var tail [6]byte
	for {
		b, err := m.r.ReadByte()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		copy(tail[:], tail[1:])
		tail[len(tail)-1] = b
	}
	if string(tail[:]) != "ARROW1" {
		return errors.New("cut short in its footer")
	}
	return io.EOF
}

// readBytes reads n bytes. For large n the buffer grows as data arrives, so a false length cannot force a large allocation.
func (m *messageReader) readBytes(n int64) ([]byte, error) {
	if n > m.maxBytes {
		return nil, fmt.Errorf("a message of more than %d bytes", m.maxBytes)
	}
	const trusted = 1 << 20
	if n <= max(trusted, m.arrived) {
		b := make([]byte, n)
		if _, err := io.ReadFull(m.r, b); err != nil {
			return nil, errors.New("cut short")
		}
		return b, nil
	}
	var b bytes.Buffer
	b.Grow(trusted)
	if got, err := io.CopyN(&b, m.r, n); err != nil || got < n {
		return nil, errors.New("cut short")
	}
	return b.Bytes(), nil
}
