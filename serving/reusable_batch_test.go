package serving

import (
	"encoding/binary"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"pgregory.net/rapid"
)

// If the reusable batch (form) accepts a request, it equals the batch that version.decodeInputs builds, whatever request it
// held before.
func TestFormIsDecode(t *testing.T) {
	v := &version{rows: 100}
	var fields []arrow.Field
	for i, typ := range []arrow.DataType{
		arrow.PrimitiveTypes.Int8, arrow.PrimitiveTypes.Int64, arrow.PrimitiveTypes.Uint64, arrow.PrimitiveTypes.Float32, arrow.PrimitiveTypes.Float64,
		arrow.FixedWidthTypes.Boolean, arrow.BinaryTypes.String, arrow.BinaryTypes.LargeBinary, arrow.FixedWidthTypes.Date32, arrow.FixedWidthTypes.Timestamp_ms,
	} {
		c, err := newInputColumn(fmt.Sprint("c", i), typ)
		if err != nil {
			t.Fatal(err)
		}
		v.columns = append(v.columns, c)
		fields = append(fields, arrow.Field{Name: c.name, Type: c.batch, Nullable: true})
	}
	v.schema = arrow.NewSchema(fields, nil)
	h := new(requestBuffers)
	taken := 0
	rapid.Check(t, func(r *rapid.T) {
		rows := rapid.IntRange(1, 6).Draw(r, "rows")
		var inputs []Input
		for _, c := range v.columns {
			in := Input{Name: c.name, Datatype: c.datatype, Shape: []int64{int64(rows)}, Raw: []byte{}}
			for range rows {
				x := rapid.Int64Range(0, 133).Draw(r, "value") // most values are small and positive
				if x > 130 {
					x = 130 - x
				}
				switch c.datatype {
				case "BOOL":
					in.Raw = append(in.Raw, byte(x&1))
				case "FP32":
					in.Raw = binary.LittleEndian.AppendUint32(in.Raw, math.Float32bits(float32(x)/7))
				case "FP64":
					f := float64(x) / 7
					if x == 130 {
						f = math.NaN()
					}
					in.Raw = binary.LittleEndian.AppendUint64(in.Raw, math.Float64bits(f))
				case "BYTES":
					text := []byte(rapid.StringN(0, 40, -1).Draw(r, "text"))
					if x == 130 {
						text = append(text, 0xff)
					}
					in.Raw = append(binary.LittleEndian.AppendUint32(in.Raw, uint32(len(text))), text...)
				default:
					in.Raw = binary.LittleEndian.AppendUint64(in.Raw, uint64(x))
				}
			}
			switch rapid.IntRange(0, 60).Draw(r, "odd") {
			case 57:
				in.Raw = append(in.Raw, 0)
			case 58:
				in.Raw = in.Raw[:len(in.Raw)-1]
			case 59:
				in.Nulls = "0"
			case 60:
				in.Shape = append(in.Shape, 1)
			}
			inputs = append(inputs, in)
		}
		place, n, err := v.matchInputsToColumns(&Call{Inputs: inputs}, new(topicColumns).lookup)
		if err != nil || n != rows {
			r.Fatalf("%d rows, %v", n, err)
		}
		got := h.batchFor(v, rows).fill(inputs, place)
		want, err := v.decodeInputs(inputs, place, int64(rows), time.Now())
		if err == nil {
			defer want.Release()
		}
		switch {
		case got == nil:
		case err != nil:
			r.Errorf("a request is taken that decode refuses: %v", err)
		default:
			taken++
			for i := range v.columns {
				if a, b := fmt.Sprint(got.Column(i)), fmt.Sprint(want.Column(i)); a != b {
					r.Errorf("column %s is %s, and not %s", v.columns[i].stream, a, b)
				}
			}
		}
	})
	if taken == 0 {
		t.Error("every request was left to decode")
	}
}
