package kafka

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
)

const avroWide = `{"type": "record", "name": "org.x.Event", "fields": [
  {"name": "b", "type": "boolean"}, {"name": "i", "type": "int"}, {"name": "l", "type": ["null", "long"]},
  {"name": "f", "type": "float"}, {"name": "d", "type": ["double", "null"]}, {"name": "s", "type": "string"},
  {"name": "e", "type": {"type": "enum", "name": "Color", "symbols": ["RED", "BLUE"]}},
  {"name": "t", "type": {"type": "long", "logicalType": "timestamp-millis"}},
  {"name": "a", "type": {"type": "array", "items": "long"}},
  {"name": "inner", "type": {"type": "record", "name": "Inner", "fields": [{"name": "c", "type": "org.x.Color"}, {"name": "m", "type": {"type": "map", "values": "double"}}]}},
  {"name": "x", "type": {"type": "fixed", "name": "F", "size": 3}}]}`

// wideRecord returns an Event record, encoded by hand according to the Avro specification.
func wideRecord() []byte {
	b := []byte{1}                                    // field b: true
	b = append(b, 0x03)                               // field i: -2
	b = append(b, 0x02, 0x80, 0x01)                   // field l: union branch 1, value 64
	b = append(b, 0x00, 0x00, 0xc0, 0x3f)             // field f: 1.5
	b = append(b, 0x00, 0, 0, 0, 0, 0, 0, 0, 0x80)    // field d: union branch 0, value -0
	b = append(b, 0x06, 'a', 0xc3, 0xa9)              // field s: "aé"
	b = append(b, 0x02)                               // field e: BLUE
	b = append(b, 0xd0, 0x0f)                         // field t: 1000 ms
	b = append(b, 0x03, 0x04, 0x02, 0x04, 0x00)       // field a: one block of 2 items in 2 bytes, with the values 1 and 2
	b = append(b, 0x00, 0x02, 0x02, 'k')              // field inner: RED, and a map with the key "k"
	b = append(b, 0, 0, 0, 0, 0, 0, 0xf0, 0x3f, 0x00) // the map's value 1.0, and the end of the map
	return append(b, 'x', 'y', 'z')                   // field x: "xyz"
}

func TestAvro(t *testing.T) {
	for _, header := range []bool{false, true} {
		d := decoderOf(t, tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: avroWide, Confluent: header})
		rec := wideRecord()
		if header {
			rec = append([]byte{0, 0, 0, 0, 7}, rec...)
		}
		if err := d.Add(&kgo.Record{Value: rec}); err != nil {
			t.Fatal(err)
		}
		// A truncated record, or one with trailing bytes, is an error and adds no row.
		for n := range rec {
			if err := d.Add(&kgo.Record{Value: rec[:n]}); err == nil {
				t.Fatalf("cut to %d bytes it is a record", n)
			}
		}
		if err := d.Add(&kgo.Record{Value: append(rec[:len(rec):len(rec)], 0)}); err == nil {
			t.Fatal("a byte behind the record goes unnoticed")
		}
		rows := d.Take()
		want := []string{"true", "-2", "64", "1.5", "-0", "aé", "BLUE", "1970-01-01T00:00:01Z", "[1,2]", "eHl6"}
		for i, w := range want {
			if got := rows.Column(i).ValueStr(0); got != w || rows.NumRows() != 1 {
				t.Errorf("column %q is %s, want %s (%d rows)", rows.ColumnName(i), got, w, rows.NumRows())
			}
		}
		if f := rows.Column(4).(*array.Float64).Value(0); !math.Signbit(f) {
			t.Error("the sign of -0 is lost")
		}
		rows.Release()
	}
	for _, tc := range []struct{ schema, want string }{
		{"", "needs a schema"}, {"{", "not JSON"}, {`"long"`, "not a record"}, {`["null"]`, "not a record"},
		{`{"type": "record", "name": "r", "fields": [{"name": "x", "type": "r"}]}`, "contains itself"},
		{`{"type": "record", "name": "r", "fields": [{"name": "x", "type": "nope"}]}`, `unknown type "nope"`},
		{`{"type": "record", "name": "r", "fields": [{"type": "int"}]}`, "it is missing"},
		{`{"type": "record", "name": "r", "fields": [{"name": "x", "type": ` + strings.Repeat(`{"type": "array", "items": `, 99) + `"int"` + strings.Repeat("}", 99) + `}]}`, "nests too deeply"},
	} {
		if _, err := parseAvro(tc.schema, false); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%.40s: %v, want %q", tc.schema, err, tc.want)
		}
	}
	for column, want := range map[string]string{"bb:bool": `did you mean "b"?`, "s:int64": "declare it as text", "inner:int64": "leave it out", "c:text": `did you mean "inner.c"?`} {
		if _, err := formatOf(tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: avroWide, Schema: columnList(column)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", column, err, want)
		}
	}
	// A timestamp read into an integer column keeps its raw value, because time.column accepts whole milliseconds.
	expect(t, tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: avroWide, Schema: columnList("t:int64 inner.c:text")}, wideRecord(), "1000|RED")
	// Integers that a float cannot represent exactly are refused, not rounded.
	expect(t, tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: avroRecord("r", `"n"`, `"long"`), Schema: columnList("n:float64")}, long(1<<53+1), "error: not exact")
}

