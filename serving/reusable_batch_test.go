package serving

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"pgregory.net/rapid"
)

var formTypes = []arrow.DataType{
	arrow.PrimitiveTypes.Int8, arrow.PrimitiveTypes.Int64, arrow.PrimitiveTypes.Uint64, arrow.PrimitiveTypes.Float32, arrow.PrimitiveTypes.Float64,
	arrow.FixedWidthTypes.Boolean, arrow.BinaryTypes.String, arrow.BinaryTypes.LargeBinary, arrow.FixedWidthTypes.Date32, arrow.FixedWidthTypes.Timestamp_ms,
}

// If the reusable batch (form) accepts a request, it equals the batch that version.decodeInputs builds, whatever request it
// held before.
func TestFormIsDecode(t *testing.T) {
	v := &version{rows: 100}
	var fields []arrow.Field
	for i, typ := range formTypes {
		c, err := newInputColumn(fmt.Sprint("c", i), typ)
		if err != nil {
			t.Fatal(err)
		}
		v.columns = append(v.columns, c)
		fields = append(fields, arrow.Field{Name: c.name, Type: c.batch, Nullable: true})
	}
	v.schema = arrow.NewSchema(fields, nil)
	h := new(requestBuffers)
	taken := map[bool]int{}
	rapid.Check(t, func(r *rapid.T) {
		rows := rapid.IntRange(1, 6).Draw(r, "rows")
		asJSON := rapid.Bool().Draw(r, "json")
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
			if asJSON {
				in = drawJSONInput(r, &c, rows)
			}
			inputs = append(inputs, in)
		}
		matched, err := v.matchInputsToColumns(&Call{Inputs: inputs}, nil, new(topicColumns).lookup)
		place, n := matched.place, matched.rows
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
			taken[asJSON]++
			for i := range v.columns {
				if a, b := fmt.Sprint(got.Column(i)), fmt.Sprint(want.Column(i)); a != b {
					r.Errorf("column %s is %s, and not %s", v.columns[i].stream, a, b)
				}
			}
		}
	})
	if taken[true] == 0 || taken[false] == 0 {
		t.Errorf("%d requests in JSON and %d binary ones were not left to decode", taken[true], taken[false])
	}
}

// oddJSONValues are values that some or all columns convert or refuse.
var oddJSONValues = []string{
	"null", "NaN", `""`, `"3"`, "3.0", "1.5", "-0", "-1", "300", "1e3", "1e39", "1e400", "16777217", "9007199254740993", "9007199254740993.0",
	"9223372036854775808", "18446744073709551616", "1746090000", "1746090000000", `"2025-05-01T09:00:00Z"`, `"\u00e9\n"`, "true", "[1]", "{}", "1,1", "01", "",
}

// drawJSONInput returns an input for a column in which few values are odd.
func drawJSONInput(r *rapid.T, c *inputColumn, rows int) Input {
	values := make([]string, rows)
	for i := range values {
		x := rapid.IntRange(0, 127).Draw(r, "value")
		switch {
		case x == 127:
			values[i] = rapid.SampledFrom(oddJSONValues).Draw(r, "odd")
		case c.datatype == "BOOL":
			values[i] = fmt.Sprint(x%2 == 0)
		case c.datatype == "BYTES":
			values[i] = `"` + strings.Repeat("é", x) + `"`
		case c.datatype == "FP32" || c.datatype == "FP64":
			values[i] = fmt.Sprint(float64(x) / 7)
		default:
			values[i] = fmt.Sprint(x)
		}
	}
	datatype := rapid.SampledFrom([]string{"", c.datatype}).Draw(r, "datatype")
	return Input{Name: c.name, Datatype: datatype, Shape: []int64{int64(rows)}, JSON: []byte("[" + strings.Join(values, ", ") + "]")}
}

// If the reusable batch accepts a JSON tensor of two rows, it holds the values that version.decodeInputs returns.
func FuzzFormIsDecodeForJSON(f *testing.F) {
	for _, value := range oddJSONValues {
		f.Add([]byte("[" + value + ", " + value + "]"))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		for _, typ := range formTypes {
			c, err := newInputColumn("c", typ)
			if err != nil {
				t.Fatal(err)
			}
			v := &version{columns: []inputColumn{c}, schema: arrow.NewSchema([]arrow.Field{{Name: "c", Type: c.batch}}, nil)}
			inputs := []Input{{Name: "c", Shape: []int64{2}, JSON: text}}
			got := newReusableBatch(v, 2).fill(inputs, []int{1})
			if got == nil {
				continue
			}
			want, err := v.decodeInputs(inputs, []int{1}, 2, time.Now())
			if err != nil {
				t.Fatalf("%s is taken for %s, and decode refuses it: %v", text, typ, err)
			}
			if a, b := fmt.Sprint(got.Column(0)), fmt.Sprint(want.Column(0)); a != b {
				t.Errorf("%s as %s is %s, and not %s", text, typ, a, b)
			}
			want.Release()
		}
	})
}
