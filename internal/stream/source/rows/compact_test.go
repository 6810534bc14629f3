package rows

import (
	"errors"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
)

// The concatenated encodings of two batches decode to their rows, in arrays that Arrow accepts.
func TestCompactRoundTrip(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		schema := drawSchema(rt)
		a, b := drawRows(rt, memory.DefaultAllocator, schema, 1), drawRows(rt, memory.DefaultAllocator, schema, 1)
		data, n := AppendCompact(AppendCompact(nil, a), b), a.NumRows()+b.NumRows()
		got, err := DecodeCompact(data, schema, n)
		if err == nil {
			err = Validate(got)
		}
		if err != nil {
			rt.Fatal(err)
		}
		same(rt, "decoded", render(got), slices.Concat(render(a), render(b)))
		twice, err := Concat([]arrow.RecordBatch{got, got}, nil)
		if err != nil {
			rt.Fatal(err)
		}
		same(rt, "concatenated", render(twice), slices.Repeat(render(got), 2))
		cut := rapid.IntRange(0, len(data)-1).Draw(rt, "cut")
		if _, err := DecodeCompact(data[:cut], schema, n); !errors.Is(err, tidemill.ErrCorrupt) {
			rt.Fatalf("%d of %d bytes: %v", cut, len(data), err)
		}
		if _, err := DecodeCompact(data, schema, n-1); !errors.Is(err, tidemill.ErrCorrupt) {
			rt.Fatalf("a row too many: %v", err)
		}
	})
}

// FuzzDecodeCompact checks that any input decodes to fully readable rows or returns ErrCorrupt.
func FuzzDecodeCompact(f *testing.F) {
	schema, msg := reference(f)
	rec, err := NewDecoder(schema, nil).Decode(msg)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(AppendCompact(nil, rec), uint8(rec.NumRows()))
	f.Fuzz(func(t *testing.T, data []byte, n uint8) {
		got, err := DecodeCompact(data, schema, int64(n))
		if errors.Is(err, tidemill.ErrCorrupt) {
			return
		}
		if err == nil {
			err = Validate(got)
		}
		if err != nil || len(render(got)) != int(n) {
			t.Fatalf("%d rows: %v", n, err)
		}
	})
}
