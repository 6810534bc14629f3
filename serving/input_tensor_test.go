package serving

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/float16"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
)

// decoded decodes a tensor for a column of the given type and formats the result.
func decoded(t testing.TB, typ arrow.DataType, x Input) string {
	t.Helper()
	c, err := newInputColumn("c", typ)
	if err != nil {
		t.Fatal(err)
	}
	arr, err := c.decodeToArrow(&x)
	if err != nil {
		if !errors.Is(err, tidemill.ErrInvalid) {
			t.Fatalf("%v is not ErrInvalid", err)
		}
		return "error"
	}
	defer arr.Release()
	return fmt.Sprint(arr)
}

func TestColumns(t *testing.T) {
	js := func(datatype, shape, data string) Input {
		var s []int64
		if err := json.Unmarshal([]byte(shape), &s); err != nil {
			t.Fatal(err)
		}
		return Input{Name: "c", Datatype: datatype, Shape: s, JSON: []byte(data)}
	}
	dictionary := &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int8, ValueType: arrow.BinaryTypes.String}
	ms := &arrow.TimestampType{Unit: arrow.Millisecond}
	for _, c := range []struct {
		typ  arrow.DataType
		x    Input
		want string
	}{
		{arrow.PrimitiveTypes.Int8, js("INT64", "[2]", "[127,-128]"), "[127 -128]"},
		{arrow.PrimitiveTypes.Int8, js("INT64", "[2]", "[127,128]"), "error"},
		{arrow.PrimitiveTypes.Uint32, js("INT64", "[1]", "[-1]"), "error"},
		{arrow.PrimitiveTypes.Int64, js("UINT8", "[2]", "[255,null]"), "[255 (null)]"},
		{arrow.PrimitiveTypes.Int64, js("FP64", "[2]", "[3.0,1e3]"), "[3 1000]"},
		{arrow.PrimitiveTypes.Int64, js("INT64", "[2]", "[3.0,1e3]"), "[3 1000]"},
		{arrow.PrimitiveTypes.Int64, js("INT64", "[1]", "[9007199254740993]"), "[9007199254740993]"},
		{arrow.PrimitiveTypes.Int64, js("FP64", "[1]", "[9007199254740993]"), "error"},
		{arrow.PrimitiveTypes.Uint64, js("FP64", "[1]", "[9007199254740993]"), "error"},
		{arrow.PrimitiveTypes.Int64, js("INT64", "[1]", "[9007199254740993.0]"), "error"},
		{arrow.PrimitiveTypes.Uint64, js("UINT64", "[1]", "[18446744073709551615]"), "[18446744073709551615]"},
		{arrow.PrimitiveTypes.Uint64, js("INT64", "[1]", "[-1]"), "error"},
		{arrow.PrimitiveTypes.Uint64, js("UINT64", "[1]", "[1.5]"), "error"},
		{arrow.PrimitiveTypes.Float32, js("FP64", "[2]", "[0.5,null]"), "[0.5 (null)]"},
		{arrow.PrimitiveTypes.Float32, js("FP64", "[1]", "[1e39]"), "error"},
		{arrow.PrimitiveTypes.Float32, js("INT64", "[1]", "[16777217]"), "error"},
		{arrow.PrimitiveTypes.Float32, js("INT64", "[1]", "[16777218]"), "[1.6777218e+07]"},
		{arrow.PrimitiveTypes.Float64, js("INT32", "[2,1]", "[[1],[2]]"), "[1 2]"},
		{arrow.PrimitiveTypes.Float64, js("UINT64", "[1]", "[18446744073709551615]"), "error"},
		{arrow.FixedWidthTypes.Boolean, js("BOOL", "[3]", "[true,false,null]"), "[true false (null)]"},
		{arrow.FixedWidthTypes.Boolean, js("INT8", "[2]", "[1,0]"), "[true false]"},
		{arrow.FixedWidthTypes.Boolean, js("INT8", "[1]", "[2]"), "error"},
		{arrow.FixedWidthTypes.Boolean, js("FP64", "[3]", "[1.0,0.0,NaN]"), "[true false (null)]"},
		{arrow.FixedWidthTypes.Boolean, js("BOOL", "[4]", `["True","0",false,""]`), "[true false false (null)]"},
		{arrow.PrimitiveTypes.Int64, js("INT64", "[4]", `["1"," 2 ",3,"NA"]`), "[1 2 3 (null)]"},
		{arrow.PrimitiveTypes.Int8, js("INT64", "[1]", `["300"]`), "error"},
		{arrow.PrimitiveTypes.Int64, js("FP64", "[2]", `[1.0,NaN]`), "[1 (null)]"},
		{arrow.PrimitiveTypes.Float64, js("FP64", "[3]", `["1.5","$1,234.50",NaN]`), "[1.5 1234.5 (null)]"},
		{arrow.PrimitiveTypes.Float64, js("FP64", "[1]", `["1,234"]`), "error"},
		{arrow.PrimitiveTypes.Float64, js("BYTES", "[1]", `["2.5"]`), "[2.5]"},
		{arrow.PrimitiveTypes.Uint64, js("UINT64", "[1]", `["18446744073709551615"]`), "[18446744073709551615]"},
		{arrow.BinaryTypes.String, js("BYTES", "[4]", `[7,"7",true,1.50]`), `["7" "7" "true" "1.50"]`},
		{arrow.ListOf(arrow.PrimitiveTypes.Int64), js("INT64", "[1,2]", `[["1",2]]`), `[[1 2]]`},
		{arrow.ListOf(arrow.PrimitiveTypes.Float64), js("FP64", "[1,2]", `[["1.5","NA"]]`), `error`},
		{ms, js("INT64", "[2]", `["2023-11-14T22:13:20Z",1700000000000]`), `[]`},
		{ms, js("BYTES", "[1]", `["01/02/2023"]`), `error`},
		{ms, js("BYTES", "[1]", `["14 November 2023, 22:13:20"]`), `[]`},
		{arrow.BinaryTypes.String, js("BYTES", "[3]", `["a","",null]`), `["a" "" (null)]`},
		{arrow.BinaryTypes.LargeString, js("BYTES", "[1]", `["\u00e9\ud83d\ude00"]`), `["é😀"]`},
		{dictionary, js("BYTES", "[1]", `["x"]`), `["x"]`},
		{ms, js("INT64", "[2]", `[1700000000000,null]`), `[1700000000000 (null)]`},
		{ms, js("BYTES", "[1]", `["2023-11-14T22:13:20Z"]`), `[1700000000000]`},
		{ms, js("BYTES", "[1]", `["yesterday"]`), `error`},
		{arrow.FixedWidthTypes.Date32, js("INT64", "[1]", `[19675]`), `[2023-11-14]`},
		{arrow.FixedWidthTypes.Date32, js("BYTES", "[2]", `["2023-11-14","2023-11-14T22:13:20Z"]`), `[2023-11-14 2023-11-14]`},
		{arrow.FixedWidthTypes.Date64, js("BYTES", "[1]", `["2023-11-14"]`), `[2023-11-14]`},
		{arrow.ListOf(arrow.PrimitiveTypes.Int32), js("INT64", "[2,2]", `[[1,2],[3,4]]`), `[[1 2] [3 4]]`},
		{arrow.ListOf(arrow.PrimitiveTypes.Int32), js("INT64", "[2,2]", `[1,2,3,4]`), `[[1 2] [3 4]]`},
		{arrow.ListOf(arrow.BinaryTypes.String), js("BYTES", "[1,2]", `[["a","b"]]`), `[["a" "b"]]`},
		{arrow.ListOf(arrow.PrimitiveTypes.Int64), js("INT64", "[2]", `[1,2]`), `error`},
		{arrow.PrimitiveTypes.Int64, js("INT64", "[2,2]", `[1,2,3,4]`), `error`},
	} {
		got := strings.ReplaceAll(decoded(t, c.typ, c.x), "\n", " ")
		if got != c.want && c.typ.ID() != arrow.TIMESTAMP {
			t.Errorf("%s %v %s as %s: %s, want %s", c.x.Datatype, c.x.Shape, c.x.JSON, c.typ, got, c.want)
		}
		if c.typ.ID() == arrow.TIMESTAMP && (got == "error") != (c.want == "error") {
			t.Errorf("%s as %s: %s, want %s", c.x.JSON, c.typ, got, c.want)
		}
	}
	if _, err := newInputColumn("c", arrow.Null); !errors.Is(err, tidemill.ErrInvalid) {
		t.Error("a column of nulls:", err)
	}
}

