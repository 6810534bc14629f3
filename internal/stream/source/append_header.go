package source

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// This file encodes a Write as the value of a message header. docs/format/stream-message.md describes the format.
//
// # Version 2 of the header, and stamps
//
// A pipe whose target has several partitions stores the stamps that its rows have in the source, in version 2 of the header. It numbers the
// rows of a single source partition by the low 31 bits of their offsets. The numbers here are varints of up to 64 bits in zigzag encoding.
//
//	size                      content
//	1                         version, 2
//	two varints for each row  the stamp's time minus that of the row before, or minus 0. Then 4 times the same difference of the rows'
//	                          numbers, plus 0 for the timestamp of a Kafka record, 1 for the time of an append, or 2 for the time of a
//	                          write
//	4                         CRC-32 (IEEE) of the bytes before it
//
// A reader gives each row a stamp:
//
//   - in a message with a valid header of version 1: the write's time, together with the row's number and the write's number of rows
//   - in a message with a valid header of version 2: the stored time, together with the stored number
//   - in a message whose header is missing, damaged, of another version or for another number of rows: the time at which the message was
//     appended
//   - a Kafka record of JSON, CSV, Avro or Protobuf: the record's timestamp, or 0 if it has none
//
// A write counts only the rows that its producer set out to append, not those that it skipped when it resumed an input. A write stays
// incomplete if its producer fails, or if another run of the same input appends some of the rows first. The missing rows then belong to a
// write of another run.
//
// In a segment of a backup, the header is an entry of its own before its message. That entry has the sequence 0, the header's name as its
// subject and the header's value as its data. Releases that do not know such entries skip them, and restore the message without the header.

// WriteHeader is the name of the NATS header, and of the Kafka record header, that holds a Write.
const WriteHeader = "Tidemill-Write"

// MaxWriteRows is the largest number of rows in an append for which the encoded Write, which lists their positions in
// the input, is guaranteed to fit in a message header.
const MaxWriteRows = 8192

const (
	// The versions of the header. The second holds Write.Stamps.
	writeVersion, copiedVersion = 1, 2
	// maxWriteBytes bounds the header's value. JetStream allows 64 KiB for all headers of a message. With the largest
	// rows and key, a message also stays below the default limits of NATS (1 MiB) and of Kafka (1,000,012 bytes).
	maxWriteBytes = 60 << 10
)

// AppendWithWriteHeader appends rows together with w, which records their positions in the producer's input. If w is zero, or t
// is not a WriteHeaderAppender, it appends only the rows.
func AppendWithWriteHeader(ctx context.Context, t Topic, partition int, rows arrow.RecordBatch, key string, w Write) (tidemill.Range, error) {
	if a, ok := t.(WriteHeaderAppender); ok && w.Of != 0 {
		return a.AppendWrite(ctx, partition, rows, key, w)
	}
	return t.Append(ctx, partition, rows, key)
}

// EncodeWriteHeader returns the header value for an append of n rows. It returns "" if there are no rows, or if the value would be
// too large; the rows are then stored without a Write. A Write that does not describe n rows is tidemill.ErrInvalid.
func EncodeWriteHeader(w Write, n int64) (string, error) {
	if w.Of == Copied && int64(len(w.Stamps)) == n && n > 0 {
		return sealWriteHeader(encodeCopiedStamps(w.Stamps)), nil
	}
	if int64(len(w.Index)) != n {
		return "", fmt.Errorf("%w: the write has %d row numbers, but the append has %d rows", tidemill.ErrInvalid, len(w.Index), n)
	}
	if n == 0 {
		return "", nil
	}
	strided := true
	for i, at := range w.Index {
		if at < 0 || at >= w.Of || i > 0 && at <= w.Index[i-1] {
			return "", fmt.Errorf("%w: the row numbers of a write must increase within [0,%d), but row %d has %d", tidemill.ErrInvalid, w.Of, i, at)
		}
		strided = strided && (i < 2 || at-w.Index[i-1] == w.Index[1]-w.Index[0])
	}
	index := w.Index
	if strided {
		index = index[:min(2, n)]
	}
	b := append(make([]byte, 0, 32+2*len(index)), writeVersion)
	b = binary.LittleEndian.AppendUint64(b, uint64(w.Time))
	b = binary.AppendUvarint(b, uint64(w.Of))
	b = binary.AppendUvarint(b, uint64(n))
	previous := int32(0)
	for _, at := range index {
		b = binary.AppendUvarint(b, uint64(at-previous))
		previous = at
	}
	return sealWriteHeader(b), nil
}

