package frame

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

func drawAppend(rt *rapid.T, alone bool) Append {
	a := Append{Rows: rapid.Int64Range(1, 40).Draw(rt, "rows"), Key: source.Key{Number: -1, After: -1}}
	a.Write = rapid.SampledFrom([]string{"", "AQID", "AQIDBA"}).Draw(rt, "write")
	switch kind := rapid.IntRange(0, 2).Draw(rt, "key"); {
	case kind == 1:
		a.Key.Prefix = source.HashedRequestPrefix(rapid.Uint64().Draw(rt, "hash"))
	case kind == 2 && alone:
		a.Key.Prefix = rapid.SampledFrom([]string{"", "pipe:a/0", "äöü"}).Draw(rt, "prefix")
	default:
		return a
	}
	a.Key.Number = rapid.Int64Min(0).Draw(rt, "number")
	return a
}

func TestCompactFrameRoundTrip(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		f := Frame{First: rapid.Int64Range(0, 1<<62).Draw(rt, "first"), Fingerprint: rapid.Uint64().Draw(rt, "fingerprint"), Mark: uint64(rapid.Uint32().Draw(rt, "mark"))}
		n := rapid.IntRange(1, 5).Draw(rt, "appends")
		for range n {
			a := drawAppend(rt, n == 1)
			f.Appends, f.Rows = append(f.Appends, a), f.Rows+a.Rows
			if !source.IsRequestPrefix(a.Key.Prefix) {
				f.Key = a.Key.StoredString()
			}
		}
		f.Body = rapid.SliceOfN(rapid.Byte(), int(f.Rows), 400).Draw(rt, "body")
		b := NewCompact(f)
		if got, err := Parse(b); err != nil || !reflect.DeepEqual(got, f) {
			rt.Fatalf("wrote %+v, read %+v, %v", f, got, err)
		}
		if first, next, ok := OffsetsOfCorruptFrame(b); !ok || first != f.First || next != f.Next() {
			rt.Fatalf("the header states [%d,%d), %v", first, next, ok)
		}
		i := rapid.IntRange(0, len(b)*8-1).Draw(rt, "bit")
		flipped := bytes.Clone(b)
		flipped[i/8] ^= 1 << (i % 8)
		if got, err := Parse(flipped); !errors.Is(err, tidemill.ErrCorrupt) {
			rt.Fatalf("bit %d flipped: %+v %v", i, got, err)
		}
	})
}

// The bytes of a compact frame are those of docs/format/stream-message.md. The tests of the Python package parse the same ones.
func TestCompactFrameBytes(t *testing.T) {
	key := source.Key{Prefix: "in", Number: 7, After: -1}
	got := hex.EncodeToString(NewCompact(Frame{First: 300, Rows: 1, Fingerprint: 2, Mark: 3, Appends: []Append{{Rows: 1, Key: key}}, Body: []byte{1, 10}}))
	const want = "5402" + "8b8a4102" + "ac02" + "01" + "0200000000000000" + "03000000" + "0a" + "02696e" + "07" + "010a"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func FuzzCompactFrame(f *testing.F) {
	request := Append{Rows: 1, Key: source.Key{Prefix: source.RequestPrefix + "a", Number: 5}, Write: "AQID"}
	f.Add(NewCompact(Frame{First: 7, Rows: 2, Appends: []Append{request, {Rows: 1, Key: source.Key{Number: -1}}}, Body: []byte("12")}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if !isCompact(b) {
			return
		}
		binary.LittleEndian.PutUint32(b[checksumAt:], compactChecksum(b)) // so that the input reaches the rest of the parser
		got, err := Parse(b)
		if errors.Is(err, tidemill.ErrCorrupt) {
			return
		}
		rows := int64(0)
		for _, a := range got.Appends {
			rows += a.Rows
		}
		if err != nil || rows != got.Rows || rows < 1 || got.First < 0 {
			t.Fatalf("%+v, %v", got, err)
		}
	})
}
