package guide

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// This file makes the topics for the jobs of fragments_test.go.

const (
	sampleRows   = 480                    // 120 days of four series
	changesTopic = "orders"               // in Kafka: change records in JSON
	avroTopic    = "shop.public.payments" // in Kafka: Avro records with a registered schema
	avroSchema   = `{"type": "record", "name": "Payment", "fields": [{"name": "amount", "type": "double"},
		{"name": "fraud", "type": "long"}, {"name": "ts", "type": {"type": "long", "logicalType": "timestamp-millis"}}]}`
)

// commonColumns are in every topic. They include the inputs of the test's model files.
var commonColumns = []string{"ts", "amount", "age", "score", "country", "plan"}

func sampleTime(i int) time.Time { return time.Date(2026, 8, 20+i/4, 0, 0, 0, 0, time.UTC) }

// sampleRow returns row i, with every column that the guide's jobs read.
func sampleRow(i int) map[string]any {
	picture := make([]float64, 64)
	for k := range picture {
		picture[k] = math.Sin(float64(i + k + 1))
	}
	key := func(values int) string { return fmt.Sprint("k", i%values) }
	return map[string]any{
		"ts": sampleTime(i), "amount": 0.5 + float64(i*37%200), "age": 20 + i%50, "score": float64(i%9) / 8,
		"country": []string{"us", "de", "fr"}[i%3], "plan": i % 3,
		"fraud": i % 5 / 4, "clicked": i % 3 / 2, "sold": 20 + i%28 + i%11, "load": 0.5 + float64(i%28), "delivered": 1700000000 + i%40,
		"store": key(2), "product": fmt.Sprint("p", i/2%2), "meter": key(4), "card": key(7), "user": key(11), "item": key(13),
		"song": key(13), "category": key(3), "device": key(2), "hour": i % 24, "position": 1 + i%4, "event_id": key(sampleRows), "picture": picture,
	}
}

var (
	topicName = regexp.MustCompile(`topic: [\w.]+`)
	word      = regexp.MustCompile(`\w+`)
)

// produceNamedColumns makes a topic with the columns that a job file names, and returns the file with that topic.
func produceNamedColumns(s *e2e.System, topic, job string) string {
	named := slices.Concat(commonColumns, word.FindAllString(job, -1))
	var lines bytes.Buffer
	for i := range sampleRows {
		row := sampleRow(i)
		for column := range row {
			if !slices.Contains(named, column) {
				delete(row, column)
			}
		}
		lines.Write(append(marshal(s.T, row), '\n'))
	}
	cfg := produce.Config{Topic: topic, Partitions: 1, Stdin: &lines, ID: topic, Read: file.Options{Format: file.JSONL}}
	if _, err := produce.Run(s.Ctx, s.Stream(), cfg); err != nil {
		s.T.Fatal(err)
	}
	return topicName.ReplaceAllString(job, "topic: "+topic)
}

func marshal(t *testing.T, v any) []byte {
	t.Helper()
	data, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// kafkaServers has the addresses of the test's brokers and schema registry.
type kafkaServers struct {
	broker    string // has changesTopic and avroTopic
	tlsBroker string // has no topic
	registry  string
}

func startKafka(t *testing.T) kafkaServers {
	schema := marshal(t, map[string]string{"schema": avroSchema})
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(schema) }))
	t.Cleanup(registry.Close)
	certified := httptest.NewTLSServer(http.NotFoundHandler()) // only its certificate is used
	certified.Close()
	k := kafkaServers{
		broker:    startBroker(t, kfake.SeedTopics(1, changesTopic, avroTopic)),
		tlsBroker: startBroker(t, kfake.TLS(&tls.Config{Certificates: certified.TLS.Certificates})),
		registry:  registry.URL,
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(k.broker))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var records []*kgo.Record
	for i := range sampleRows {
		records = append(records, changeRecord(t, i), avroRecord(i))
	}
	if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return k
}

func startBroker(t *testing.T, option kfake.Opt) string {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), option)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c.ListenAddrs()[0]
}

// changeRecord returns record i of changesTopic. An even record inserts an order, and the next one updates its status.
func changeRecord(t *testing.T, i int) *kgo.Record {
	order := func(status string) map[string]any {
		row := sampleRow(i / 2)
		return map[string]any{
			"order_id": i / 2, "status": status, "ts": row["ts"], "amount": row["amount"], "fraud": row["fraud"],
			"card": map[string]any{"country": row["country"]}, "born": 5000 + i/2,
		}
	}
	change := map[string]any{"op": "c", "before": nil, "after": order("placed"), "source": map[string]any{"table": "orders"}}
	if i%2 == 1 {
		change["op"], change["before"], change["after"] = "u", order("placed"), order("closed")
	}
	return &kgo.Record{
		Topic: changesTopic, Key: fmt.Append(nil, "user", i/2%7), Value: marshal(t, change), Timestamp: sampleTime(i / 2),
		Headers: []kgo.RecordHeader{{Key: "channel", Value: fmt.Append(nil, "channel", i%3)}},
	}
}

// avroRecord returns record i of avroTopic.
func avroRecord(i int) *kgo.Record {
	value := []byte{0, 0, 0, 0, 1} // the registry's prefix
	value = binary.LittleEndian.AppendUint64(value, math.Float64bits(float64(i*37%200)))
	value = binary.AppendVarint(value, int64(i%5/4))
	return &kgo.Record{Topic: avroTopic, Value: binary.AppendVarint(value, sampleTime(i).UnixMilli())}
}

var (
	brokerList  = regexp.MustCompile(`brokers: \[[^]]*\]`)
	registryURL = regexp.MustCompile(`registry: [^\s,}]+`)
)

// redirect returns a job file with the addresses of the test's servers in place of its own.
func (k kafkaServers) redirect(job string) string {
	broker := k.broker
	if strings.Contains(job, "tls:") {
		broker = k.tlsBroker
	}
	job = brokerList.ReplaceAllString(job, fmt.Sprintf("brokers: [%q]", broker))
	return registryURL.ReplaceAllString(job, fmt.Sprintf("registry: %q", k.registry))
}