// sealWriteHeader adds the checksum to b, and returns the header value. It returns "" if that would be too large.
func sealWriteHeader(b []byte) string {
	b = binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	if base64.RawStdEncoding.EncodedLen(len(b)) > maxWriteBytes {
		return ""
	}
	return base64.RawStdEncoding.EncodeToString(b)
}

// encodeCopiedStamps encodes each stamp as its difference from the one before.
func encodeCopiedStamps(stamps []WriteStamp) []byte {
	b := append(make([]byte, 0, 32+2*len(stamps)), copiedVersion)
	var previous WriteStamp
	for _, s := range stamps {
		kind := -s.Of
		if s.Of > 0 {
			kind = -Copied
		}
		b = binary.AppendVarint(b, s.Time-previous.Time)
		b = binary.AppendVarint(b, (int64(s.Index)-int64(previous.Index))<<2|int64(kind))
		previous = s
	}
	return b
}

// decodeCopiedStamps decodes what follows the version in the result of encodeCopiedStamps. It returns the zero Write unless b has n stamps.
func decodeCopiedStamps(b []byte, n int64) Write {
	stamps := make([]WriteStamp, 0, len(b)/2)
	for s := (WriteStamp{}); len(b) > 0; stamps = append(stamps, s) {
		var steps [2]int64
		for i := range steps {
			var size int
			if steps[i], size = binary.Varint(b); size <= 0 {
				return Write{}
			}
			b = b[size:]
		}
		s = WriteStamp{Time: s.Time + steps[0], Index: s.Index + int32(steps[1]>>2), Of: max(Copied, -int32(steps[1]&3))}
	}
	if int64(len(stamps)) != n {
		return Write{}
	}
	return CopiedWrite(stamps)
}

// DecodeWriteHeader parses the header value of a message of n rows. Any number of '=' may follow the value.
// It returns the zero Write if the value is empty, damaged or of an unknown version.
func DecodeWriteHeader(value string, n int64) Write {
	const fixed, checksum = 1 + 8, 4
	b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(value, "="))
	end := len(b) - checksum
	switch {
	case err != nil || end < 1 || crc32.ChecksumIEEE(b[:end]) != binary.LittleEndian.Uint32(b[end:]):
		return Write{}
	case b[0] == copiedVersion:
		return decodeCopiedStamps(b[1:end], n)
	case b[0] != writeVersion || end < fixed:
		return Write{}
	}
	numbers := make([]int32, 0, end-fixed)
	for rest := b[fixed:end]; len(rest) > 0; {
		v, size := binary.Uvarint(rest)
		if size <= 0 || v >= 1<<31 {
			return Write{}
		}
		numbers, rest = append(numbers, int32(v)), rest[size:]
	}
	if len(numbers) < 3 || int64(numbers[1]) != n {
		return Write{}
	}
	of, steps := numbers[0], numbers[2:]
	if strided := len(steps) == 2 && n > 2; !strided && int64(len(steps)) != n {
		return Write{}
	}
	index, at := make([]int32, n), int64(0)
	for i := range index {
		step := steps[min(i, len(steps)-1)]
		if at += int64(step); at >= int64(of) || i > 0 && step == 0 {
			return Write{}
		}
		index[i] = int32(at)
	}
	return Write{Time: int64(binary.LittleEndian.Uint64(b[1:])), Of: of, Index: index}
}
