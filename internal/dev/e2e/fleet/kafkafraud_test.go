package fleet

import (
	"encoding/csv"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
	"github.com/tidemill/tidemill/jobs"
)

// producePayments writes n payments of the fraud example to 16 partitions by card, in transactions. It aborts some
// further transactions, and adds a few records that are not JSON.
func producePayments(t *testing.T, broker string, n int) {
	text, err := exec.CommandContext(t.Context(), "go", "run", "../../../../examples/fraud/gen.go", fmt.Sprint(n)).Output()
	if err != nil {
		t.Fatal(err)
	}
	all, err := csv.NewReader(strings.NewReader(string(text))).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.TransactionalID("payments"), kgo.DefaultProduceTopic("payments"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	create, topic := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "payments", 16, 1
	create.Topics = append(create.Topics, topic)
	if _, err := create.RequestWith(t.Context(), cl); err != nil {
		t.Fatal(err)
	}
	write := func(records []*kgo.Record, end kgo.TransactionEndTry) {
		err := cl.BeginTransaction()
		if err == nil {
			err = cl.ProduceSync(t.Context(), records...).FirstErr()
		}
		if err == nil {
			err = cl.EndTransaction(t.Context(), end)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for chunk := range slices.Chunk(all[1:], 10_000) {
		var records []*kgo.Record
		for _, r := range chunk {
			value := fmt.Sprintf(`{"ts": %q, "card": %q, "shop": %q, "country": %q, "amount": %s, "fraud": %s}`, r[0], r[1], r[2], r[3], r[4], r[5])
			records = append(records, kgo.KeyStringRecord(r[1], value))
		}
		write([]*kgo.Record{kgo.KeyStringRecord("c0001", string(records[0].Value))}, kgo.TryAbort)
		write(append(records, kgo.KeyStringRecord("c0002", "not a payment")), kgo.TryCommit)
	}
}

// TestKafkaFraud trains the fraud example as a DeepFM with default lanes, on a backlog of a million payments. Three
// workers and two servers must end with the digest of a single node. The topic has gaps and bad records.
func TestKafkaFraud(t *testing.T) {
	const rows = 1_000_000
	broker := brokertest.Start(t)
	producePayments(t, broker.Addr, rows)
	example, err := os.ReadFile("../../../../examples/fraud/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	job := strings.NewReplacer("kind: auto", "kind: deepfm", "from: earliest", fmt.Sprintf("from: earliest, kafka: {brokers: [%q], format: json}", broker.Addr)).Replace(string(example))
	train := func(f *fleet) jobs.Status {
		f.submitYAML(job, true)
		return f.finished("fraud")
	}
	one := newFleet(t)
	one.start("stream")
	want := train(one)
	one.stop()

	f := newFleet(t)
	f.startSeven(3)
	st := train(f)
	t.Logf("digest %s of %d examples and %d bad rows, loss %.5f", st.Digest, st.Examples, st.BadRows, st.Progress.Loss)
	if st.Digest != want.Digest || st.Examples != rows || st.BadRows != rows/10_000 || want.BadRows != st.BadRows {
		t.Errorf("one node has the digest %s of %d examples and %d bad rows", want.Digest, want.Examples, want.BadRows)
	}
	var trained []float64
	for i := range 3 {
		trained = append(trained, f.metrics(worker(i)).Sum("tidemill_worker_rows_total"))
	}
	f.stop()
	bucket, err := snapshot.OpenBucket(t.Context(), "file://"+f.dataDir("stream")+"/store")
	if err != nil {
		t.Fatal(err)
	}
	defer bucket.Close()
	chain, err := snapshot.ManifestChain(bucket, "fraud")
	if err != nil {
		t.Fatal(err)
	}
	_, m, err := snapshot.LatestRecordNumber(t.Context(), chain)
	if err != nil {
		t.Fatal(err)
	}
	// The very last round has only the rest of the rows. A periodic snapshot may have been taken just before it.
	before, err := snapshot.ReadManifest(t.Context(), chain, m.Number-1)
	if err != nil {
		t.Fatal(err)
	}
	schedule := slices.Concat(before.Schedule, m.Schedule)
	if full := schedule[max(0, len(schedule)-2)]; len(m.Lanes) != 8 || len(full.Steps) < 3 {
		t.Fatalf("the job has %d lanes, and its last rounds have %d batches", len(m.Lanes), len(full.Steps))
	}
	// A worker has at least two of the lanes; which ones depends on its random id. Rounds of three lanes leave the last two idle.
	lanes := slices.Sorted(slices.Values(m.Lanes))
	untrained := -int64(rows) // the offsets of gaps and bad records
	for _, n := range lanes {
		untrained += n
	}
	t.Logf("the lanes have %v offsets, and the workers %v rows", m.Lanes, trained)
	if least := lanes[0] + lanes[1] - untrained; least < rows/6 || slices.Min(trained) < float64(least) {
		t.Error("a worker has trained fewer rows than two lanes have, or these have less than a sixth of all rows")
	}
}
