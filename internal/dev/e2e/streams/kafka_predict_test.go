package streams

import (
	"fmt"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

// A pipe reads the timestamp, the key and the headers of Kafka's records if only a model in PREDICT names them.
func TestPredictReadsKafkaMetadata(t *testing.T) {
	t.Parallel()
	const rows = 20
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "events"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	var records []*kgo.Record
	for i := range rows {
		records = append(records, &kgo.Record{
			Topic: "events", Key: fmt.Append(nil, "k", i%3), Value: fmt.Appendf(nil, `{"size": %d, "y": %d}`, i, i%2),
			Headers: []kgo.RecordHeader{{Key: "tenant", Value: []byte("north")}},
		})
	}
	if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}

	s := e2e.Start(t, t.TempDir(), node.Config{})
	run := func(name, text string) {
		t.Helper()
		submission := &jobs.Submission{YAML: fmt.Appendf(nil, text, c.ListenAddrs()[0]), File: name, UntilEnd: true}
		if _, err := s.Jobs().Accept(s.Ctx, submission); err != nil {
			t.Fatal(err)
		}
		s.Finish(name)
	}
	run("m", `{model: m, stream: {topic: events, kafka: {brokers: [%q], format: json}}, label: {column: y}, time: {column: _timestamp}, gate: {mode: off},
  columns: [{name: n, count: "*", by: [_headers.tenant], within: 1h}], features: [{column: size}, {column: n}, {column: _key}], architecture: {kind: logistic}}`)
	run("scored", `INSERT INTO scored WITH (stream.kafka = '{brokers: [%q], format: json}') SELECT PREDICT(m) AS p FROM events`)
	scored := 0
	s.Read("scored", func(rec arrow.RecordBatch) { scored += rec.Column(0).Len() - rec.Column(0).NullN() })
	if scored != rows {
		t.Errorf("%d of %d rows are scored", scored, rows)
	}
}
