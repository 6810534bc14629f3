package frame

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file encodes compact frames, which are version 2 of the format. A compact frame holds the rows of one or more small
// appends, encoded by rows.AppendCompact.

const (
	compactVersion = 2
	checksumAt     = 2 // position of the checksum, which covers all that follows it
	checksumEnd    = 6
)

// Flags that say which fields an append has. They are stored in the low bits of its number of rows.
const (
	hasRequestKey = 1 << iota
	hasOtherKey
	hasWrite
	flagBits = iota
)

// Append describes one of the appends in a compact frame.
type Append struct {
	Rows  int64
	Key   source.Key // the prefix of a request's key is read back as source.HashedRequestPrefix returns it
	Write string     // value of source.WriteHeader, or "" if there is none
}

// NewCompact encodes f, which has Appends, as a compact frame. Only the low 32 bits of its mark are stored.
func NewCompact(f Frame) []byte {
	b := make([]byte, checksumEnd, headerSize+32*len(f.Appends)+len(f.Body))
	b[0], b[1] = magic, compactVersion
	b = binary.AppendUvarint(b, uint64(f.First))
	b = binary.AppendUvarint(b, uint64(f.Rows))
	b = binary.LittleEndian.AppendUint64(b, f.Fingerprint)
	b = binary.LittleEndian.AppendUint32(b, uint32(f.Mark))
	for _, a := range f.Appends {
		b = a.encode(b)
	}
	b = append(b, f.Body...)
	binary.LittleEndian.PutUint32(b[checksumAt:], compactChecksum(b))
	return b
}

func compactChecksum(b []byte) uint32 { return uint32(xxh3.Hash(b[checksumEnd:])) }

func (a Append) encode(b []byte) []byte {
	flags := uint64(0)
	switch {
	case source.IsRequestPrefix(a.Key.Prefix):
		flags = hasRequestKey
	case a.Key.Number >= 0:
		flags = hasOtherKey
	}
	write, err := base64.RawStdEncoding.DecodeString(a.Write)
	if err == nil && len(write) > 0 {
		flags |= hasWrite
	}
	b = binary.AppendUvarint(b, uint64(a.Rows)<<flagBits|flags)
	if flags&hasRequestKey != 0 {
		b = binary.LittleEndian.AppendUint64(b, source.RequestPrefixHash(a.Key.Prefix))
	}
	if flags&hasOtherKey != 0 {
		b = append(binary.AppendUvarint(b, uint64(len(a.Key.Prefix))), a.Key.Prefix...)
	}
	if a.Key.Number >= 0 {
		b = binary.AppendUvarint(b, uint64(a.Key.Number))
	}
	if flags&hasWrite != 0 {
		b = append(binary.AppendUvarint(b, uint64(len(write))), write...)
	}
	return b
}

func isCompact(b []byte) bool { return len(b) > checksumEnd && b[0] == magic && b[1] == compactVersion }

// readCompactOffsets reads the first offset and the number of rows of a compact frame. ok is false if they are implausible.
func readCompactOffsets(r *rows.CompactReader) (first, n int64, ok bool) {
	offset, count := r.Uvarint(), r.Uvarint()
	// Every row takes at least one byte.
	return int64(offset), int64(count), offset <= 1<<62 && count > 0 && count <= uint64(len(r.Rest))
}

func parseCompact(b []byte) (f Frame, err error) {
	if compactChecksum(b) != binary.LittleEndian.Uint32(b[checksumAt:]) {
		return f, errors.New("does not match its checksum")
	}
	r := rows.CompactReader{Rest: b[checksumEnd:]}
	var ok bool
	if f.First, f.Rows, ok = readCompactOffsets(&r); !ok {
		return f, fmt.Errorf("has %d rows from offset %d", f.Rows, f.First)
	}
	f.Fingerprint = r.Uint(8)
	f.Mark = r.Uint(4)
	for left := f.Rows; left > 0; {
		a, ok := readAppend(&r)
		isKeyed := a.Key.Number >= 0 && !source.IsRequestPrefix(a.Key.Prefix)
		if !ok || a.Rows > left || (isKeyed && a.Rows != f.Rows) {
			return f, errors.New("has a malformed list of appends")
		}
		if isKeyed {
			f.Key = a.Key.StoredString()
		}
		f.Appends = append(f.Appends, a)
		left -= a.Rows
	}
	f.Body = r.Rest
	return f, nil
}

func readAppend(r *rows.CompactReader) (a Append, ok bool) {
	head := r.Uvarint()
	a = Append{Rows: int64(head >> flagBits), Key: source.Key{Number: -1, After: -1}}
	switch head & (hasRequestKey | hasOtherKey) {
	case 0:
	case hasRequestKey:
		a.Key.Prefix = source.HashedRequestPrefix(r.Uint(8))
	case hasOtherKey:
		a.Key.Prefix = string(r.Bytes(r.Uvarint()))
	default:
		return a, false
	}
	if head&(hasRequestKey|hasOtherKey) != 0 {
		if a.Key.Number = int64(r.Uvarint()); a.Key.Number < 0 {
			return a, false
		}
	}
	if head&hasWrite != 0 {
		a.Write = base64.RawStdEncoding.EncodeToString(r.Bytes(r.Uvarint()))
	}
	return a, !r.Failed && a.Rows > 0 && len(a.Key.Prefix) < source.MaxKeyLength
}
