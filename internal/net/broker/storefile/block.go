package storefile

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"slices"

	"github.com/minio/highwayhash"
)

// A message in a block has these fields. Numbers are little-endian.
//
//	length(4) sequence(8) time(8) subject length(2) subject [header length(4) header] data checksum(8)
//
// The checksum covers none of the three lengths.
const (
	prefixBytes   = 22
	checksumBytes = 8
	emptyBytes    = prefixBytes + checksumBytes

	hasHeader    = 1 << 31 // flag in the length
	erasedBit    = 1 << 63 // flag in the sequence of a message that was overwritten in place
	tombstoneBit = 1 << 62 // flag in the sequence of a record that deletes an earlier message
)

// TombstoneBytes is the size of a record that deletes a message. Every message is larger.
const TombstoneBytes = emptyBytes

// EmptyHeader is the encoding of a header without fields.
const EmptyHeader = headerStart + headerEnd

const headerStart, headerEnd = "NATS/1.0", "\r\n\r\n"

// Message is a record of a block.
type Message struct {
	Seq     uint64
	Time    int64 // Unix nanoseconds
	Subject []byte
	Header  []byte // as on the wire; empty if the message has none
	Data    []byte
}

// Deletes returns the sequence that m marks as deleted. ok is false for an ordinary message.
func (m Message) Deletes() (seq uint64, ok bool) {
	return m.Seq &^ (erasedBit | tombstoneBit), m.Seq&(erasedBit|tombstoneBit) != 0
}

// Clone returns a copy of m that shares no memory with it.
func (m Message) Clone() Message {
	m.Subject, m.Header, m.Data = slices.Clone(m.Subject), slices.Clone(m.Header), slices.Clone(m.Data)
	return m
}

// Codec encodes and decodes the messages of one file, whose checksums have a key of their own. It is not safe for concurrent use.
type Codec struct {
	hash hash.Hash64
	sum  [checksumBytes]byte
}

// NewCodec returns the codec whose checksums are keyed by name. [Stream.Codec] returns the codec of a block.
func NewCodec(name string) *Codec {
	key := sha256.Sum256([]byte(name))
	h, _ := highwayhash.NewDigest64(key[:]) // fails only for a key of another length
	return &Codec{hash: h}
}

// checksum returns the checksum of the concatenated parts. The result is valid until the next call.
func (c *Codec) checksum(parts ...[]byte) []byte {
	h := c.hash
	h.Reset()
	for _, p := range parts {
		h.Write(p)
	}
	return h.Sum(c.sum[:0])
}

// Append appends the encoding of m to b.
func (c *Codec) Append(b []byte, m Message) []byte {
	le, start := binary.LittleEndian, len(b)
	length := uint32(emptyBytes + len(m.Subject) + len(m.Data))
	if len(m.Header) > 0 {
		length += hasHeader + 4 + uint32(len(m.Header))
	}
	b = le.AppendUint64(le.AppendUint64(le.AppendUint32(b, length), m.Seq), uint64(m.Time))
	b = append(le.AppendUint16(b, uint16(len(m.Subject))), m.Subject...)
	if len(m.Header) > 0 {
		b = append(le.AppendUint32(b, uint32(len(m.Header))), m.Header...)
	}
	b = append(b, m.Data...)
	return append(b, c.checksum(b[start+4:start+20], m.Subject, m.Header, m.Data)...)
}

// Damage describes the bytes of a file that are not intact messages.
type Damage struct {
	// Inside is true if the file has such bytes before the end of its last message.
	Inside bool
	// Tail is the number of bytes after the last message.
	Tail int
	// Torn is true if those bytes look like an interrupted write: they are zeros, or the beginning of a longer message.
	Torn bool
	// TailData holds the data of the message that begins there, as far as it can be found.
	TailData []byte
}

// Any reports whether the file has any damage.
func (d Damage) Any() bool { return d.Inside || d.Tail > 0 }

