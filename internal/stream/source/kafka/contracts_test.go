package kafka_test

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
)

// contract is a topic, a job that reads it, and the result.
type contract struct {
	name    string
	kafka   string            // keys of stream.kafka
	job     string            // further keys of the job
	schemas map[string]string // the registry's schemas, by the end of their path and query
	records []*kgo.Record     // in the topic at submit
	later   []*kgo.Record
	want    string // the column types, and then each record as its values, the cause for skipping it, or "bad"
	plain   string // the same with KafkaSpec.PlainRecords; "" if it is not tried
	note    string
}

func values(texts ...string) (records []*kgo.Record) {
	for _, text := range texts {
		records = append(records, &kgo.Record{Value: []byte(text)})
	}
	return records
}

// id returns the prefix of a record with a registered schema.
func id(n uint32) string { return string(binary.BigEndian.AppendUint32([]byte{0}, n)) }

func avro(name, fields string) string {
	return fmt.Sprintf(`{"type": "record", "name": %q, "fields": [%s]}`, name, fields)
}

func connect(fields string, payloads ...string) (records []*kgo.Record) {
	for _, p := range payloads {
		records = append(records, values(`{"schema": {"type": "struct", "fields": [`+fields+`]}, "payload": `+p+`}`)...)
	}
	return records
}

const (
	proto3      = `syntax = "proto3"; `
	avroN       = `{"name": "n", "type": "long"}`
	unavailable = "__debezium_unavailable_value"
)