// avroRecord returns the schema of a record from pairs of a field's name and type, both as JSON.
func avroRecord(name string, fields ...string) string {
	var list []string
	for i := 0; i < len(fields); i += 2 {
		list = append(list, fmt.Sprintf(`{"name": %s, "type": %s}`, fields[i], fields[i+1]))
	}
	return fmt.Sprintf(`{"type": "record", "name": %q, "fields": [%s]}`, name, strings.Join(list, ", "))
}

func long(v int64) []byte      { return binary.AppendVarint(nil, v) }
func sized(text string) []byte { return append(long(int64(len(text))), text...) }

// Each Avro type decodes to the column type and value that its specification defines.
func TestAvroTypes(t *testing.T) {
	logical := func(of, name string) string { return fmt.Sprintf(`{"type": %q, "logicalType": %q}`, of, name) }
	connect := func(of, name string) string { return fmt.Sprintf(`{"type": %q, "connect.name": %q}`, of, name) }
	const (
		cents = `{"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}`
		noon  = "2024-01-31T12:00:00Z"
	)
	for _, c := range []struct {
		typ, column string // Avro type and column type; an empty column type lets submit choose
		record      []byte
		want        string
	}{
		{cents, "", sized("\x04\xd2"), "12.34"},
		{cents, "", sized("\xff"), "-0.01"},
		{cents, "x:text", sized("\x01\x00\x00\x00\x00\x00\x00\x00\x00"), "184467440737095516.16"},
		{cents, "x:int64", sized("\x04\xd2"), "error: not a whole number"},
		{`{"type": "fixed", "name": "f", "size": 2, "logicalType": "decimal", "precision": 4}`, "", []byte{0xff, 0x85}, "-123"},
		{logical("bytes", "big-decimal"), "", sized(string(sized("\x7b")) + string(long(1))), "12.3"},
		{avroRecord(variableDecimal, `"scale"`, `"int"`, `"value"`, `"bytes"`), "", slices.Concat(long(3), sized("\x7b")), "0.123"},
		{logical("int", "date"), "", long(19753), "2024-01-31T00:00:00Z"},
		{connect("int", "io.debezium.time.Date"), "", long(-1), "1969-12-31T00:00:00Z"},
		{logical("long", "timestamp-nanos"), "", long(1706702400e9), noon},
		{logical("long", "local-timestamp-millis"), "", long(1706702400e3), noon},
		{logical("long", "timestamp-millis"), "", long(math.MaxInt64 / 2), "error: out of the range"},
		{logical("long", "timestamp-millis"), "", long(math.MaxInt64), "(null)"}, // infinity
		{connect("long", "io.debezium.time.MicroTimestamp"), "", long(1706702400e6), noon},
		{connect("string", "io.debezium.time.ZonedTimestamp"), "", sized("2024-01-31T13:00:00+01:00"), noon},
		{`"long"`, "x:timestamp", long(1706702400), noon},
		{`"long"`, "x:timestamp", long(19753), "error: give the column a unit"},
		{`"long"`, "x:timestamp:days", long(19753), "2024-01-31T00:00:00Z"},
		{`"long"`, "x:text", long(-7), "-7"},
		{`"string"`, "x:float64", sized("12.50"), "12.5"},
		{`{"type": "fixed", "name": "f", "size": 16, "logicalType": "uuid"}`, "", []byte("0123456789abcdef"), "30313233-3435-3637-3839-616263646566"},
		{`["null", "int", "double"]`, "", slices.Concat(long(1), long(5)), "5"},
		{`{"type": "array", "items": ["null", "string"]}`, "", slices.Concat(long(2), long(0), long(1), sized("a"), long(0)), `["a"]`},
		{`["null", ` + avroRecord("n", `"a"`, `"int"`, `"next"`, `["null", "n"]`) + `]`, "", long(0), "(null)"},
		{avroRecord("n", `"a"`, `"int"`, `"next"`, `["null", "n"]`), "x.next.a:int64 x.a:int64", slices.Concat(long(1), long(1), long(2), long(0)), "2|1"},
		{`"int", "aliases": ["former"]`, "former:int64", long(3), "3"},
	} {
		k := tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: avroRecord("r", `"x"`, c.typ), Schema: columnList(c.column)}
		if c.column == "" {
			k.Schema = chosen(t, k)
		}
		expect(t, k, c.record, c.want)
	}
}