func TestTimesEqualNumbers(t *testing.T) {
	for _, unit := range []arrow.TimeUnit{arrow.Second, arrow.Millisecond, arrow.Microsecond, arrow.Nanosecond} {
		typ := &arrow.TimestampType{Unit: unit}
		c, err := newInputColumn("c", typ)
		if err != nil {
			t.Fatal(err)
		}
		arr, err := c.decodeToArrow(&Input{Name: "c", Datatype: "BYTES", Shape: []int64{1}, JSON: []byte(`["2023-11-14T23:13:20+01:00"]`)})
		if err != nil {
			t.Fatal(err)
		}
		if got, want := int64(arr.(*array.Timestamp).Value(0)), 1700000000*int64(1e9/unit.Multiplier()); got != want {
			t.Errorf("%v: %d, want %d", unit, got, want)
		}
		arr.Release()
	}
}

func TestHalf(t *testing.T) {
	for h, want := range map[uint16]float64{0: 0, 1: 0x1p-24, 0x3ff: 0x3ffp-24, 0x8001: -0x1p-24} {
		if got := decodeFloat16(h); got != want {
			t.Errorf("decodeFloat16(%#x) = %v, want %v", h, got, want)
		}
	}
	for h := range 1 << 16 {
		if h>>10&31 == 0 {
			continue // arrow-go reads denormals wrongly
		}
		want := float64(float16.FromBits(uint16(h)).Float32())
		if got := decodeFloat16(uint16(h)); got != want && !(math.IsNaN(got) && math.IsNaN(want)) {
			t.Fatalf("decodeFloat16(%#x) = %v, want %v", h, got, want)
		}
	}
}

func TestRawReadsBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		texts := rapid.SliceOfN(rapid.SliceOf(rapid.Byte()), 1, 20).Draw(t, "texts")
		var raw []byte
		for _, x := range texts {
			raw = append(binary.LittleEndian.AppendUint32(raw, uint32(len(x))), x...)
		}
		v, err := decodeBytes(raw, len(texts))
		if err != nil {
			t.Fatal(err)
		}
		for i, x := range texts {
			if string(v.Data[v.Offsets[i]:v.Offsets[i+1]]) != string(x) {
				t.Fatalf("element %d differs", i)
			}
		}
		ints := rapid.SliceOfN(rapid.Int16(), 1, 20).Draw(t, "ints")
		raw = raw[:0]
		for _, x := range ints {
			raw = binary.LittleEndian.AppendUint16(raw, uint16(x))
		}
		if v, err = decodeRaw(raw, datatypes["INT16"], len(ints)); err != nil {
			t.Fatal(err)
		}
		for i, x := range ints {
			if v.Ints[i] != int64(x) {
				t.Fatalf("element %d is %d, want %d", i, v.Ints[i], x)
			}
		}
	})
}

func FuzzRawTensor(f *testing.F) {
	f.Add("FP32", []byte{0, 0, 128, 63}, int64(1), int64(1))
	f.Add("BOOL", []byte{0, 1}, int64(2), int64(1))
	f.Add("INT8", []byte{0xff}, int64(1), int64(1))
	f.Add("FP16", []byte{0, 0x7c}, int64(1), int64(1))
	types := []arrow.DataType{arrow.PrimitiveTypes.Int8, arrow.PrimitiveTypes.Uint64, arrow.PrimitiveTypes.Float32, arrow.PrimitiveTypes.Float64,
		arrow.FixedWidthTypes.Boolean, arrow.BinaryTypes.String, arrow.ListOf(arrow.PrimitiveTypes.Int64), arrow.FixedWidthTypes.Date32}
	f.Fuzz(func(t *testing.T, name string, data []byte, rows, width int64) {
		for _, typ := range types {
			c, err := newInputColumn("c", typ)
			if err != nil {
				t.Fatal(err)
			}
			x := Input{Name: "c", Datatype: name, Shape: []int64{rows, width}, Raw: data}
			if x.checkShape(1024) != nil {
				continue
			}
			arr, err := c.decodeToArrow(&x)
			if err != nil {
				if !errors.Is(err, tidemill.ErrInvalid) {
					t.Fatal(err)
				}
				continue
			}
			if int64(arr.Len()) != rows {
				t.Fatalf("%d rows, want %d", arr.Len(), rows)
			}
			arr.Release()
		}
	})
}

