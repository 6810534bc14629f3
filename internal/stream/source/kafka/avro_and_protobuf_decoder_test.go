package kafka

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// columnList reads columns written as "name:type name:type:unit".
func columnList(text string) (out []tidemill.ColumnSpec) {
	for c := range strings.FieldsSeq(text) {
		parts := append(strings.Split(c, ":"), "")
		out = append(out, tidemill.ColumnSpec{Name: parts[0], Type: parts[1], Unit: parts[2]})
	}
	return out
}

func formatOf(k tidemill.KafkaSpec) (*recordFormat, error) {
	f, err := newRecordFormat(&k, "")
	if err != nil {
		return nil, err
	}
	return f, f.setColumns(k.Schema)
}

func decoderOf(t *testing.T, k tidemill.KafkaSpec) recordDecoder {
	t.Helper()
	f, err := formatOf(k)
	if err != nil {
		t.Fatal(err)
	}
	mem := memory.NewCheckedAllocator(memory.DefaultAllocator)
	d, err := f.decoder(mem)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Release(); mem.AssertSize(t, 0) })
	return d
}

// chosen returns the columns that `tidemill submit` selects by default if the spec contains the records' schema.
func chosen(t *testing.T, k tidemill.KafkaSpec, named ...string) []tidemill.ColumnSpec {
	t.Helper()
	f, err := newRecordFormat(&k, "")
	if err != nil {
		t.Fatal(err)
	}
	columns, _ := columnsForType(f.ownType.describe(), named)
	return columns
}

// expect decodes a record and compares the result with want. want is the values separated by |, or the cause for
// skipping the record, or "error: " and a part of the message.
func expect(t *testing.T, k tidemill.KafkaSpec, record []byte, want string) {
	t.Helper()
	d := decoderOf(t, k)
	err := d.Add(&kgo.Record{Value: record})
	rec := d.Take()
	defer rec.Release()
	var got []string
	switch cause, skipped := errors.AsType[skippedRecordError](err); {
	case (err == nil) != (rec.NumRows() == 1):
		t.Fatalf("%d rows after the error %v", rec.NumRows(), err)
	case skipped:
		got = append(got, string(cause))
	case err != nil:
		if part, ok := strings.CutPrefix(want, "error: "); ok && strings.Contains(err.Error(), part) {
			return
		}
		got = append(got, err.Error())
	default:
		for _, c := range rec.Columns() {
			got = append(got, c.ValueStr(0))
		}
	}
	if strings.Join(got, "|") != want {
		t.Errorf("%s %v of %q: got %s, want %s", k.Format, k.Schema, record, strings.Join(got, "|"), want)
	}
}

// fuzzDecoder checks that decoding a record deterministically adds one row or returns an error. It uses the columns
// that submit would choose. The memory for a record must be in proportion to its size.
func fuzzDecoder(t *testing.T, k tidemill.KafkaSpec, record []byte) {
	for _, k.PlainRecords = range []bool{true, false} {
		fuzzSpec(t, k, record)
	}
}

// perByte is the most that may be allocated in all for each byte of a record.
const perByte = 256

func fuzzSpec(t *testing.T, k tidemill.KafkaSpec, record []byte) {
	f, err := newRecordFormat(&k, "")
	if err != nil {
		return
	}
	r := &kgo.Record{Value: record}
	var s *dataType
	if took := testrun.AllocatedBytes(func() { s, _ = f.dataTypeOfSample([]*kgo.Record{r}) }); took > 256<<10+perByte*len(record) {
		t.Fatalf("the shape of %d bytes takes %d", len(record), took)
	}
	if s != nil && k.Schema == nil {
		k.Schema, _ = columnsForType(s, nil)
	}
	if f.setColumns(k.Schema) != nil {
		return
	}
	d, err := f.decoder(memory.DefaultAllocator)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Release()
	n := int64(0)
	for range 2 {
		var err error
		if took := testrun.AllocatedBytes(func() { err = d.Add(r) }); took > 1<<20+len(k.Schema)<<12+perByte*(len(record)+len(k.Avro)+len(k.Proto)) {
			t.Fatalf("a record of %d bytes takes %d", len(record), took)
		}
		if err == nil {
			n++
		}
	}
	rec := d.Take()
	defer rec.Release()
	if rec.NumRows() != n || n == 1 {
		t.Fatalf("%d rows of %d", rec.NumRows(), n)
	}
	for _, c := range rec.Columns() {
		if n == 2 && c.IsNull(0) != c.IsNull(1) {
			t.Fatalf("the same record gave %v", c)
		}
	}
}

// avroChange and protoChange are the schemas of a change record whose row has the fields n and source. The envelope
// also has a field named source.
var avroChange = avroRecord("Envelope", `"before"`, `["null", `+avroRecord("Value", `"n"`, `"long"`, `"source"`, `"string"`)+`]`, `"after"`, `["null", "Value"]`,
	`"source"`, avroRecord("Source", `"db"`, `"string"`), `"op"`, `"string"`)

