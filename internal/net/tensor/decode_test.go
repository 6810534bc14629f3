package tensor

import (
	"errors"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
)

// Decoding an encoded column returns the same values and nulls.
func TestDecode(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		of := rapid.SampledFrom([]arrow.DataType{
			arrow.PrimitiveTypes.Int64, arrow.PrimitiveTypes.Uint64, arrow.PrimitiveTypes.Float64, arrow.PrimitiveTypes.Float32, arrow.FixedWidthTypes.Boolean, arrow.BinaryTypes.String,
		}).Draw(r, "type")
		n := rapid.IntRange(0, 20).Draw(r, "rows")
		b := array.NewBuilder(memory.DefaultAllocator, of)
		defer b.Release()
		for range n {
			var err error
			switch {
			case rapid.IntRange(0, 3).Draw(r, "null") == 0:
				b.AppendNull()
			case of.ID() == arrow.STRING:
				err = b.AppendValueFromString(rapid.String().Draw(r, "text"))
			case of.ID() == arrow.BOOL:
				err = b.AppendValueFromString([]string{"true", "false"}[rapid.IntRange(0, 1).Draw(r, "bool")])
			default:
				err = b.AppendValueFromString(rapid.StringMatching(`[1-9][0-9]{0,15}`).Draw(r, "number"))
			}
			if err != nil {
				r.Fatal(err)
			}
		}
		col := b.NewArray()
		defer col.Release()
		datatype, raw, err := Encode(col)
		if err != nil {
			r.Fatal(err)
		}
		got, err := Decode(datatype, raw, FormatNullPositions(col), n)
		if err != nil {
			r.Fatal(err)
		}
		defer got.Release()
		if !array.Equal(got, col) {
			r.Errorf("read as %v, written as %v", got, col)
		}
		if n > 0 {
			for _, bad := range [][]byte{raw[:len(raw)-1], append(raw, 0)} {
				if _, err := Decode(datatype, bad, "", n); !errors.Is(err, tidemill.ErrCorrupt) {
					r.Errorf("%d of %d bytes are read: %v", len(bad), len(raw), err)
				}
			}
		}
	})
	for _, nulls := range []string{"3", "-1", "x", "0,,1"} {
		if _, err := Decode("BOOL", []byte{1, 0, 1}, nulls, 3); !errors.Is(err, tidemill.ErrCorrupt) {
			t.Errorf("positions %q: %v", nulls, err)
		}
	}
}