var contracts = []contract{
	{
		name: "renamed Protobuf fields", kafka: "format: protobuf",
		schemas: map[string]string{"1": proto3 + `message Pay { int64 a = 1; int64 b = 2; }`, "2": proto3 + `package v2; message Pay { int64 b = 1; int64 c = 2; }`},
		records: values(id(1) + "\x00\x08\x01\x10\x02"), later: values(id(2) + "\x00\x08\x03\x10\x04"),
		want: "int64 int64; 1 2; 3 4", plain: "int64 int64; 1 2; (null) 3",
	},
	{
		name: "a table loses a column", kafka: "format: protobuf",
		schemas: map[string]string{"1": proto3 + `message Value { int64 a = 1; int64 b = 2; }`, "2": proto3 + `message Value { int64 b = 1; }`},
		records: values(id(1) + "\x00\x08\x01\x10\x02"), later: values(id(2) + "\x00\x08\x03"),
		want: "int64 int64; 1 2; (null) 3",
	},
	{
		name: "custom options, uint64 and an empty vector", kafka: "format: protobuf", job: "ignore: [text]",
		schemas: map[string]string{"1": `edition = "2024"; import "unknown.proto"; option (x.y) = 1;
			export message M { uint64 id = 1 [(validate.rules).uint64.gt = 0]; uint64 count = 2; repeated float v = 3; string text = 4; }`},
		records: values(id(1)+"\x00\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x10\x02\x22\x01\xff", id(1)+"\x00\x08\x01\x10\x03\x1d\x00\x00\x80\x3f"),
		want:    "utf8 int64 list utf8; 18446744073709551615 2 (null) (null); 1 3 [1] (null)",
	},
	{
		name: "the most frequent message", kafka: "format: protobuf",
		schemas: map[string]string{"1": proto3 + `message Refund { int64 n = 1; } message Pay { int64 n = 1; }`},
		records: values(id(1)+"\x02\x02\x08\x01", id(1)+"\x02\x02\x08\x02", id(1)+"\x00\x08\x09"),
		want:    "int64; 1; 2; other_type", plain: "int64; 1; 2; 9", note: "the types Pay (2), Refund (1). Only Pay is read",
	},
	{
		name: "an Avro union", kafka: "format: avro, message: Refund",
		schemas: map[string]string{"1": `["null", ` + avro("shop.Pay", avroN) + ", " + avro("shop.Refund", avroN) + `, "string"]`},
		records: values(id(1)+"\x02\x02", id(1)+"\x04\x04", id(1)+"\x00", id(1)+"\x06\x00", id(1)+"\x08"),
		want:    "int64; other_type; 2; deleted; other_type; bad",
	},
	{
		name: "an Avro union without a registry", kafka: `format: avro, avro: '["null", ` + avro("Pay", avroN) + `]'`,
		records: values("\x02\x02", "\x00"), want: "int64; 1; deleted",
	},
	{
		name: "Avro defaults of the newest schema", kafka: "format: avro",
		schemas: map[string]string{
			"1": avro("P", `{"name": "card", "type": ["null", `+avro("Card", avroN)+`]}`),
			"2": avro("P", `{"name": "card", "type": ["null", `+avro("Card", avroN+`, {"name": "cur", "type": "string", "default": "EUR"}`)+`]},
				{"name": "big", "type": "long", "default": 9007199254740993}, {"name": "none", "type": ["null", "int"], "default": null},
				{"name": "fee", "type": {"type": "bytes", "logicalType": "decimal", "scale": 2, "precision": 5}, "default": "\u0000\u00ff"},
				{"name": "other", "type": "Card", "default": {"n": 7}}`),
		},
		records: values(id(1)+"\x02\x02", id(1)+"\x00", id(2)+"\x00\x02\x00\x02\x01\x02\x02x"),
		want: "int64 utf8 int64 int32 float64 int64 utf8; 1 EUR 9007199254740993 (null) 2.55 7 EUR; (null) (null) 9007199254740993 (null) 2.55 7 EUR; " +
			"(null) (null) 1 (null) 0.01 1 x",
	},
	{
		name: "a context", kafka: "format: avro",
		schemas: map[string]string{"1": avro("Other", `{"name": "s", "type": "string"}`), "1?subject=t-value": avro("P", avroN)},
		records: values(id(1) + "\x02"), want: "int64; 1", plain: "utf8; bad",
	},
	{
		name: "legal values in Avro", kafka: "format: avro",
		schemas: map[string]string{"1": avro("P", `{"name": "at", "type": {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}},
			{"name": "x", "type": "float"}, {"name": "l", "type": {"type": "array", "items": ["null", "int"]}}, {"name": "amount", "type": "string"}`)},
		records: values(id(1)+string(binary.AppendVarint(nil, 9223372036825200000))+"\x00\x00\xc0\x7f\x04\x00\x02\x02\x00\x061.5", id(1)+"\x00\x00\x00\x00\x00\x00\x06NAN"),
		want:    "timestamp float32 list float64; (null) (null) [1] 1.5; 1970-01-01T00:00:00Z 0 [] (null)",
	},
	{
		name: "legal values with Connect's schema", kafka: "format: json", job: "features: [{column: id}, {column: x}]",
		records: connect(`{"field": "id", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "0", "connect.decimal.precision": "20"}},
			{"field": "x", "type": "double"}, {"field": "unused", "type": "double"}`,
			`{"id": "AP//////////", "x": "NaN", "unused": "Infinity"}`, `{"id": "AQ==", "x": 1, "unused": [{}]}`, `{"id": "AQ==", "x": "Infinity", "unused": 1}`),
		want: "utf8 float64 float64; 18446744073709551615 (null) (null); 1 1 (null); bad", plain: "int64 float64 float64; bad; bad; bad",
	},
	{
		name: "inferred and declared numbers", kafka: "format: json",
		records: values(`{"zip": "10115", "at": 9223372036825200000}`), later: values(`{"zip": "01067"}`, `{"zip": "12e2"}`, `{"zip": "", "at": 5}`),
		want: "int64 int64; 10115 (null); bad; bad; (null) 5",
	},
	{name: "a declared number", kafka: "format: json, schema: [{name: n, type: int64}]", records: values(`{"n": "007"}`), want: "int64; 7"},
	{name: "base64", kafka: "format: json", records: values(`{"amount": "j3g="}`), want: "utf8; j3g=", note: "decimal.handling.mode"},
	{
		name: "placeholders", kafka: "format: json", job: "ignore: [tags]",
		records: values(`{"body": "a", "tags": ["b"]}`, `{"body": "`+unavailable+`"}`, `{"body": "c", "tags": ["`+unavailable+`"]}`),
		want:    `utf8 list; a ["b"]; unavailable; c (null)`, plain: `utf8 list; a ["b"]; ` + unavailable + ` (null); c ["` + unavailable + `"]`, note: "REPLICA IDENTITY FULL",
	},
	{
		name: "a placeholder in Avro", kafka: "format: avro", schemas: map[string]string{"1": avro("P", `{"name": "body", "type": "string"}`)},
		records: values(id(1)+"\x02a", id(1)+"\x38"+unavailable), want: "utf8; a; unavailable",
	},
	{name: "updates cannot apply", kafka: "format: json, updates: skip", records: values(`{"n": 1}`), want: "int64; 1", note: "add.fields=op"},
	{
		name: "keys, timestamps and headers", kafka: "format: json", job: "time: {column: _timestamp}\nfeatures: [{column: _key}, {column: _key.id}, {column: _headers.a.b}]",
		records: []*kgo.Record{
			{Value: []byte(`{"n": 1}`), Key: []byte(`a"b`), Headers: []kgo.RecordHeader{{Key: "a.b", Value: []byte("1")}, {Key: "a.b", Value: []byte("2.5")}}},
			{Value: []byte(`{"n": 2}`), Key: []byte(`{"schema": {}, "payload": {"id": 5}}`)},
			{Value: []byte(`{"n": 3}`), Key: []byte("\x00\x00\x00\x00\x00\x00\x01\x00")},
		},
		want: `int64 timestamp utf8 int64 float64; 1 2026-01-01T00:00:00Z a"b (null) 2.5; 2 2026-01-01T00:00:01Z 5 5 (null); 3 2026-01-01T00:00:02Z 256 (null) (null)`,
	},
	{name: "a field named _key", kafka: "format: json", job: "features: [{column: _key}]", records: []*kgo.Record{{Value: []byte(`{"_key": "v"}`), Key: []byte("k")}}, want: "utf8; v"},
	{
		name: "a key with CSV", kafka: "format: csv, schema: [{name: _key, type: int64}, {name: n, type: int64}]",
		records: []*kgo.Record{{Value: []byte("1"), Key: []byte("7")}}, want: "int64 int64; 7 1",
	},
	{
		name: "registered keys", kafka: "format: avro", job: "features: [{column: _key}]",
		schemas: map[string]string{"1": avro("P", avroN), "2": `"string"`, "3": proto3 + `message Key { int64 id = 1; }`},
		records: []*kgo.Record{{Value: []byte(id(1) + "\x02"), Key: []byte(id(2) + "\x04ab")}, {Value: []byte(id(1) + "\x04"), Key: []byte(id(3) + "\x00\x08\x09")}},
		want:    "int64 utf8; 1 ab; 2 9",
	},
	{
		name: "binary keys beside a registry", kafka: "format: avro", job: "features: [{column: _key}]", schemas: map[string]string{"1": avro("P", avroN)},
		records: []*kgo.Record{{Value: []byte(id(1) + "\x02"), Key: []byte("\x00\x00\x00\x00\x00\x00\x00\x05")}}, want: "int64 utf8; 1 5",
	},
}