// A stored spec that lists no columns keeps getting the same default columns.
func TestFlatColumnsOfAvro(t *testing.T) {
	s, err := parseAvro(avroRecord("r", `"day"`, `{"type": "int", "logicalType": "date"}`, `"ns"`, `{"type": "long", "logicalType": "timestamp-nanos"}`,
		`"amount"`, `{"type": "bytes", "logicalType": "decimal", "scale": 2}`, `"n"`, `["int", "long"]`, `"in"`, avroRecord("i", `"a"`, `"int"`),
		`"tags"`, `{"type": "array", "items": ["null", "string"]}`, `"at"`, `["null", {"type": "long", "logicalType": "timestamp-micros"}]`), false)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := s.defaultTopLevelColumns(), columnList("day:int32 ns:int64 at:timestamp"); !slices.Equal(got, want) {
		t.Errorf("columns %v, want %v", got, want)
	}
}

// A record that has a field under its former name is read through the aliases of the spec's schema.
func TestAliasesOfTheReader(t *testing.T) {
	reader, err := parseAvro(avroRecord("r", `"card"`, avroRecord("c", `"country"`, `"string", "aliases": ["land"]`)+`, "aliases": ["karte"]`), false)
	if err != nil {
		t.Fatal(err)
	}
	writer, err := parseAvro(avroRecord("r", `"id"`, `"int"`, `"karte"`, avroRecord("c", `"land"`, `"string"`)), false)
	if err != nil {
		t.Fatal(err)
	}
	if path, found := writer.describe().findNestedField("card.country", reader.describe()); found == nil || !slices.Equal(path, []int{1, 0}) {
		t.Errorf("found %v at %v", found, path)
	}
}

func FuzzAvro(f *testing.F) {
	f.Add(avroWide, wideRecord())
	f.Add(`{"type": "record", "name": "r", "fields": [{"name": "x", "type": {"type": "array", "items": "null"}}, {"name": "y", "type": "int"}]}`, []byte{0xfe, 0xff, 0xff, 0xff, 0x0f})
	f.Add(`{"type": "record", "name": "r", "fields": [{"name": "x", "type": [{"type": "map", "values": "int"}, "string"]}, {"name": "y", "type": "int"}]}`, []byte{2, 2, 'x'})
	f.Add(`["null", `+avroRecord("r", `"a"`, `{"type": "array", "items": ["null", "long"]}, "default": [1]`)+`]`, slices.Concat(long(1), long(10_000), make([]byte, 10_001)))
	f.Add(avroChange, changeRecord(tidemill.KafkaAvro, "u", 1, 2))
	f.Add(avroRecord("r", `"a"`, `{"type": "bytes", "logicalType": "big-decimal"}`, `"r"`, `["null", "r"]`), []byte{6, 2, 1, 2, 0})
	f.Fuzz(func(t *testing.T, schema string, record []byte) {
		fuzzDecoder(t, tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: schema, Deletes: tidemill.ChangeKeep}, record)
	})
}