// Scan calls each for every intact message of a file, in order. After damaged bytes it continues with the next intact message. A
// message of which only a length is wrong counts as intact. The messages share memory with file.
func (c *Codec) Scan(file []byte, each func(Message)) (d Damage) {
	for len(file) > 0 {
		m, size, exact := c.decode(file)
		if size == 0 {
			for size = 1; size < len(file); size++ {
				if _, n, _ := c.decode(file[size:]); n > 0 {
					break
				}
			}
			var ok bool
			if m, ok = c.decodeIgnoringLength(file[:size]); !ok && size == len(file) {
				d.Tail, d.Torn, d.TailData = size, isTorn(file), dataOfDamaged(file)
				return d
			} else if !ok {
				d.Inside, file = true, file[size:]
				continue
			}
		}
		each(m)
		d.Inside, file = d.Inside || !exact, file[size:]
	}
	return d
}

// decode decodes the message at the beginning of b. size is 0 if there is no intact one. exact is false if the length of its header is wrong.
func (c *Codec) decode(b []byte) (m Message, size int, exact bool) {
	if len(b) < emptyBytes {
		return m, 0, false
	}
	length := binary.LittleEndian.Uint32(b)
	if size = int(length &^ hasHeader); size > len(b) {
		return m, 0, false
	}
	m, ok := c.decodeRecord(b[:size], length&hasHeader != 0)
	if !ok {
		return m, 0, false
	}
	return m, size, len(m.Header) == 0 || int(binary.LittleEndian.Uint32(b[prefixBytes+len(m.Subject):])) == len(m.Header)
}

// decodeIgnoringLength decodes b as exactly one message.
func (c *Codec) decodeIgnoringLength(b []byte) (Message, bool) {
	if m, ok := c.decodeRecord(b, true); ok {
		return m, true
	}
	return c.decodeRecord(b, false)
}

// decodeRecord decodes b as exactly one message. The cheap tests come before the checksum, because a search tries every position.
func (c *Codec) decodeRecord(b []byte, withHeader bool) (m Message, ok bool) {
	le := binary.LittleEndian
	if len(b) < emptyBytes {
		return m, false
	}
	body, subject := b[prefixBytes:len(b)-checksumBytes], int(le.Uint16(b[20:]))
	m.Seq, m.Time = le.Uint64(b[4:]), int64(le.Uint64(b[12:]))
	if subject > len(body) {
		return m, false
	}
	m.Subject, m.Data = body[:subject], body[subject:]
	_, deletes := m.Deletes()
	isErased := m.Seq>>56 == erasedBit>>56 && m.Time == 0 && subject == 0 // its data is random
	if !isSubject(m.Subject) && !isErased && !(deletes && len(body) == 0) {
		return m, false
	}
	if withHeader {
		if m.Header, m.Data, ok = cutHeader(m.Data); !ok {
			return m, false
		}
	}
	return m, bytes.Equal(c.checksum(b[4:20], m.Subject, m.Header, m.Data), b[len(b)-checksumBytes:])
}

// cutHeader splits the bytes after a subject. It finds the header's end by its empty line, and ignores the stated length.
func cutHeader(b []byte) (header, data []byte, ok bool) {
	if len(b) < 4 || !bytes.HasPrefix(b[4:], []byte(headerStart)) {
		return nil, nil, false
	}
	end := bytes.Index(b[4:], []byte(headerEnd))
	return b[4:][:max(0, end+len(headerEnd))], b[4:][max(0, end+len(headerEnd)):], end >= 0
}

// isSubject reports whether s can be the subject of a row or a record.
func isSubject(s []byte) bool {
	for _, c := range s {
		if c <= ' ' || c == '"' || c == '[' || c == '{' || c > '~' {
			return false
		}
	}
	return len(s) > 0 && s[len(s)-1] != '.'
}

func isTorn(tail []byte) bool {
	if len(tail) < emptyBytes || int(binary.LittleEndian.Uint32(tail)&^hasHeader) > len(tail) {
		return true
	}
	return len(bytes.Trim(tail, "\x00")) == 0
}

// dataOfDamaged returns the bytes after the first header in tail, or nil.
func dataOfDamaged(tail []byte) []byte {
	_, data, _ := bytes.Cut(tail, []byte(headerEnd))
	return data
}

// EncodeHeader returns the encoding of a header with the given fields.
func EncodeHeader(fields map[string][]string) []byte {
	b := []byte(headerStart)
	for name, values := range fields {
		for _, v := range values {
			b = append(b, "\r\n"+name+": "+v...)
		}
	}
	return append(b, headerEnd...)
}