// What producers write is read as their formats specify. A spec with PlainRecords keeps its readings.
func TestContracts(t *testing.T) {
	for _, c := range contracts {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if got, notes := c.read(t, newJob); got != c.want || !strings.Contains(notes, c.note) {
				t.Errorf("got  %s\nwant %s\nnotes: %s", got, c.want, notes)
			}
			if c.plain == "" {
				return
			}
			if got, _ := c.read(t, plainJob); got != c.plain {
				t.Errorf("plain records:\ngot  %s\nwant %s", got, c.plain)
			}
		})
	}
}

// jobAge says whether a job has KafkaSpec.PlainRecords.
type jobAge int

const (
	newJob jobAge = iota
	plainJob
	convertedJob // submitted with PlainRecords, and then converted
)

// A converted job has the columns and types that it had, and reads them by today's rules.
func TestConvertedJobs(t *testing.T) {
	const own = `message Pay { int64 n = 1; } message Refund { int64 n = 1; }`
	for _, c := range []contract{
		{
			name: "JSON", kafka: "format: json", job: "ignore: [note]", records: values(`{"zip": "10115", "x": 1.5, "body": "a", "note": "b"}`),
			later: values(`{"zip": "01067", "x": "NaN"}`, `{"body": "`+unavailable+`"}`, `{"x": 2, "note": "`+unavailable+`"}`),
			want:  "utf8 float64 utf8 utf8; 10115 1.5 a b; 01067 (null) (null) (null); unavailable; (null) 2 (null) (null)",
		},
		{
			name: "CSV", kafka: "format: csv, schema: [{name: n, type: int64}, {name: unused, type: int64}]", job: "ignore: [unused]",
			records: values("1,2", "3,x"), want: "int64 int64; 1 2; 3 (null)",
		},
		{
			name: "Avro with a message that had no effect", kafka: "format: avro, message: Other",
			schemas: map[string]string{"1": avro("P", avroN+`, {"name": "amount", "type": "string"}`)},
			records: values(id(1) + "\x02\x061.5"), later: values(id(1) + "\x04\x38" + unavailable), want: "int64 utf8; 1 1.5; unavailable",
		},
		{
			name: "Protobuf with a registry", kafka: "format: protobuf", schemas: map[string]string{"1": proto3 + `message M { int64 n = 1; repeated float v = 2; }`},
			records: values(id(1) + "\x00\x08\x01"), want: "int64 list; 1 (null)",
		},
		{name: "Protobuf without one", kafka: "format: protobuf, message: Refund, proto: '" + proto3 + own + "'", records: values("\x08\x01"), want: "int64; 1"},
		{
			name: "Protobuf whose records have another name", kafka: "format: protobuf, message: Pay, proto: '" + proto3 + own + "'",
			schemas: map[string]string{"1": proto3 + `message Value { int64 n = 1; }`}, records: values(id(1) + "\x00\x08\x01"), want: "int64; 1",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if got, _ := c.read(t, convertedJob); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

// read submits the job, stores its settings as JSON, and reads the topic with them.
func (c *contract) read(t *testing.T, age jobAge) (got, notes string) {
	t.Helper()
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text := c.schemas[strings.TrimPrefix(r.URL.RequestURI(), "/schemas/ids/")]
		if text == "" {
			w.WriteHeader(http.StatusNotFound)
		}
		_ = json.NewEncoder(w).Encode(map[string]string{"schema": text, "schemaType": map[bool]string{true: "PROTOBUF"}[strings.Contains(text, "message ")]})
	}))
	defer registry.Close()
	brokers, settings := cluster(t), c.kafka
	if c.schemas != nil {
		settings += ", registry: " + registry.URL
	}
	check(t, brokers.CreateTopic("t", 1, nil))
	write := func(records []*kgo.Record) {
		for i, r := range records {
			own := &kgo.Record{Topic: "t", Key: r.Key, Value: r.Value, Headers: r.Headers, Timestamp: time.Date(2026, 1, 1, 0, 0, i, 0, time.UTC)}
			check(t, producer(t, brokers.ListenAddrs()).ProduceSync(within(t), own).FirstErr())
		}
	}
	write(c.records)
	doc, err := spec.Parse(fmt.Appendf(nil, "model: m\nstream: {topic: t, kafka: {brokers: [%s], %s}}\nlabel: {column: y}\narchitecture: {kind: auto}\n%s", brokers.ListenAddrs()[0], settings, c.job), "job.yaml")
	check(t, err)
	router := kafka.NewExternalTopicRouter(nil, kafka.Config{})
	defer router.Close()
	doc.Spec.Stream.Kafka.PlainRecords = age != newJob
	k, said, err := router.Complete(within(t), doc.Spec)
	check(t, err)
	if age == convertedJob {
		k = used.MarkKafkaColumns(upgrade.KafkaForTraining(k), doc.Spec)
	}
	write(c.later)
	stored, err := json.Marshal(k)
	check(t, err)
	stream := tidemill.StreamSpec{Topic: "t"}
	check(t, json.Unmarshal(stored, &stream.Kafka))
	topic, err := router.OpenSpec(within(t), &stream)
	check(t, err)
	lines := make([]string, 1+len(c.records)+len(c.later))
	for b, err := range source.Scan(within(t), topic, 0, tidemill.Range{Next: int64(len(lines) - 1)}, 100) {
		check(t, err)
		for _, bad := range b.Bad {
			lines[1+bad.Offset] = cmp.Or(bad.Cause, "bad")
		}
		describe := func(of func(arrow.Array) string) string {
			var all []string
			for _, a := range b.Rows.Columns() {
				all = append(all, of(a))
			}
			return strings.Join(all, " ")
		}
		lines[0] = describe(func(a arrow.Array) string { return a.DataType().Name() })
		for i := range int(b.Rows.NumRows()) {
			lines[1+b.Offset(i)] = describe(func(a arrow.Array) string { return a.ValueStr(i) })
		}
	}
	return strings.Join(lines, "; "), strings.Join(said, "\n")
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A sample has its rows although most offsets have none, wherever the rows are.
func TestSampleCountsRows(t *testing.T) {
	for name, isRow := range map[string]func(offset int) bool{"spread": func(i int) bool { return i%50 == 0 }, "at the start": func(i int) bool { return i < 200 }} {
		c := cluster(t)
		check(t, c.CreateTopic("t", 1, nil))
		var records []*kgo.Record
		for i := range 10_000 {
			records = append(records, &kgo.Record{Topic: "t"})
			if isRow(i) {
				records[i].Value = fmt.Appendf(nil, `{"id": %d}`, i)
			}
		}
		check(t, producer(t, c.ListenAddrs()).ProduceSync(within(t), records...).FirstErr())
		s := stream(t, kafka.Config{Spec: &tidemill.KafkaSpec{Brokers: c.ListenAddrs(), Format: "json", Schema: []tidemill.ColumnSpec{{Name: "id", Type: "int64"}}}})
		topic, err := s.Open(within(t), "t")
		check(t, err)
		info, err := topic.Info(within(t))
		check(t, err)
		var ids []int64
		add := func(_ int, rec arrow.RecordBatch) { ids = append(ids, rec.Column(0).(*array.Int64).Int64Values()...) }
		check(t, source.SampleRows(within(t), topic, info, 160, add))
		plain := len(slices.Compact(slices.Sorted(slices.Values(ids))))
		ids = nil
		check(t, merged.SampleRows(within(t), topic, info, &tidemill.Spec{}, 160, add))
		if plain != 160 || len(ids) != 160 {
			t.Errorf("%s: samples of %d and %d rows, want 160", name, plain, len(ids))
		}
	}
}
