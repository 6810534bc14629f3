package pipe

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
)

func TestRetentionInKafkaCoversTheWait(t *testing.T) {
	broker, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer broker.Close()
	for name, configs := range map[string]map[string]string{
		"forever": {"retention.ms": "-1"}, "week": {"retention.ms": fmt.Sprint(7 * day)}, "month": {"retention.ms": fmt.Sprint(30 * day)},
		"advised": {"retention.ms": "3205800000"}, "compact": {"retention.ms": "1000", "cleanup.policy": "compact"},
	} {
		if err := broker.CreateTopic(name, 1, configs); err != nil {
			t.Fatal(err)
		}
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	for _, topic := range []string{"forever", "week", "month", "advised", "compact"} {
		record := &kgo.Record{Topic: topic, Key: []byte("1"), Value: []byte(`{"id": 1, "ts": "2026-03-01T00:00:00Z"}`)}
		if err := producer.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	w := newWorld(t)
	w.put("own", 1, 0, stamped{id: 1})
	router := kafka.NewExternalTopicRouter(w.stream, kafka.Config{})
	defer router.Close()
	w.cfg.Source = router
	pipes := New(w.cfg)
	const form = `INSERT INTO out%d WITH (stream.kafka = '{brokers: [%q], format: json, compacted: true}', time.max_out_of_order = '0s')
		SELECT id, EXISTS (SELECT 1 FROM %s l WHERE l.id = e.id AND l.ts > e.ts AND l.ts <= e.ts + INTERVAL '30' DAY) AS label FROM %s e`
	for i, c := range []struct {
		events, labels  string
		denied, refused bool
		says            string
	}{
		{"week", "forever", false, true, "Kafka keeps topic week for only 7d (retention.ms)"},
		{"week", "own", false, true, "set retention.ms to 3205800000"},
		{"forever", "week", false, true, "Kafka keeps topic week for only 7d (retention.ms)"},
		{"month", "week", false, true, "topic month for only 30d and topic week for only 7d"},
		{"advised", "advised", false, false, "in Kafka, whose retention.ms and retention.bytes must cover 30d of topic advised"},
		{"compact", "forever", false, false, "must cover 30d"},
		{"week", "month", true, false, "does not show the retention.ms of topic week and topic month"},
	} {
		if c.denied {
			broker.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.TopicAuthorizationFailed, Count: -1})
		}
		_, notes, err := pipes.Submit(t.Context(), &wire.PipeOrder{SQL: fmt.Appendf(nil, form, i, broker.ListenAddrs()[0], c.labels, c.events)}, nameIsFree)
		if (err != nil) != c.refused || !strings.Contains(fmt.Sprint(notes, err), c.says) {
			t.Errorf("%+v: got %q, %v", c, notes, err)
		}
	}
}
