package snapshot

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"math/bits"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/endian"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
)

// Digest is a 128-bit checksum, low word first, of a set of rows, blocks and aux entries. It is the sum of their hashes
// modulo 2^128. Sums do not depend on order, so the digest of a job is the sum of the digests of its shards, however
// they are distributed. Changing one row costs one subtraction and one addition. The zero Digest is that of the empty
// set.
//
// The hash is not cryptographic: it detects accidental damage, not tampering.
type Digest [2]uint64

// Add adds o to d.
func (d *Digest) Add(o Digest) {
	var carry uint64
	d[0], carry = bits.Add64(d[0], o[0], 0)
	d[1], _ = bits.Add64(d[1], o[1], carry)
}

// Sub subtracts o from d. It is the inverse of Add.
func (d *Digest) Sub(o Digest) {
	var borrow uint64
	d[0], borrow = bits.Sub64(d[0], o[0], 0)
	d[1], _ = bits.Sub64(d[1], o[1], borrow)
}

// AddRow adds a table row, laid out as TableLayout describes, to the digest. table is tidemill.Hash of the table's
// name.
func (d *Digest) AddRow(table, id uint64, row []float32) { d.Add(RowDigest(table, id, row)) }

// SubRow removes a row from the digest. row must have the same bits as when it was added.
func (d *Digest) SubRow(table, id uint64, row []float32) { d.Sub(RowDigest(table, id, row)) }

// AddBlock adds a block of the dense tensor whose name hashes to tensor.
func (d *Digest) AddBlock(tensor uint64, b Block) { d.Add(TensorBlockDigest(tensor, b)) }

// SubBlock removes a block from the digest. b must have the same bits as when it was added.
func (d *Digest) SubBlock(tensor uint64, b Block) { d.Sub(TensorBlockDigest(tensor, b)) }

// AddAux adds an aux entry (a named byte string) to the digest.
func (d *Digest) AddAux(name string, data []byte) { d.Add(AuxEntryDigest(name, data)) }

// These tags are hashed with the contents, so that a row, a block and an aux entry with equal contents have different
// digests.
const (
	digestRow uint64 = 1 + iota
	digestBlock
	digestAux
)

// RowDigest returns the digest of one row: the XXH3-128 of the kind, table, id and raw bits of the whole row, all
// little-endian. It allocates only for rows of more than 1000 floats.
func RowDigest(table, id uint64, row []float32) Digest {
	if len(row) <= 40 { // zeroing a larger buffer would take longer than the hash
		var buf [24 + 4*40]byte
		return rowDigest(buf[:], table, id, row)
	}
	if len(row) <= 120 {
		var buf [24 + 4*120]byte
		return rowDigest(buf[:], table, id, row)
	}
	if len(row) <= 1000 {
		var buf [24 + 4*1000]byte
		return rowDigest(buf[:], table, id, row)
	}
	return rowDigest(make([]byte, rowDigestBufferSize(len(row))), table, id, row)
}

// rowDigestBufferSize returns the buffer size that rowDigest needs for a row of width floats.
func rowDigestBufferSize(width int) int { return 24 + 4*width }

// rowDigest is RowDigest with a caller-supplied buffer of at least rowDigestBufferSize(len(row)) bytes.
func rowDigest(buf []byte, table, id uint64, row []float32) Digest {
	binary.LittleEndian.PutUint64(buf, digestRow)
	binary.LittleEndian.PutUint64(buf[8:], table)
	binary.LittleEndian.PutUint64(buf[16:], id)
	putFloats(buf[24:], row)
	return digestFromHash(xxh3.Hash128(buf[:24+4*len(row)]))
}

// putFloats writes the bits of src to dst, little-endian.
func putFloats(dst []byte, src []float32) {
	if !endian.IsBigEndian {
		copy(dst, arrow.Float32Traits.CastToBytes(src))
		return
	}
	for i, v := range src {
		binary.LittleEndian.PutUint32(dst[4*i:], math.Float32bits(v))
	}
}

func digestFromHash(h xxh3.Uint128) Digest { return Digest{h.Lo, h.Hi} }

// TensorBlockDigest returns the digest of one block: the XXH3-128 of the kind, tensor, block number and b.At, followed by the
// weights, state and averages, each preceded by its length.
func TensorBlockDigest(tensor uint64, b Block) Digest {
	h := xxh3.New128()
	var buf [4096]byte
	binary.LittleEndian.PutUint64(buf[:], digestBlock)
	binary.LittleEndian.PutUint64(buf[8:], tensor)
	binary.LittleEndian.PutUint64(buf[16:], uint64(b.Block))
	binary.LittleEndian.PutUint64(buf[24:], b.At)
	h.Write(buf[:32])
	for _, values := range [...][]float32{b.Weight, b.State, b.Average} {
		binary.LittleEndian.PutUint64(buf[:], uint64(len(values)))
		h.Write(buf[:8])
		for len(values) > 0 {
			n := min(len(values), len(buf)/4)
			putFloats(buf[:], values[:n])
			h.Write(buf[:4*n])
			values = values[n:]
		}
	}
	return digestFromHash(h.Sum128())
}

// AuxEntryDigest returns the digest of one aux entry.
func AuxEntryDigest(name string, data []byte) Digest {
	h := xxh3.New128()
	var buf [16]byte
	binary.LittleEndian.PutUint64(buf[:], digestAux)
	binary.LittleEndian.PutUint64(buf[8:], uint64(len(name)))
	h.Write(buf[:])
	h.WriteString(name)
	h.Write(data)
	return digestFromHash(h.Sum128())
}

// String returns d as 32 hexadecimal digits, high word first.
func (d Digest) String() string {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], d[1])
	binary.BigEndian.PutUint64(b[8:], d[0])
	return hex.EncodeToString(b[:])
}

// ParseDigest parses the output of Digest.String. For any other input, the error wraps tidemill.ErrInvalid.
func ParseDigest(s string) (Digest, error) {
	var b [16]byte
	if len(s) != 2*len(b) {
		return Digest{}, tidemill.Invalid("digest %q has %d characters", "a digest is 32 hexadecimal digits", TruncateText(s), len(s))
	}
	if _, err := hex.Decode(b[:], []byte(s)); err != nil {
		return Digest{}, tidemill.Invalid("digest %q is not hexadecimal", "a digest is 32 hexadecimal digits", TruncateText(s))
	}
	return Digest{binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[:])}, nil
}

// TruncateText truncates untrusted text for use in an error message.
func TruncateText(s string) string {
	if len(s) > 64 {
		return s[:64] + "…"
	}
	return s
}

// MarshalText encodes d in the format of String.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText decodes text as ParseDigest does.
func (d *Digest) UnmarshalText(text []byte) error {
	v, err := ParseDigest(string(text))
	if err != nil {
		return err
	}
	*d = v
	return nil
}