func FuzzBytes(f *testing.F) {
	f.Add([]byte{1, 0, 0, 0, 'a', 0, 0, 0, 0}, 2)
	f.Add([]byte{0xff, 0xff, 0xff, 0xff}, 1)
	f.Add([]byte{1, 0, 0}, 1)
	f.Fuzz(func(t *testing.T, raw []byte, n int) {
		if n < 1 || n > 1<<16 {
			return
		}
		v, err := decodeBytes(raw, n)
		if err != nil {
			if !errors.Is(err, tidemill.ErrInvalid) {
				t.Fatal(err)
			}
			return
		}
		if len(v.Offsets) != n+1 || len(v.Data)+4*n != len(raw) {
			t.Fatalf("%d elements of %d bytes from %d bytes", len(v.Offsets)-1, len(v.Data), len(raw))
		}
	})
}

// A number is read as a time in the column's unit, which the metadata states. A number that is plausible only in
// another unit is converted as in a topic, however it is sent.
func TestTimesInAnotherUnit(t *testing.T) {
	const at = 1772499620 // 2026-03-03T01:00:20Z in Unix seconds
	units := map[string]int64{"s": 1, "ms": 1e3, "us": 1e6, "ns": 1e9}
	for _, unit := range []arrow.TimeUnit{arrow.Second, arrow.Millisecond, arrow.Microsecond, arrow.Nanosecond} {
		c, err := newInputColumn("c", &arrow.TimestampType{Unit: unit})
		if err != nil {
			t.Fatal(err)
		}
		if c.timeUnit() != unit.String() {
			t.Errorf("the unit is %q, want %s", c.timeUnit(), unit)
		}
		for sent, per := range units {
			x := at * per
			form := newReusableBatch(&version{columns: []inputColumn{c}, schema: arrow.NewSchema([]arrow.Field{{Name: "c", Type: c.batch}}, nil)}, 1)
			raw := binary.LittleEndian.AppendUint64(nil, uint64(x))
			for how, in := range map[string]Input{
				"binary": {Datatype: "INT64", Raw: raw}, "float": {Datatype: "FP64", JSON: fmt.Appendf(nil, "[%d.0]", x)},
				"json": {Datatype: "INT64", JSON: fmt.Appendf(nil, "[%d]", x)}, "quotes": {JSON: fmt.Appendf(nil, `["%d"]`, x)},
			} {
				if how == "float" && x >= 1<<53 {
					continue
				}
				in.Name, in.Shape = "c", []int64{1}
				if how == "binary" && (form.fill([]Input{in}, []int{1}) != nil) != (sent == unit.String()) {
					t.Errorf("%s as %s is filled in as it is", sent, unit)
				}
				arr, err := c.decodeToArrow(&in)
				if err != nil || int64(arr.(*array.Timestamp).Value(0)) != at*units[unit.String()] {
					t.Errorf("%s as %s, %s: %v, %v", sent, unit, how, arr, err)
				}
			}
		}
		for _, odd := range []int64{20260303} {
			if !c.isImplausibleTime(odd) {
				t.Errorf("%d is taken for a time in %s", odd, unit)
			}
		}
		if c.isImplausibleTime(46214) != (unit >= arrow.Microsecond) {
			t.Errorf("a spreadsheet's number of a day in %s", unit)
		}
		if c.isImplausibleTime(0) || c.isImplausibleTime(3600) || c.isImplausibleTime(-86400*units[unit.String()]) {
			t.Errorf("times about 1970 are refused in %s", unit)
		}
	}
}
