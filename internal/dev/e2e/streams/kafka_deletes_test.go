package streams

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

// changeStream is a compacted topic customers in Kafka, next to a node that has an order of the customers 1 to 3 on the days 2, 4 and 6.
type changeStream struct {
	*e2e.System
	t        *testing.T
	producer *kgo.Client
	broker   string
}

func march(day int) time.Time { return time.Date(2026, 3, day, 0, 0, 0, 0, time.UTC) }

func newChangeStream(t *testing.T, retention time.Duration) *changeStream {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	c := &changeStream{System: e2e.Start(t, t.TempDir(), node.Config{}), t: t, broker: cluster.ListenAddrs()[0]}
	if c.producer, err = kgo.NewClient(kgo.SeedBrokers(c.broker), kgo.ProducerLinger(0)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.producer.Close)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "customers", NumPartitions: 2, ReplicationFactor: 1, Configs: []kmsg.CreateTopicsRequestTopicConfig{
		{Name: "cleanup.policy", Value: new("compact")}, {Name: "delete.retention.ms", Value: new(fmt.Sprint(retention.Milliseconds()))},
	}}}
	if _, err := create.RequestWith(t.Context(), c.producer); err != nil {
		t.Fatal(err)
	}
	orders := "customer,ts\n"
	for i := range 9 {
		orders += fmt.Sprintf("%d,%s\n", 1+i%3, march(2+i/3*2).Format(time.RFC3339))
	}
	c.Add("orders", orders)
	return c
}

// put appends a record. An empty value is a tombstone.
func (c *changeStream) put(key, value string, at time.Time) {
	r := &kgo.Record{Topic: "customers", Key: []byte(key), Value: append([]byte(nil), value...), Timestamp: at}
	if err := c.producer.ProduceSync(c.Ctx, r).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
}

// change appends Debezium's records for a change. They reach Kafka on day 9.
func (c *changeStream) change(key, op, before, after string, day int) {
	c.put(key, fmt.Sprintf(`{"op": %q, "before": %s, "after": %s, "source": {"ts_ms": %d}}`, op, before, after, march(day).UnixMilli()), march(9))
	if op == "d" {
		c.put(key, "", march(9))
	}
}

func customer(id int, tier, region string, day int) string {
	return fmt.Sprintf(`{"id": %d, "tier": %q, "region": %q, "born": "1980-05-01", "updated": %q, "unix": %d, "source": "web"}`, id, tier, region, march(day).Format(time.RFC3339), march(day).Unix())
}

func (c *changeStream) run(into, statement string) jobs.Status {
	c.t.Helper()
	if _, err := c.Jobs().Accept(c.Ctx, &jobs.Submission{YAML: []byte("INSERT INTO " + into + " " + statement), File: "pipe.sql", UntilEnd: true}); err != nil {
		c.t.Fatal(err)
	}
	return c.Finish(into)
}

// copy copies the records that the table does not have yet, and returns the pipe's problems.
func (c *changeStream) copy(table, query string) string {
	c.t.Helper()
	c.run(table, fmt.Sprintf("WITH (stream.kafka = '{brokers: [%q], format: json, compacted: true}') SELECT %s", c.broker, query))
	return fmt.Sprint(c.Status(table).Problems)
}

// checkTiers checks the tiers that the orders get. A null is written as a dash.
func (c *changeStream) checkTiers(table, want string) {
	c.t.Helper()
	c.run(table+"_joined", "SELECT c.tier AS tier FROM orders o ASOF LEFT JOIN "+table+" c ON c.k = o.customer AND o.ts >= c.t")
	if got := strings.ReplaceAll(strings.Join(c.Rows(table+"_joined", "tier"), " "), "(null)", "-"); got != want {
		c.t.Errorf("%s: got %s, want %s; the table has %q", table, got, want, c.Rows(table, "k", "tier", "t", "__deleted", "__deleted_at"))
	}
}

