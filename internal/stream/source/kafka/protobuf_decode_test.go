package kafka

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/tidemill/tidemill"
)

const protoWide = `syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
import "google/protobuf/duration.proto";
import "google/protobuf/wrappers.proto";
import "google/protobuf/any.proto";
import "google/type/date.proto";
import "confluent/meta.proto";
import "confluent/type/decimal.proto";
message Order {
  int32 label = 1;
  optional double price = 2;
  Status status = 3;
  google.protobuf.Timestamp at = 4;
  google.protobuf.Duration took = 5;
  google.protobuf.StringValue note = 6;
  google.type.Date day = 7;
  confluent.type.Decimal amount = 8 [(confluent.field_meta) = {params: [{key: "scale", value: "2"}]}];
  repeated sint64 items = 9;
  Card card = 10;
  fixed64 hash = 11;
  oneof by { string user = 12; bool robot = 13; }
  map<string, string> tags = 14;
  repeated PairsEntry pairs = 15;
  google.protobuf.Any extra = 16;
  Order parent = 17;
  message Card { string country = 1; }
  message PairsEntry { option map_entry = true; string key = 1; string value = 2; }
  enum Status { NEW = 0; PAID = 1; }
}
message Refund { int32 label = 2; }`

const fullOrder = `label: 1 price: 0 status: PAID at {seconds: 1706702400 nanos: 500000000} took {seconds: 1 nanos: 250000000} note {value: "n"}
	day {year: 2024 month: 1 day: 31} amount {value: "\x04\xd2" scale: 2} items: [-1, 2] card {country: "DE"} hash: 7 robot: false parent {label: 3}`

// order converts an Order message from the Protobuf text format to the binary format.
func order(t testing.TB, text string) []byte {
	t.Helper()
	_, typ, err := parseProto(protoWide, "", true)
	if err != nil {
		t.Fatal(err)
	}
	m := dynamicpb.NewMessage(typ.(*protoType).message)
	if err := prototext.Unmarshal([]byte(text), m); err != nil {
		t.Fatal(err)
	}
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestProtobuf(t *testing.T) {
	k := tidemill.KafkaSpec{Format: tidemill.KafkaProtobuf, Proto: protoWide}
	k.Schema = chosen(t, k)
	expect(t, k, order(t, fullOrder), "1|0|PAID|2024-01-31T12:00:00.5Z|1.25|n|2024-01-31T00:00:00Z|12.34|[-1,2]|DE|7|(null)|false")
	// An unset field without presence is zero, and any other unset field is null.
	expect(t, k, []byte{}, "0|(null)|NEW|(null)|(null)|(null)|(null)|(null)|[]|(null)|0|(null)|(null)")
	expect(t, k, order(t, "hash: 18446744073709551615"), "error: declare the column as float64 or text")
	expect(t, k, order(t, "day {month: 2 day: 29}"), "error: not a full date")
	expect(t, k, []byte{0x0a, 1, 'x'}, "error: another schema")
	expect(t, k, []byte(`{"label": 1}`), "error: it is not a valid shop.Order message")

	k.Schema = columnList("status:int64 hash:text parent.label:int64")
	expect(t, k, order(t, "status: 5 hash: 18446744073709551615 parent {label: 3}"), "5|18446744073709551615|3")

	// The prefix selects a message by index. Generated map entry types do not count toward the indexes.
	k.Confluent, k.Schema = true, columnList("label:int64 card.country:text")
	prefix := []byte{0, 0, 0, 0, 1}
	expect(t, k, slices.Concat(prefix, long(0), order(t, "label: 4")), "4|(null)")
	expect(t, k, slices.Concat(prefix, long(1), long(1), []byte{0x10, 6}), "6|(null)")
	expect(t, k, slices.Concat(prefix, long(2), long(0), long(0)), `error: none of the columns (the fields are country)`)
	expect(t, k, slices.Concat(prefix, long(1), long(2)), "error: a message that the schema lacks")
	expect(t, tidemill.KafkaSpec{Format: k.Format, Proto: protoWide, Message: "Order.Card", Schema: columnList("country:text")}, []byte{0x0a, 1, 'F'}, "F")

	_, typ, _ := parseProto(protoWide, "", true)
	columns, leaves := columnsForType(typ.describe(), nil)
	const want = "tags (map), pairs (repeated message), extra (google.protobuf.Any), parent (a record that contains itself)"
	if notes := omittedFieldNotes(leaves, columns); len(notes) != 1 || !strings.HasSuffix(notes[0], want) {
		t.Errorf("notes %q, want %s", notes, want)
	}
	for _, c := range [][3]string{
		{"message {", "", "1:9: syntax error"}, {`import "go.mod";`, "", `"go.mod" is not known`}, {`syntax = "proto3";`, "", "no message"}, {protoWide, "rder", "it has shop.Order, shop.Refund"},
	} {
		if _, _, err := parseProto(c[0], c[1], false); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%.20q: %v, want %q", c[0], err, c[2])
		}
	}
}

func FuzzProtobuf(f *testing.F) {
	f.Add(protoWide, slices.Concat(long(0), order(f, fullOrder)))
	f.Add(protoWide, slices.Concat(long(0), bytes.Repeat([]byte{15<<3 | 2, 0}, 20_000)))
	f.Add(protoChange, slices.Concat(long(1), long(0), changeRecord(tidemill.KafkaProtobuf, "d", 1, 0)))
	f.Add(`message M { required int32 a = 1 [default = 3]; optional group G = 2 { repeated float b = 1; } }`, []byte{0, 8, 1, 19, 20})
	f.Fuzz(func(t *testing.T, schema string, record []byte) {
		fuzzDecoder(t, tidemill.KafkaSpec{Format: tidemill.KafkaProtobuf, Proto: schema, Confluent: true, Deletes: tidemill.ChangeKeep}, append([]byte{0, 0, 0, 0, 1}, record...))
	})
}
