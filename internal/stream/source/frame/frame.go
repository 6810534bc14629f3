// Package frame encodes the messages that the nats and kafka drivers store. A frame holds the rows of one append as an
// Arrow record batch. It also holds the offset of the first row, so that offsets count rows even though the broker
// counts messages. The nats driver also stores compact frames, for small appends, and references to segments.
//
// The format is described in docs/format/stream-message.md.
package frame

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

// Frame is a parsed message of a partition. Its rows remain encoded in Body.
type Frame struct {
	First       int64  // offset of the first row
	Rows        int64  // number of rows, from 1 to 2^32-1
	Fingerprint uint64 // fingerprint of the schema that Body is encoded with
	Mark        uint64 // random number that lets an append recognize its own message
	Key         string // append key as PREFIX/NUMBER; "" if there is none, and for the requests in a compact frame
	Body        []byte // one encapsulated Arrow record batch message, or the rows of a compact frame
	// Appends lists the appends whose rows a compact frame holds, in order. Parse leaves it nil for other frames.
	Appends []Append
	// Reference replaces Body if the rows are in a segment.
	Reference *Reference
	// Owner is the buffer that the frame was parsed from, if references to it are counted. Decoded rows keep one.
	Owner *memory.Buffer
}

// Next is the offset after the last row.
func (f Frame) Next() int64 { return f.First + f.Rows }

const (
	magic   = 'T'
	version = 1
	// referenceVersion is the format of a frame with a Reference. Its header is that of format 1.
	referenceVersion = 3
	headerSize       = 40
)

// New encodes f without its first offset and checksum, which SetOffsetAndChecksum adds. The offset is not yet known when rows are
// encoded, and may change when an append is retried. The body comes last, so a caller may append it to the result.
func New(f Frame) []byte {
	pad := -len(f.Key) & 7
	b := make([]byte, headerSize, headerSize+len(f.Key)+pad+len(f.Body))
	b[0], b[1] = magic, version
	binary.LittleEndian.PutUint16(b[2:], uint16(len(f.Key)))
	binary.LittleEndian.PutUint32(b[4:], uint32(f.Rows))
	binary.LittleEndian.PutUint64(b[24:], f.Fingerprint)
	binary.LittleEndian.PutUint64(b[32:], f.Mark)
	b = append(b, f.Key...)
	b = append(b, make([]byte, pad)...)
	if f.Reference != nil {
		b[1] = referenceVersion
		return appendReference(b, f.Reference)
	}
	return append(b, f.Body...)
}

// NewLost encodes the frame that stands for rows which the log has lost. It has no schema and no body.
func NewLost(first, rows int64) []byte {
	b := New(Frame{Rows: rows})
	SetOffsetAndChecksum(b, first)
	return b
}

// IsLost reports whether f was encoded by NewLost.
func (f Frame) IsLost() bool { return f.Fingerprint == 0 && len(f.Body) == 0 && f.Reference == nil }

// SetOffsetAndChecksum writes the first offset and the checksum.
func SetOffsetAndChecksum(b []byte, first int64) {
	binary.LittleEndian.PutUint64(b[16:], uint64(first))
	binary.LittleEndian.PutUint64(b[8:], checksum(b))
}

// checksum hashes the whole frame except the checksum field. The first 8 bytes serve as the seed.
func checksum(b []byte) uint64 {
	return xxh3.HashSeed(b[16:], binary.LittleEndian.Uint64(b))
}

// Parse decodes a frame written by New and SetOffsetAndChecksum, or by NewCompact. The result shares memory with b. Any other input returns
// tidemill.ErrCorrupt.
func Parse(b []byte) (Frame, error) {
	f, err := parse(b)
	if err != nil {
		return Frame{}, fmt.Errorf("%w: message %w", tidemill.ErrCorrupt, err)
	}
	return f, nil
}

func parse(b []byte) (f Frame, err error) {
	if isCompact(b) {
		return parseCompact(b)
	}
	if len(b) < headerSize {
		return f, fmt.Errorf("has %d bytes, fewer than its header", len(b))
	}
	if !hasHeader(b) {
		return f, fmt.Errorf("has an unknown format (kind %#x, version %d)", b[0], b[1])
	}
	if checksum(b) != binary.LittleEndian.Uint64(b[8:]) {
		return f, errors.New("does not match its checksum")
	}
	n := int(binary.LittleEndian.Uint16(b[2:]))
	f = Frame{
		Rows:        int64(binary.LittleEndian.Uint32(b[4:])),
		First:       int64(binary.LittleEndian.Uint64(b[16:])),
		Fingerprint: binary.LittleEndian.Uint64(b[24:]),
		Mark:        binary.LittleEndian.Uint64(b[32:]),
	}
	end := headerSize + n + (-n & 7)
	if n > source.MaxKeyLength || end > len(b) {
		return f, fmt.Errorf("has a key of %d bytes", n)
	}
	if f.Rows == 0 || f.First < 0 || f.First > 1<<62 {
		return f, fmt.Errorf("has %d rows from offset %d", f.Rows, f.First)
	}
	f.Key = string(b[headerSize : headerSize+n])
	if f.Key != "" {
		if _, _, err := source.SplitAppendKey(f.Key); err != nil {
			return f, err
		}
	}
	if b[1] == referenceVersion {
		f.Reference, err = parseReference(b[end:], f.Rows)
		return f, err
	}
	f.Body = b[end:]
	return f, nil
}

// hasHeader reports whether b begins like a frame from New.
func hasHeader(b []byte) bool {
	return len(b) >= headerSize && b[0] == magic && (b[1] == version || b[1] == referenceVersion)
}

// OffsetsOfCorruptFrame returns the offset range stated in the header of a frame whose checksum does not match. ok is false if the
// header is implausible. The range may itself be damaged, so callers should prefer the first offset of the next frame,
// if there is one.
func OffsetsOfCorruptFrame(b []byte) (first, next int64, ok bool) {
	if isCompact(b) {
		first, n, ok := readCompactOffsets(&rows.CompactReader{Rest: b[checksumEnd:]})
		return first, first + n, ok
	}
	if !hasHeader(b) {
		return 0, 0, false
	}
	first, n := int64(binary.LittleEndian.Uint64(b[16:])), int64(binary.LittleEndian.Uint32(b[4:]))
	// Every column takes at least one bit per row, unless the rows are lost or in a segment.
	isLost := len(b) == headerSize && binary.LittleEndian.Uint64(b[24:]) == 0
	bytes := int64(len(b))
	if b[1] == referenceVersion {
		bytes = segment.TargetBytes + segment.MaxBatchBytes
	}
	return first, first + n, n > 0 && first >= 0 && first < 1<<62 && (isLost || n <= 8*bytes)
}
