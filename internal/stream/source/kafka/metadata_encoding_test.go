package kafka_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// keyed returns records whose key and header h are the given bytes.
func keyed(keys ...string) (records []*kgo.Record) {
	for _, key := range keys {
		records = append(records, &kgo.Record{Value: []byte(`{"n": 1}`), Key: []byte(key), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte(key)}}})
	}
	return records
}

func TestKeysAndHeadersAreTypedOnce(t *testing.T) {
	listed := func(as string) string {
		return ", schema: [{name: n, type: int64}, {name: _key, type: " + as + "}, {name: _headers.h, type: " + as + "}]"
	}
	for _, c := range []contract{
		{
			name: "four bytes", records: keyed("\x00\x00\x01\x00", "ABCD", `"ab"`), later: keyed("1234", "abc"),
			want: "int64 utf8 int64; 1 256 256; 1 1094861636 1094861636; 1 576807458 576807458; 1 825373492 825373492; bad",
		},
		{name: "two bytes", records: keyed("\xff\xfe", "AB"), want: "int64 utf8 int64; 1 -2 -2; 1 16706 16706"},
		{name: "text of four letters", records: keyed("ABCD", "EFGH"), want: "int64 utf8 utf8; 1 ABCD ABCD; 1 EFGH EFGH"},
		{name: "other bytes", records: keyed("\x00\x10\x01", "\x11\x10\x01"), later: keyed("abc"), want: "int64 utf8 utf8; 1 001001 001001; 1 111001 111001; 1 616263 616263"},
		{name: "listed digits", kafka: listed("int64"), records: keyed("1234"), want: "int64 int64 int64; 1 1234 1234"},
		{name: "listed integers", kafka: listed("int64"), records: keyed("ABCD"), want: "int64 int64 int64; 1 1094861636 1094861636"},
		{name: "listed floats", kafka: listed("float64"), records: keyed("\x3f\xc0\x00\x00"), want: "int64 float64 float64; 1 1.5 1.5"},
		{name: "listed without a sample", kafka: listed("int64"), later: keyed("ABCD", "1234"), want: "int64 int64 int64; 1 1094861636 1094861636; 1 1234 1234"},
		{name: "no sample", records: values(`{"n": 1}`), want: "int64 utf8 utf8; 1 (null) (null)", note: "list it as int64"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.kafka, c.job = "format: json"+c.kafka, "features: [{column: _key}, {column: _headers.h}]"
			if got, notes := c.read(t, newJob); got != c.want || !strings.Contains(notes, c.note) {
				t.Errorf("got  %s\nwant %s\nnotes: %s", got, c.want, notes)
			}
		})
	}
}