// FuzzHole checks that the function firstOffsetGap, which finds missing offsets in record batches, terminates and returns a valid
// range for any bytes from a broker.
func FuzzHole(f *testing.F) {
	f.Add(make([]byte, 2*batchHeader), int64(3))
	f.Fuzz(func(t *testing.T, b []byte, offset int64) {
		if from, to, found := firstOffsetGap(b, offset, offset%2 == 0); found && (from < offset || to <= from) && to > 0 {
			t.Fatalf("a hole [%d,%d) from %d", from, to, offset)
		}
	})
}

// BenchmarkAvro decodes a record of 30 nullable fields into all of its columns, and into a few.
func BenchmarkAvro(b *testing.B) {
	var fields, columns []string
	var full, sparse []byte
	for i := range 30 {
		name := fmt.Sprint("c", i)
		fields = append(fields, `"`+name+`"`, `["null", "`+[]string{"long", "double", "string"}[i%3]+`"]`)
		columns = append(columns, name+":"+[]string{"int64", "float64", "text"}[i%3])
		value := slices.Concat(long(1), [][]byte{long(int64(1000 * i)), make([]byte, 8), sized("value " + name)}[i%3])
		full = append(full, value...)
		if i%4 == 0 {
			value = long(0)
		}
		sparse = append(sparse, value...)
	}
	records := []*kgo.Record{{Value: full}, {Value: sparse}}
	for _, n := range []int{30, 3} {
		b.Run(fmt.Sprint(n, " columns"), func(b *testing.B) {
			f, err := formatOf(tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: avroRecord("r", fields...), Schema: columnList(strings.Join(columns[:n], " "))})
			if err != nil {
				b.Fatal(err)
			}
			d := newAvroOrProtoDecoder(f, memory.DefaultAllocator)
			defer d.Release()
			for i := 0; b.Loop(); i++ {
				if err := d.Parse(records[i%2]); err != nil {
					b.Fatal(err)
				}
				d.Append()
				if i%1000 == 0 {
					d.Take().Release()
				}
			}
		})
	}
}

// Registries accept schemas that break the specification. A flaw in one field must not cost the records, nor another field's default.
func TestFlawedAvroSchemasAreRead(t *testing.T) {
	schema := avroRecord("shop-1.r",
		`"a"`, `"long", "default": null`, `"b"`, `["null", "int"], "default": "null"`,
		`"c-d"`, `{"type": "bytes", "logicalType": "decimal", "scale": 1}`, `"e"`, `"string", "default": "none"`,
		`"f"`, avroRecord("inner", `"x"`, `"int", "default": 7`, `"y"`, `"bytes"`)+`, "default": {"y": "\u00ff"}`)
	record := slices.Concat(long(3), long(1), long(4), sized("\x7b"), sized("t"), long(1), sized(""))
	expect(t, tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: schema, Schema: columnList("a:int64 b:int64 c-d:float64 e:text")}, record, "3|4|12.3|t")

	s, err := parseAvro(schema, true)
	if err != nil {
		t.Fatal(err)
	}
	text, err := s.selfContainedJSON()
	if err != nil || strings.Contains(text, "tidemill.") {
		t.Fatalf("stored as %s: %v", text, err)
	}
	if s, err = parseAvro(text, true); err != nil {
		t.Fatal(err)
	}
	fields := s.describe().fields
	for i, want := range []bool{false, false, false, true, true} {
		if (fields[i].fill != nil) != want {
			t.Fatalf("field %s has a default: %v", fields[i].name, !want)
		}
	}
	var members fieldSlotBinding
	members.bindSlot([]int{0}, 0)
	members.bindSlot([]int{1}, 1)
	values := make([]fieldValue, 2)
	if err := fields[4].fill(&members, values); err != nil || values[0].i != 7 || string(values[1].b) != "\xff" {
		t.Errorf("the default of a record is %d and %q: %v", values[0].i, values[1].b, err)
	}
}
