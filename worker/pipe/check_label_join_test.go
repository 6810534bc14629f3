package pipe

import (
	"fmt"
	"testing"

	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
)

// Labels are read from Kafka if the cluster has no topic of their name.
func TestLabelsInKafka(t *testing.T) {
	w := newWorld(t)
	broker := brokertest.StartFaultyCluster(t, "events", "labels")
	for _, topic := range []string{"events", "labels"} {
		broker.Put(topic, `{"id": 1, "ts": "2026-03-01T00:00:00Z"}`)
	}
	router := kafka.NewExternalTopicRouter(w.stream, kafka.Config{})
	defer router.Close()
	w.cfg.Source = router
	pipes := New(w.cfg)
	const form = `INSERT INTO %s WITH (stream.kafka = '{brokers: [%q], format: json}') SELECT id, EXISTS (SELECT 1 FROM %s l
		WHERE l.id = events.id AND l.ts > events.ts AND l.ts <= events.ts + INTERVAL '1' HOUR) AS label FROM events`
	submit := func(into, labels string) error {
		_, _, err := pipes.Submit(t.Context(), &wire.PipeOrder{SQL: fmt.Appendf(nil, form, into, broker.Addr, labels)}, nameIsFree)
		return err
	}
	for into, labels := range map[string]string{"other": "labels", "same": "events"} {
		if err := submit(into, labels); err != nil {
			t.Fatal(err)
		}
		if rec, _, err := pipes.readRecord(t.Context(), into); err != nil || rec.Reads.Labels.Kafka == nil || len(rec.Reads.topics()) > 0 {
			t.Errorf("got %+v, %v", rec, err)
		}
	}
}