const protoChange = `syntax = "proto3";
	message Envelope {
		Value before = 1; Value after = 2; Source source = 3; string op = 4;
		message Value { int64 n = 1; string source = 2; }
		message Source { string db = 1; }
	}`

// changeRecord encodes a change of the field n from before to after. Both must be below 128, and 0 means no row. The
// format "connect" is JSON with Kafka Connect's envelope.
func changeRecord(format, op string, before, after int64) []byte {
	row := func(number byte, n int64) []byte {
		switch {
		case format == tidemill.KafkaAvro && n == 0:
			return long(0)
		case format == tidemill.KafkaAvro:
			return slices.Concat(long(1), long(n), sized("web"))
		case format == tidemill.KafkaProtobuf && n == 0:
			return nil
		case format == tidemill.KafkaProtobuf:
			return []byte{number<<3 | 2, 7, 8, byte(n), 18, 3, 'w', 'e', 'b'}
		case n == 0:
			return []byte("null")
		}
		return fmt.Appendf(nil, `{"n": %d, "source": "w\u0065b"}`, n)
	}
	switch format {
	case tidemill.KafkaAvro:
		return slices.Concat(row(1, before), row(2, after), sized("db"), sized(op))
	case tidemill.KafkaProtobuf:
		return slices.Concat(row(1, before), row(2, after), []byte{26, 4, 10, 2, 'd', 'b', 34, 1, op[0]})
	case "connect":
		return fmt.Appendf(nil, `{"schema": null, "payload": %s}`, changeRecord(tidemill.KafkaJSON, op, before, after))
	}
	return fmt.Appendf(nil, `{"before": %s, "after": %s, "source": {"db": "d\u0062"}, "op": %q}`, row(1, before), row(2, after), op)
}

// Change records mean the same in every format.
func TestChangeRecords(t *testing.T) {
	const keep, skip, all = tidemill.ChangeKeep, tidemill.ChangeSkip, "n:int64 source:text after.n:int64 before.n:int64 source.db:text op:text"
	for _, format := range []string{tidemill.KafkaAvro, tidemill.KafkaProtobuf, tidemill.KafkaJSON, "connect"} {
		for _, c := range []struct {
			columns, updates, deletes, op string
			before, after                 int64
			want                          string
		}{
			{all, "", "", "c", 0, 2, "2|web|2|(null)|db|c"},
			{all, skip, skip, "r", 0, 2, "2|web|2|(null)|db|r"},
			{all, "", "", "u", 1, 2, "2|web|2|1|db|u"},
			{all, skip, "", "u", 1, 2, tidemill.Updated},
			{all, "", "", "d", 1, 0, tidemill.Deleted},
			{"n:int64", "", "", "d", 1, 0, tidemill.Deleted},
			{all, "", keep, "d", 1, 0, "1|web|(null)|1|db|d"},
			{all, "", keep, "t", 0, 0, tidemill.Deleted},
			{"op:text", "", skip, "d", 1, 0, tidemill.Deleted},
			{"op:text", "", "", "d", 1, 0, "d"}, // an existing job that reads only fields of Debezium's envelope still gets a row for a delete record
		} {
			k := tidemill.KafkaSpec{Format: strings.Replace(format, "connect", "json", 1), Avro: avroChange, Proto: protoChange, Schema: columnList(c.columns), Updates: c.updates, Deletes: c.deletes}
			expect(t, k, changeRecord(format, c.op, c.before, c.after), c.want)
		}
	}
	k := tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: avroChange}
	for named, want := range map[string]string{"n": "n:int64 source:text", "after.n op": "after.n:int64 after.source:text op:text"} {
		if got := chosen(t, k, strings.Fields(named)...); !slices.Equal(got, columnList(want)) {
			t.Errorf("a job that names %s gets %v, want %s", named, got, want)
		}
	}
	flat := tidemill.KafkaSpec{Format: tidemill.KafkaAvro, Avro: avroRecord("r", `"n"`, `"long"`, `"__deleted"`, `"string"`), Deletes: skip}
	flat.Schema = chosen(t, flat)
	expect(t, flat, slices.Concat(long(1), sized("false")), "1")
	expect(t, flat, slices.Concat(long(1), sized("true")), tidemill.Deleted)
}

func TestDecimalText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		digits, scale := rapid.SliceOfN(rapid.Byte(), 1, 20).Draw(t, "digits"), rapid.IntRange(-5, 40).Draw(t, "scale")
		n := big.NewInt(int64(int8(digits[0])))
		for _, b := range digits[1:] {
			n.Add(n.Lsh(n, 8), big.NewInt(int64(b)))
		}
		want, _ := new(big.Rat).SetString(fmt.Sprintf("%ve%d", n, -scale))
		text, err := decimalText(digits, scale)
		if got, ok := new(big.Rat).SetString(string(text)); err != nil || !ok || got.Cmp(want) != 0 {
			t.Fatalf("%s, %v; want %v", text, err, want)
		}
	})
}