func TestDeleteHasItsKeyAndTime(t *testing.T) {
	t.Parallel()
	c := newChangeStream(t, time.Hour)
	for id := 1; id <= 3; id++ {
		c.change(fmt.Sprintf(`{"id": %d}`, id), "r", "null", customer(id, "a", "eu", 1), 1)
	}
	c.change(`{"id": 1}`, "d", customer(1, "a", "eu", 1), "null", 3)
	c.change(`{"id": 2}`, "d", `{"id": 2}`, "null", 3)
	c.change(`{"id": 2}`, "c", "null", customer(2, "b", "eu", 5), 5)
	c.change(`{"id": 3}`, "d", `{"id": 3, "tier": "", "region": "", "updated": "1970-01-01T00:00:00Z", "unix": 0}`, "null", 5)
	for table, query := range map[string]string{
		"renamed":  "id AS k, tier, born, updated AS t, op = 'd' AS __deleted FROM customers WHERE region = 'eu' AND op <> 'd'",
		"computed": "id + 0 AS k, tier, EPOCH_MS(unix * 1000) AS t, false AS __deleted FROM customers QUALIFY tier <> ''",
		"nested":   "after.id AS k, after.tier AS tier, after.updated AS t, op = 'd' AS __deleted FROM customers",
	} {
		if problems := c.copy(table, query); problems != "[]" {
			t.Errorf("%s: %s", table, problems)
		}
		c.checkTiers(table, "a a a - - a - b -")
	}
}

// The second submit restores the copied keys from the table.
func TestUpdateLeavesTheCopy(t *testing.T) {
	t.Parallel()
	c := newChangeStream(t, time.Hour)
	const query = "id AS k, tier, updated AS t, op = 'd' AS __deleted FROM customers WHERE region = 'eu'"
	for id := 1; id <= 3; id++ {
		c.change(fmt.Sprintf(`{"shop": 1, "id": %d}`, id), "c", "null", customer(id, "a", "eu", 1), 1)
	}
	c.copy("copied", query)
	c.change(`{"shop": 1, "id": 1}`, "u", "null", customer(1, "a", "us", 3), 3)
	c.change(`{"shop": 1, "id": 1}`, "u", "null", customer(1, "b", "eu", 5), 5)
	c.change(`{"shop": 2, "id": 2}`, "u", "null", customer(2, "x", "us", 3), 3) // the rows of this shop were never in the copy
	c.change(`{"shop": 2, "id": 3}`, "d", `{"id": 3}`, "null", 3)
	if problems := c.copy("copied", query); problems != "[]" {
		t.Error(problems)
	}
	c.checkTiers("copied", "a a a - a a b a a")
}

// The table's topic has rows from before the copy, and gets more from another pipe.
func TestTombstonesInAnExistingTable(t *testing.T) {
	t.Parallel()
	c := newChangeStream(t, time.Hour)
	c.Add("first", "k,tier,t,__deleted\n3,a,2026-03-01T00:00:00Z,false\n")
	c.run("copied", "SELECT * FROM first")
	c.put("Struct{id=1}", customer(1, "a", "eu", 1), march(1))
	c.put("Struct{id=1}", "", march(3))
	c.put("Struct{id=2}", customer(2, "a", "eu", 1), march(1))
	c.put("Struct{id=2}", "", march(5)) // later than the row that follows it
	c.put("Struct{id=2}", customer(2, "b", "eu", 3), march(5))
	c.put("Struct{id=3}", customer(3, "a", "us", 5), march(5))
	c.copy("copied", "id AS k, tier, updated AS t, false AS __deleted FROM customers WHERE region = 'eu'")
	c.Add("last", "k,tier,t,__deleted\n1,c,2026-03-05T00:00:00Z,false\n")
	c.run("copied", "SELECT * FROM last")
	c.checkTiers("copied", "a a a - b a c b -")
}

