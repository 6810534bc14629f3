package source

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"reflect"
	"testing"

	"github.com/tidemill/tidemill"
)

// The Python client is tested against the same values.
func TestWriteFormat(t *testing.T) {
	for want, index := range map[string][]int32{
		"AQAAKjb+nJcXrAIBBy4U2kQ":      {7},
		"AQAAKjb+nJcXrAIEAQQimWxZ":     {1, 5, 9, 13},
		"AQAAKjb+nJcXrAIEAAMBpwLZZzKO": {0, 3, 4, 299},
	} {
		w, n := Write{Time: 1_700_000_000_000_000_000, Of: 300, Index: index}, int64(len(index))
		if got, err := EncodeWriteHeader(w, n); got != want || err != nil {
			t.Errorf("%v is encoded as %q (%v), want %q", index, got, err, want)
		}
		if got := DecodeWriteHeader(want+"=====", n); !reflect.DeepEqual(got, w) {
			t.Errorf("%q is decoded as %v, want %v", want, got, w)
		}
		if got := DecodeWriteHeader(want, n+1); got.Of != 0 {
			t.Errorf("%q is accepted for %d rows", want, n+1)
		}
		for i := range len(want) - 1 { // the last character has unused bits
			damaged := []byte(want)
			damaged[i] ^= 1
			if DecodeWriteHeader(string(damaged), n).Of != 0 || DecodeWriteHeader(want[:i], n).Of != 0 {
				t.Errorf("%q is accepted with damage at byte %d", want, i)
			}
		}
	}
}

func TestCopiedStampsFormat(t *testing.T) {
	const want = "AoCAoPb0rNvgG/z///8/AOP///8/9f+f9vSs2+AbDwkC1x0Org"
	stamps := []WriteStamp{{Time: 1e18, Index: math.MaxInt32, Of: 300}, {Time: 1e18, Index: 2, Of: Copied}, {Time: 5, Of: OwnTime}, {Of: AppendTime}}
	if got, err := EncodeWriteHeader(CopiedWrite(stamps), 4); got != want || err != nil {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}
	stamps[0].Of = Copied // no reader may wait for the rest of that write
	if got := DecodeWriteHeader(want, 4); !reflect.DeepEqual(got, CopiedWrite(stamps)) {
		t.Errorf("got %v, want %v", got, stamps)
	}
	if DecodeWriteHeader(want, 3).Of != 0 || CopiedWrite(stamps[3:]).Of != 0 {
		t.Error("another number of rows, or times of appends alone, give a write")
	}
}

func TestInvalidWrites(t *testing.T) {
	for _, index := range [][]int32{{0}, {0, 1, 2}, {1, 1}, {2, 1}, {-1, 0}, {0, 5}} {
		if _, err := EncodeWriteHeader(Write{Of: 5, Index: index}, 2); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%v: got %v, want ErrInvalid", index, err)
		}
	}
}

func TestMaxWriteRowsFit(t *testing.T) {
	w := Write{Time: 1, Of: math.MaxInt32}
	for i := range int32(MaxWriteRows) {
		w.Index = append(w.Index, i*(math.MaxInt32/MaxWriteRows)+i%2)
	}
	if value, err := EncodeWriteHeader(w, MaxWriteRows); value == "" || err != nil {
		t.Errorf("the write is left out: %v", err)
	}
}

// FuzzDecodeWrite checks that the decoder returns either no Write or a valid one, also for data with a correct checksum.
func FuzzDecodeWrite(f *testing.F) {
	f.Add([]byte("\x01timetime\x20\x04\x01\x04"), uint16(4))
	f.Add([]byte("\x01timetime\xac\x02\x03\x00\x03\x81\x01"), uint16(3))
	f.Add([]byte("\x02\x04\x04\x00\x0c"), uint16(2))
	f.Add([]byte("AQAAKjb+nJcXrAIBBy4U2kQ"), uint16(1))
	f.Fuzz(func(t *testing.T, data []byte, rows uint16) {
		n := int64(rows)
		sealed := binary.LittleEndian.AppendUint32(data[:len(data):len(data)], crc32.ChecksumIEEE(data))
		for _, value := range []string{string(data), base64.RawStdEncoding.EncodeToString(sealed)} {
			w := DecodeWriteHeader(value, n)
			if w.Of == 0 {
				continue
			}
			again, err := EncodeWriteHeader(w, n)
			if err != nil || again != "" && !reflect.DeepEqual(DecodeWriteHeader(again, n), w) {
				t.Fatalf("%q is decoded as %v, which is encoded as %q: %v", value, w, again, err)
			}
		}
	})
}