const connectRecord = `{"schema": {"type": "struct", "fields": [
	{"field": "amount", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}},
	{"field": "rate", "type": "struct", "name": "io.debezium.data.VariableScaleDecimal"},
	{"field": "day", "type": "int32", "name": "io.debezium.time.Date"}, {"field": "m", "type": "map"}]},
	"payload": {"amount": "BNI=", "rate": {"scale": 1, "value": "ew=="}, "day": 19753, "m": {}}}`

func TestJSONRecords(t *testing.T) {
	const noon = "2024-01-31T12:00:00Z"
	for _, c := range []struct{ columns, record, want string }{
		{"amount:float64 rate:float64 day:timestamp", connectRecord, "12.34|12.3|2024-01-31T00:00:00Z"},
		{"payload.amount:float64 day:int64 amount:text", connectRecord, "12.34|19753|12.34"},
		{"amount:float64", strings.Replace(connectRecord, `"BNI="`, "12.5", 1), "12.5"},
		{"amount:float64", strings.Replace(connectRecord, `"BNI="`, "null", 1), "(null)"},
		{"amount:float64", strings.Replace(connectRecord, `"BNI="`, `"!"`, 1), "error: does not match its schema"},
		{"payload.after.n:int64", string(changeRecord("connect", "d", 1, 0)), tidemill.Deleted},
		{"n:int64", `{"schema": null, "payload": null}`, tidemill.Deleted},
		{"n:int64", "null", tidemill.Deleted},
		{"n:int64", "", "error: the record is empty"},
		{"n:int64", "\x00\x00\x00\x00\x07{\"n\": 1}", "1"},
		{"n:int64", `{"n": 1, "__deleted": "true"}`, tidemill.Deleted},
		{"n:int64", `{"n": 1, "__op": "u", "__deleted": "false"}`, "1"},
		{"op:text after:int64", `{"op": "d", "before": 7, "after": 5}`, "d|5"},
		{"payload:text", `{"schema": "v1", "payload": null}`, "(null)"},
		{"a.b.c:int64 l:int64_list", `{"a": {"b": null}, "l": [1, 2]}`, "(null)|[1,2]"},
		{"a.b:int64", `{"a": 1}`, "error: object expected"},
		{"s:timestamp ms:timestamp us:timestamp ns:timestamp", `{"s": 1706702400.0, "ms": "1706702400000", "us": 1706702400000000, "ns": 1706702400000000000}`, noon + strings.Repeat("|"+noon, 3)},
		{"t:timestamp", `{"t": 20240131}`, "2024-01-31T00:00:00Z"},
		{"t:timestamp", `{"t": 20240132}`, "error: not a Unix time"},
		{"t:timestamp:ms", `{"t": -1500}`, "1969-12-31T23:59:58.5Z"},
	} {
		expect(t, tidemill.KafkaSpec{Format: tidemill.KafkaJSON, Schema: columnList(c.columns), Deletes: tidemill.ChangeSkip}, []byte(c.record), c.want)
	}
	expect(t, tidemill.KafkaSpec{Format: tidemill.KafkaCSV, Schema: columnList("t:timestamp")}, []byte("1706702400"), noon)
}

func TestColumnsOfJSON(t *testing.T) {
	for _, c := range []struct{ records, want, note string }{
		{connectRecord, "amount:float64 rate:float64 day:timestamp", "m (map)"},
		{`{"a": 1, "b": null, "c": [], "d": 1, "e": [{}], "f": null}#{"a": 1.5, "b": {"t": "2024-01-31"}, "c": ["x"], "d": "x"}#junk`,
			"a:float64 b.t:timestamp c:text_list d:text", "e (a list of values other than numbers or texts), f (always null or empty)"},
	} {
		var records [][]byte
		for r := range strings.SplitSeq(c.records, "#") {
			records = append(records, []byte(r))
		}
		columns, leaves := columnsForType(inferJSONDataType(records, false), nil)
		if notes := omittedFieldNotes(leaves, columns); !slices.Equal(columns, columnList(c.want)) || len(notes) != 1 || !strings.HasSuffix(notes[0], c.note) {
			t.Errorf("columns %v with notes %q; want %s and %s", columns, notes, c.want, c.note)
		}
	}
}

func FuzzJSON(f *testing.F) {
	f.Add([]byte(connectRecord))
	f.Add([]byte(`{"` + strings.Repeat("n", 20_000) + `": {` + strings.Repeat(`"a": {"b": [1, null]}, `, 500) + `"z": "__debezium_unavailable_value"}}`))
	f.Add(changeRecord("connect", "d", 1, 0))
	f.Add(changeRecord(tidemill.KafkaJSON, "u", 1, 2))
	f.Add([]byte(`{"day": 1706702400.5, "l": [1, 2.5], "__op": "c", "o": {"p": [], "q": "2024-01-31"}}`))
	f.Fuzz(func(t *testing.T, record []byte) {
		for _, columns := range []string{"", "n:int64 amount:float64 payload.rate:float32 day:timestamp before.n:text"} {
			fuzzDecoder(t, tidemill.KafkaSpec{Format: tidemill.KafkaJSON, Schema: columnList(columns), Deletes: tidemill.ChangeKeep}, record)
		}
	})
}