// The records' schema lacks the fields in which Debezium writes the time of a change.
func TestTombstonesInAvro(t *testing.T) {
	t.Parallel()
	c := newChangeStream(t, time.Hour)
	c.put("1", "\x02\x02a", march(1))
	c.put("1", "", march(3))
	const schema = `{"type": "record", "name": "c", "fields": [{"name": "id", "type": "long"}, {"name": "source", "type": "string"}]}`
	c.run("copied", fmt.Sprintf("WITH (stream.kafka = '{brokers: [%q], format: avro, avro: %q, compacted: true}') ", c.broker, schema)+
		"SELECT id AS k, source AS tier, _timestamp AS t, false AS __deleted FROM customers")
	c.checkTiers("copied", "a - - - - - - - -")
}

func TestLostDeletesAreReported(t *testing.T) {
	t.Parallel()
	c := newChangeStream(t, time.Millisecond)
	const query = "id AS k, tier, updated AS t, op = 'd' AS __deleted FROM customers"
	c.change("opaque", "c", "null", customer(1, "a", "eu", 1), 1)
	if problems := c.copy("copied", query) + c.copy("copied", query); problems != "[][]" {
		t.Error(problems)
	}
	c.put("opaque", "", march(2))
	c.change("", "t", "null", "null", 3)
	problems := c.copy("copied", query)
	for _, want := range []string{"could not apply 2 of the deletes", "keeps tombstones for 1ms"} {
		if !strings.Contains(problems, want) {
			t.Errorf("%s lacks %q", problems, want)
		}
	}
}

// The pipe starts before the table's first record, so submit cannot see which column repeats the key.
func TestTombstonesOfTopicThatWasEmpty(t *testing.T) {
	t.Parallel()
	for name, key := range map[string]func(id int) string{
		"text":   strconv.Itoa,
		"binary": func(id int) string { return string(binary.BigEndian.AppendUint64(nil, uint64(id))) },
	} {
		for _, paused := range []bool{false, true} { // a paused pipe gets the first rows and the tombstone together
			t.Run(fmt.Sprint(name, paused), func(t *testing.T) {
				t.Parallel()
				c := newChangeStream(t, time.Hour)
				const form = `INSERT INTO copied WITH (stream.kafka = '{brokers: [%q], format: json, compacted: true, ` +
					`schema: [{name: id, type: int64}, {name: tier, type: text}, {name: updated, type: timestamp}]}')
					SELECT id AS k, tier, updated AS t, false AS __deleted FROM customers`
				mustSubmitPipe(t, c.System, fmt.Sprintf(form, c.broker))
				if paused {
					c.Pause("copied")
				}
				for id := 1; id <= 3; id++ {
					c.put(key(id), customer(id, "a", "eu", 1), march(1))
				}
				c.put(key(2), "", march(3))
				if paused {
					c.Resume("copied")
				}
				c.checkTiers("copied", "a a a a - a a - a")
				if st := c.Status("copied"); len(st.Problems) > 0 || len(c.Rows("copied", "k")) != 4 {
					t.Errorf("the copy has the problems %v and the keys %v", st.Problems, c.Rows("copied", "k"))
				}
			})
		}
	}
}

// A copy that skips the tombstones of a compacted topic can be joined only once it says so.
func TestSkippedTombstonesAreRefused(t *testing.T) {
	t.Parallel()
	c := newChangeStream(t, time.Hour)
	c.put("1", customer(1, "a", "eu", 1), march(1))
	c.put("1", "", march(3))
	const query = "id AS k, tier, updated AS t FROM customers"
	c.copy("copied", query)
	const join = "INSERT INTO joined SELECT c.tier AS tier FROM orders o ASOF LEFT JOIN copied c ON c.k = o.customer AND o.ts >= c.t"
	if _, err := c.Jobs().Accept(c.Ctx, &jobs.Submission{YAML: []byte(join), File: "pipe.sql"}); !strings.Contains(fmt.Sprint(err), "deleted keys stay") {
		t.Fatalf("got %v", err)
	}
	c.run("copied", fmt.Sprintf("WITH (stream.kafka = '{brokers: [%q], format: json, compacted: true, deletes: skip}') SELECT %s", c.broker, query))
	if _, err := c.Jobs().Accept(c.Ctx, &jobs.Submission{YAML: []byte(join), File: "pipe.sql"}); err != nil {
		t.Error(err)
	}
}
