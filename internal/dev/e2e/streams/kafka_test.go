package streams

import (
	"bytes"
	"context"
	"encoding/csv"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
)

// kafkaColumns declares the columns of the power example as produce infers them.
func kafkaColumns() []tidemill.ColumnSpec {
	var out []tidemill.ColumnSpec
	for _, n := range []string{"period", "nswprice", "nswdemand", "vicprice", "vicdemand", "transfer"} {
		out = append(out, tidemill.ColumnSpec{Name: n, Type: "float64"})
	}
	return append(out, tidemill.ColumnSpec{Name: "class", Type: "int64"})
}

// TestKafka checks that the same rows give the same digest from the node's own stream, from Kafka in Tidemill's message
// format, and from Kafka as CSV records. With transaction gaps, bad records and restarts, every good row is trained and
// every bad record is skipped.
func TestKafka(t *testing.T) {
	const rows, partitions = 600, 2
	yaml, text := e2e.PowerExampleJobAndRows(t, rows)
	c, err := kfake.NewCluster(kfake.NumBrokers(3))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	lines, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	record := func(i int) []byte {
		var b bytes.Buffer
		w := csv.NewWriter(&b)
		if err := w.Write(lines[1+i]); err != nil {
			t.Fatal(err)
		}
		w.Flush()
		return b.Bytes()
	}

	// Write the rows in Tidemill's own message format.
	own, err := kafka.New(kafka.Config{Spec: &tidemill.KafkaSpec{Brokers: c.ListenAddrs()}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := produce.Run(ctx, own, produce.Config{Topic: "frames", Partitions: partitions, Stdin: bytes.NewReader(text), ID: "power",
		Read: file.Options{Format: file.CSV}, BatchRows: 50}); err != nil {
		t.Fatal(err)
	}
	own.Close()
	// Write the rows as plain records, without offset gaps.
	if err := c.CreateTopic("dense", partitions, nil); err != nil {
		t.Fatal(err)
	}
	prod, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	var all []*kgo.Record
	for i := range rows {
		all = append(all, &kgo.Record{Topic: "dense", Partition: int32(i % partitions), Value: record(i)})
	}
	if err := prod.ProduceSync(ctx, all...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	prod.Close()
	// Write the rows in small transactions. Some are aborted, and some records are bad.
	bad := gappy(t, ctx, c, "gaps", rows, record)

	job := func(name string, k *tidemill.KafkaSpec) func(s *tidemill.Spec) {
		return func(s *tidemill.Spec) {
			s.Model, s.Stream.Kafka = name, k
			s.Train.Snapshot.Rows = 100
			e2e.OnlyFirstAndLastVersions(s)
			if k != nil {
				s.Stream.Topic, k.Brokers = name, c.ListenAddrs()
			}
		}
	}
	plain := func() *tidemill.KafkaSpec {
		return &tidemill.KafkaSpec{Format: tidemill.KafkaCSV, Schema: kafkaColumns()}
	}
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{})
	s.Produce("power", partitions, text)
	s.Submit(e2e.Parse(t, yaml, job("power", nil)))
	want := s.Finish("power")
	for name, k := range map[string]*tidemill.KafkaSpec{"frames": {}, "dense": plain()} {
		s.Submit(e2e.Parse(t, yaml, job(name, k)))
		st := s.Finish(name)
		if st.Examples != rows || st.Digest != want.Digest {
			t.Errorf("%s: digest %s of %d examples; from the node's own stream %s of %d", name, st.Digest, st.Examples, want.Digest, want.Examples)
		}
		if m := s.Manifest(name); m.StreamIdentity == "" || m.StreamTopic != name {
			t.Errorf("%s: the manifest has topic %q, identity %q", name, m.StreamTopic, m.StreamIdentity)
		}
	}
	// Offset gaps change how rows are grouped into training steps, but every row still counts once, and a restart gives
	// the same result.
	gaps := func(model string) func(*tidemill.Spec) {
		return func(sp *tidemill.Spec) {
			job("gaps", plain())(sp)
			sp.Model, sp.Train.Batch = model, 7
			if model == "again" { // this job is restarted, also while it makes versions
				sp.Gate.Every = 0
			}
		}
	}
	s.Submit(e2e.Parse(t, yaml, gaps("gaps")))
	whole := s.Finish("gaps")
	if whole.Examples != rows || whole.BadRows != int64(len(bad)) {
		t.Errorf("gaps: %d examples and %d bad rows, want %d and %d", whole.Examples, whole.BadRows, rows, len(bad))
	}
	for _, l := range s.AwaitDeadLetters("gaps") {
		if raw, ok := bad[l.Offset]; !ok || l.Topic != "gaps" || l.Cause != tidemill.BadDecode || !bytes.Equal(l.Raw, raw) {
			t.Errorf("a dead letter %+v", l)
		}
	}
	s.Submit(e2e.Parse(t, yaml, gaps("again")))
	s.Until("a third of the rows", func() bool { return s.Status("again").Examples >= rows/3 })
	s.Stop()
	s = e2e.Start(t, dir, node.Config{})
	if st := s.Finish("again"); st.Examples != rows || st.Digest != whole.Digest {
		t.Errorf("stopped: digest %s of %d examples, want %s", st.Digest, st.Examples, whole.Digest)
	}
	s.Stop()
}

// gappy fills a topic of one partition in transactions, and returns the bad records by offset.
func gappy(t *testing.T, ctx context.Context, c *kfake.Cluster, topic string, rows int, record func(int) []byte) map[int64][]byte {
	t.Helper()
	if err := c.CreateTopic(topic, 1, nil); err != nil {
		t.Fatal(err)
	}
	bad := map[int64][]byte{}
	for i, n := 0, 0; i < rows; n++ {
		k := min(1+n%30, rows-i)
		var recs []*kgo.Record
		for j := range k {
			recs = append(recs, &kgo.Record{Topic: topic, Value: record(i + j)})
		}
		if n%5 == 2 {
			recs = append(recs, &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, "broken,%d", n)})
		}
		commit := kgo.TransactionEndTry(n%4 != 1)
		transact(t, ctx, c, topic, commit, recs)
		if commit {
			i += k
			if len(recs) > k {
				bad[recs[k].Offset] = recs[k].Value
			}
		}
	}
	return bad
}

// transact writes records in one transaction of a new producer. The fake broker occasionally refuses a transaction,
// which only leaves another offset gap.
func transact(t *testing.T, ctx context.Context, c *kfake.Cluster, id string, commit kgo.TransactionEndTry, recs []*kgo.Record) {
	t.Helper()
	const most = 10
	for try := 1; ; try++ {
		prod, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err == nil {
			err = prod.BeginTransaction()
		}
		if err == nil {
			err = prod.ProduceSync(ctx, recs...).FirstErr()
		}
		if err == nil {
			if err := prod.EndTransaction(ctx, commit); err != nil {
				t.Fatal(err)
			}
		}
		if prod != nil {
			prod.Close()
		}
		if err == nil {
			return
		}
		if try == most {
			t.Fatal(err)
		}
	}
}
