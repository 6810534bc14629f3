package fleet

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
)

// The schemas of a table of payments, as Debezium's Avro converter and a Protobuf producer register them.
const (
	paymentsAvro = `{"type": "record", "name": "Envelope", "namespace": "shop.public.payments", "fields": [
	{"name": "before", "default": null, "type": ["null", {"type": "record", "name": "Value", "fields": [
		{"name": "amount", "type": {"type": "bytes", "scale": 2, "precision": 9, "logicalType": "decimal", "connect.name": "org.apache.kafka.connect.data.Decimal"}},
		{"name": "paid_at", "type": {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}},
		{"name": "shop", "default": null, "type": ["null", "string"]},
		{"name": "fraud", "type": "boolean"}]}]},
	{"name": "after", "default": null, "type": ["null", "Value"]},
	{"name": "source", "type": {"type": "record", "name": "Source", "namespace": "io.debezium.connector.postgresql", "fields": [{"name": "table", "type": "string"}]}},
	{"name": "op", "type": "string"},
	{"name": "ts_ms", "default": null, "type": ["null", "long"]}]}`
	paymentsProto = `syntax = "proto3";
	import "google/protobuf/timestamp.proto";
	message Payment { double amount = 1; google.protobuf.Timestamp paid_at = 2; optional string shop = 3; bool fraud = 4; map<string, string> tags = 5; }`
)

// payments returns n payments as change records in Avro, and as Protobuf messages. The amount decides the label.
// Every 20th payment is updated, deleted and followed by a tombstone.
func payments(n int) (changes, messages [][]byte) {
	r := rand.New(rand.NewPCG(1, 2))
	long := func(v int64) []byte { return binary.AppendVarint(nil, v) }
	sized := func(b []byte) []byte { return append(long(int64(len(b))), b...) }
	for i := range n {
		cents, seconds, fraud := r.IntN(20000), int64(1706702400+i), byte(0)
		if r.Float64() < 1/(1+math.Exp(float64(10000-cents)/2000)) {
			fraud = 1
		}
		none := long(0)
		row := slices.Concat(long(1), sized(binary.BigEndian.AppendUint16(nil, uint16(cents))), long(seconds*1e6), long(1), sized([]byte{"ab"[i%2]}), []byte{fraud})
		change := func(op string, before, after []byte) []byte {
			return slices.Concat([]byte{0, 0, 0, 0, 1}, before, after, sized([]byte("payments")), sized([]byte(op)), long(1), long(seconds*1e3))
		}
		changes = append(changes, change("c", none, row))
		if i%20 == 0 {
			changes = append(changes, change("u", row, row), change("d", row, none), nil)
		}
		m := protowire.AppendFixed64([]byte{0, 0, 0, 0, 2, 0, 1<<3 | 1}, math.Float64bits(float64(cents)/100))
		m = protowire.AppendBytes(append(m, 2<<3|2), protowire.AppendVarint([]byte{1 << 3}, uint64(seconds)))
		m = append(m, 3<<3|2, 1, "ab"[i%2])
		if fraud == 1 { // Protobuf omits a field whose value is false
			m = append(m, 4<<3, 1)
		}
		messages = append(messages, m)
	}
	return changes, messages
}

