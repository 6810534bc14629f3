package streams

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

// A table that is copied from Kafka has the same history in every form of records. Customer 1 is upgraded on day 3. Customer 2 is deleted on
// day 3, and returns on day 5. Customer 3 is deleted on day 5.
func TestTablesFromKafka(t *testing.T) {
	t.Parallel()
	type change struct {
		day, id int
		tier    string // "" for a delete
	}
	changes := []change{{1, 1, "basic"}, {1, 2, "basic"}, {1, 3, "gold"}, {3, 1, "gold"}, {3, 2, ""}, {5, 2, "silver"}, {5, 3, ""}}
	want := []string{"basic", "basic", "gold", "gold", "(null)", "gold", "gold", "silver", "(null)"} // on the days 2, 4 and 6
	day := func(d int) time.Time { return time.Date(2026, 3, d, 0, 0, 0, 0, time.UTC) }

	plain := func(c change) []string {
		if c.tier == "" {
			return []string{""}
		}
		return []string{fmt.Sprintf(`{"id": %d, "tier": %q, "changed": %q}`, c.id, c.tier, day(c.day).Format(time.RFC3339))}
	}
	debezium := func(c change) []string {
		row, source := fmt.Sprintf(`{"id": %d, "tier": %q}`, c.id, c.tier), fmt.Sprintf(`"source": {"ts_ms": %d}`, day(c.day).UnixMilli())
		if c.tier == "" {
			return []string{`{"op": "d", "before": ` + row + `, "after": null, ` + source + `}`, ""}
		}
		return []string{`{"op": "u", "before": null, "after": ` + row + `, ` + source + `}`}
	}
	forms := map[string]struct {
		key     string
		values  func(change) []string // "" is a tombstone
		lag     time.Duration         // time from a change to its record
		options string
		columns string
	}{
		"scalar": {"%d", plain, 0, "", "id, tier, changed, false AS __deleted"},
		"object": {`{"id": %d}`, plain, 0, "", "id, tier, changed, false AS __deleted"},
		"meta":   {"%d", plain, 0, "", "_key AS id, tier, _timestamp AS changed, false AS __deleted"},
		"listed": {
			"%d", plain, 0, ", schema: [{name: id, type: int64}, {name: tier, type: text}, {name: changed, type: timestamp}]",
			"id, tier, changed, false AS __deleted",
		},
		"debezium": {`{"id": %d}`, debezium, 60 * time.Hour, "", "id, tier, EPOCH_MS(source.ts_ms) AS changed, op = 'd' AS __deleted"},
	}

	s := e2e.Start(t, t.TempDir(), node.Config{})
	orders := "customer,ts\n"
	for i := range want {
		orders += fmt.Sprintf("%d,%s\n", 1+i%3, day(2+i/3*2).Format(time.RFC3339))
	}
	s.Add("orders", orders)
	for name, form := range forms {
		c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "customers"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		producer, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.ProducerLinger(0))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(producer.Close)
		for _, c := range changes {
			for _, value := range form.values(c) {
				r := &kgo.Record{Topic: "customers", Key: fmt.Appendf(nil, form.key, c.id), Timestamp: day(c.day).Add(form.lag)}
				if value != "" {
					r.Value = []byte(value)
				}
				if err := producer.ProduceSync(t.Context(), r).FirstErr(); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, statement := range []string{
			fmt.Sprintf("INSERT INTO %s WITH (stream.kafka = '{brokers: [%q], format: json%s}') SELECT %s FROM customers", name, c.ListenAddrs()[0], form.options, form.columns),
			fmt.Sprintf("INSERT INTO %[1]s_joined SELECT c.tier AS tier FROM orders o ASOF LEFT JOIN %[1]s c ON c.id = o.customer AND o.ts >= c.changed", name),
		} {
			st, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(statement), File: "pipe.sql", UntilEnd: true})
			if err != nil || strings.Contains(strings.Join(st.Notes, "\n"), "skips") {
				t.Fatalf("%s: %v, %q", statement, err, st.Notes)
			}
		}
		s.Finish(name + "_joined")
		if got := s.Rows(name+"_joined", "tier"); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v; the table has %q", name, got, want, s.Rows(name, "id", "tier", "changed", "__deleted"))
		}
	}
}
