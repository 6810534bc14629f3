package kafka_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
)

func TestComplete(t *testing.T) {
	const money = `syntax = "proto3"; message Money { int64 cents = 1; }`
	schemas := map[string]any{
		"/schemas/ids/1": map[string]any{"schemaType": "PROTOBUF", "schema": `syntax = "proto3"; import "money.proto"; message A {} message Sale { Money price = 1; map<string, int32> m = 2; }`,
			"references": []any{map[string]any{"name": "money.proto", "subject": "money", "version": 1}}},
		"/subjects/money/versions/1":            map[string]any{"schemaType": "PROTOBUF", "schema": money},
		"/subjects/empty-value/versions/latest": map[string]any{"schemaType": "PROTOBUF", "schema": money},
	}
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if schemas[r.URL.Path] == nil {
			w.WriteHeader(http.StatusNotFound)
		}
		_ = json.NewEncoder(w).Encode(schemas[r.URL.Path])
	}))
	defer registry.Close()
	c := cluster(t)
	fill := func(topic string, times int, records ...kgo.Record) {
		t.Helper()
		if err := c.CreateTopic(topic, 1, nil); err != nil {
			t.Fatal(err)
		}
		var all []*kgo.Record
		for _, r := range slices.Repeat(records, times) {
			r.Topic = topic
			all = append(all, &r)
		}
		if err := producer(t, c.ListenAddrs()).ProduceSync(within(t), all...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	value := func(text string) kgo.Record { return kgo.Record{Value: []byte(text)} }
	fill("changes", 100, value(`{"op": "c", "before": null, "after": {"id": 1}}`), value(`{"op": "u", "before": {"id": 1}, "after": {"id": 2}}`),
		value(`{"op": "d", "before": {"id": 2}, "after": null}`), kgo.Record{})
	fill("wrapped", 2000, value(`{"data": {"id": 1}}`))
	fill("orders", 10, value(`{"items": [{"sku": "a", "price": 1}, {"sku": "b"}], "ids": [71234567890123400100001]}`), value(`{"items": []}`))
	const name, sale = "\x00\x00\x00\x00\x01\x02\x02", "\x0a\x02\x08\x07"
	fill("sales", 60, value(name+sale), kgo.Record{Value: []byte(sale), Headers: []kgo.RecordHeader{{Key: "__value_schema_id", Value: []byte(name)}}})
	fill("empty", 0)

	router := kafka.NewExternalTopicRouter(nil, kafka.Config{})
	defer router.Close()
	id := []tidemill.ColumnSpec{{Name: "id", Type: "int64"}}
	const decimal = `{"type": "record", "name": "r", "fields": [{"name": "id", "type": "long"}, {"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "scale": 2}}]}`
	for _, tc := range []struct {
		topic   string
		k       tidemill.KafkaSpec
		forPipe bool
		want    string // expected columns and setting for deletes, or "refused"
		says    string // expected substring of a note or of the error
		read    string // expected record counts by skip cause; the key "" counts rows
	}{
		{"changes", tidemill.KafkaSpec{Format: "json"}, false, "[id:int64] skip", "100 of 300 sampled records are updates", "map[:200 deleted:200]"},
		{"changes", tidemill.KafkaSpec{Format: "json", Updates: "skip", Schema: id}, true, "[id:int64] ", "", "map[:100 deleted:200 updated:100]"},
		{"wrapped", tidemill.KafkaSpec{Format: "json", Schema: id}, false, "refused", `such as "id" (did you mean "data.id"?)`, ""},
		{"wrapped", tidemill.KafkaSpec{Format: "json", Schema: id}, true, "[id:int64] ", `no value in any of 1000 sampled records: "id"`, "map[:2000]"},
		{"orders", tidemill.KafkaSpec{Format: "json"}, false, "[items.sku:text_list items.price:int64_list ids:text_list] skip", "", "map[:20]"},
		{"sales", tidemill.KafkaSpec{Format: "protobuf", Registry: registry.URL}, false, "[price.cents:int64] skip", "left out: m (map)", "map[:120]"},
		{"sales", tidemill.KafkaSpec{Format: "avro", Registry: registry.URL, Schema: id}, false, "refused", "it is a schema for protobuf", ""},
		{"empty", tidemill.KafkaSpec{Format: "protobuf", Registry: registry.URL}, false, "[cents:int64] skip", "", "map[]"},
		{"empty", tidemill.KafkaSpec{Format: "json"}, false, "refused", "no records from which to infer its columns", ""},
		{"empty", tidemill.KafkaSpec{Format: "avro", Avro: decimal}, false, "[id:int64 amount:float64] skip", "", "map[]"},
		{"empty", tidemill.KafkaSpec{Format: "avro", Avro: decimal}, true, "[id:int64] ", "lists them: amount", "map[]"},
	} {
		t.Run(fmt.Sprint(tc.topic, " ", tc.k.Format, " ", tc.forPipe), func(t *testing.T) {
			tc.k.Brokers = c.ListenAddrs()
			job := &tidemill.Spec{Stream: tidemill.StreamSpec{Topic: tc.topic, Kafka: &tc.k}}
			complete := router.Complete
			if tc.forPipe {
				complete = router.CompleteForPipe
			}
			k, notes, err := complete(within(t), job)
			if tc.want == "refused" {
				says(t, err, tidemill.ErrInvalid, tc.says)
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			var columns []string
			for _, c := range k.Schema {
				columns = append(columns, c.Name+":"+c.Type)
			}
			if got := fmt.Sprint(columns, " ", k.Deletes); got != tc.want || (len(notes) == 0) != (tc.says == "") || !strings.Contains(strings.Join(notes, "\n"), tc.says) {
				t.Errorf("got %s with notes %q; want %s and %q", got, notes, tc.want, tc.says)
			}
			topic, err := router.OpenSpec(within(t), &tidemill.StreamSpec{Topic: tc.topic, Kafka: k})
			if err != nil {
				t.Fatal(err)
			}
			info, err := topic.Info(within(t))
			if err != nil {
				t.Fatal(err)
			}
			counts := map[string]int64{}
			for b, err := range source.Scan(within(t), topic, 0, tidemill.Range{Next: info.Next[0]}, 7) {
				if err != nil {
					t.Fatal(err)
				}
				counts[""] += b.Rows.NumRows()
				for _, bad := range b.Bad {
					counts[bad.Cause+bad.Reason]++
				}
			}
			if got := fmt.Sprint(counts); got != tc.read {
				t.Errorf("read %s, want %s", got, tc.read)
			}
		})
	}
	for topic, want := range map[string]string{"changes": "json", "sales": "protobuf", "empty": ""} {
		got, err := kafka.DetectFormat(within(t), kafka.Config{Spec: &tidemill.KafkaSpec{Brokers: c.ListenAddrs(), Registry: registry.URL}}, topic)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("topic %s has format %q, %v; want %q", topic, got, err, want)
		}
	}
}