// fillTopic creates a topic with two partitions and writes the given values to it.
func fillTopic(t *testing.T, addr, topic string, values [][]byte) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	req, ct := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewCreateTopicsRequestTopic()
	ct.Topic, ct.NumPartitions, ct.ReplicationFactor = topic, 2, 1
	req.Topics = append(req.Topics, ct)
	if _, err := req.RequestWith(t.Context(), cl); err != nil {
		t.Fatal(err)
	}
	var records []*kgo.Record
	for i, v := range values {
		records = append(records, &kgo.Record{Topic: topic, Partition: int32(i % 2), Key: fmt.Append(nil, i), Value: v})
	}
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// TestKafkaRecords follows Debezium's Avro records and Protobuf messages from a real broker to served predictions. The jobs list no
// columns: these come from the registry. It needs a real broker's jars: see brokertest.
func TestKafkaRecords(t *testing.T) {
	broker := brokertest.Start(t)
	schemas := map[string]map[string]string{"/schemas/ids/1": {"schema": paymentsAvro}, "/schemas/ids/2": {"schema": paymentsProto, "schemaType": "PROTOBUF"}}
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _ = json.NewEncoder(w).Encode(schemas[r.URL.Path]) }))
	defer registry.Close()
	const rows = 3000
	changes, messages := payments(rows)
	fillTopic(t, broker.Addr, "changes", changes)
	fillTopic(t, broker.Addr, "messages", messages)

	f := newFleet(t)
	f.flags = map[string][]string{"stream": {"--registry", registry.URL}}
	f.start("stream")
	defer f.stop()
	run := func(args ...string) (string, error) {
		out, err := f.bin.Run(t.Context(), append(args, "--data-dir", f.dataDir("stream"))...)
		return string(out), err
	}
	prints := func(want string, args ...string) {
		t.Helper()
		if out, err := run(args...); err != nil || !strings.Contains(out, want) {
			t.Errorf("%v printed\n%s\n%v; want %s", args, out, err, want)
		}
	}
	jobFile := func(model, topic, settings, more string) string {
		file := filepath.Join(t.TempDir(), model+".yaml")
		text := fmt.Sprintf("model: %s\nstream: {topic: %s, kafka: {brokers: [%q], %s}}\nlabel: {column: fraud}\ntime: {column: paid_at}\n%s", model, topic, broker.Addr, settings, more)
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return file
	}

	for _, j := range []struct {
		model, topic, settings string
		deleted, updated       int64
	}{
		{"debezium", "changes", fmt.Sprintf("format: avro, registry: %q, updates: skip", registry.URL), rows / 10, rows / 20},
		{"proto", "messages", "format: protobuf, confluent: true", 0, 0}, // this job uses the schema registry configured on the node
	} {
		const first = `"paid_at":"2024-01-31T12:00:00Z","shop":"a"`
		file := jobFile(j.model, j.topic, j.settings, "")
		prints(first, "topic", j.topic, "--kafka", broker.Addr, "--head", "1", "--json")
		prints(first, "topic", j.topic, "--job", file, "--head", "1", "--json")
		prints("amount", "submit", file, "--until-end")
		st := f.finished(j.model)
		if c := st.Bad.Counts; st.Examples != rows || st.BadRows != 0 || c[tidemill.Deleted] != j.deleted || c[tidemill.Updated] != j.updated || st.Champion == 0 {
			t.Fatalf("job %s has %d examples, has left out %v, and version %d serves", j.model, st.Examples, c, st.Champion)
		}
		for amount, fraud := range map[string]bool{"20.50": false, "180.50": true} {
			var answer struct {
				Version    int64
				Prediction float64
			}
			proctest.Until(t, waitTimeout, "the champion to answer", func() bool {
				err := f.runJSON(&answer, "predict", j.model, "--row", "shop=a,paid_at=2024-01-31T13:00:00Z,amount="+amount, "--data-dir", f.dataDir("stream"))
				return err == nil && answer.Version == st.Champion
			})
			if p := answer.Prediction; fraud && !(p > 0.8) || !fraud && !(p < 0.2) {
				t.Errorf("%s predicts %v for an amount of %s", j.model, p, amount)
			}
		}
		prints("column amount: float64", "topic", j.topic)
		prints(`"rows":3000`, "evaluate", j.model, j.topic, "--all", "--json")
		prints("3,000", "features", file, "--output", filepath.Join(t.TempDir(), "rows.csv"))
		prints("2,700 rows of "+j.topic+" were scored", "backtest", file, j.topic)
	}

	prints("nothing", "submit", jobFile("nothing", "changes", "format: avro, confluent: true", "where: op = 'x'\n"), "--until-end")
	const why = "no usable row in topic changes: 3,150 excluded by where: op = 'x', 300 skipped as deletes or tombstones"
	if _, err := run("job", "nothing", "wait", "--timeout", "2m"); err == nil || !strings.Contains(err.Error(), why) {
		t.Errorf("a job without a usable row: %v; want %s", err, why)
	}
}
