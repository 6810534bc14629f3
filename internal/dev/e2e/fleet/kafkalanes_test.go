package fleet

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
	"github.com/tidemill/tidemill/jobs"
)

const (
	keyedPartitions = 32
	keyedLanes      = 8
)

// keyedTable is a table that is produced by key, and the parts of a job that depend on it.
type keyedTable struct {
	topic, key string
	columns    string // schema of the topic's records
	job        string // YAML of the job's label, time and features
	question   string // a row for a prediction request
}

// Elec2 has no time column, so it is ordered by the timestamps of its records.
var elec2 = keyedTable{
	topic: "elec2", key: "period", columns: powerColumns,
	job: `label: {column: class, positive: 1}
features:
  - {name: price, column: nswprice, bucketize: {geometric: [0.01, 0.3, 19]}}
  - {name: hour, column: period, bucketize: {uniform: [0, 1, 48]}}
  - {column: nswprice}
  - {column: nswdemand}
  - {column: vicdemand}`,
	question: "period=0.5,nswprice=0.06,nswdemand=0.44,vicdemand=0.42",
}

var movieLens = keyedTable{
	topic: "ratings", key: "user_id",
	columns: `[{name: timestamp, type: int64}, {name: user_id, type: int64}, {name: item_id, type: int64}, {name: rating, type: int64},
  {name: gender, type: text}, {name: occupation, type: text}, {name: genres, type: text}]`,
	job: `label: {column: rating, at_least: 4}
time: {column: timestamp}
features:
  - {column: user_id, hash: {}}
  - {column: item_id, hash: {}}
  - {column: gender}
  - {column: occupation}
  - {column: genres, multi_hot: {separator: " "}}`,
	question: "user_id=259,item_id=255,gender=M,occupation=student,genres=Comedy",
}

// TestKafkaLanes trains DeepFM with 8 parallel batches per step (lanes), on backlogs of JSON records that were produced
// by key into 32 partitions. A cluster of three workers and two parameter servers must end with the digest of a single
// node, although one worker and one server are killed.
//
// It needs a real broker's jars: see brokertest. MovieLens may not be redistributed, so it is read from the directory
// shared/data next to the repository, or from the directory that TIDEMILL_TEST_DATA names.
func TestKafkaLanes(t *testing.T) {
	broker := brokertest.Start(t)
	run := func(t *testing.T, table *keyedTable, end tidemill.Cut, round int) {
		j := &keyedJob{table: table, name: fmt.Sprintf("%s-%d", table.topic, round), broker: broker.Addr, end: end, round: round}
		j.checkCluster(t, j.onOneNode(t))
	}
	file, _ := powerRows(t, 0, everything)
	end := jsonTopic(t, broker.Addr, elec2.topic, file, keyedPartitions, elec2.key)
	t.Run("Elec2", func(t *testing.T) { run(t, &elec2, end, 64) })
	t.Run("Elec2 with default rounds", func(t *testing.T) { run(t, &elec2, end, 0) })
	t.Run("MovieLens", func(t *testing.T) {
		file := filepath.Join(cmp.Or(os.Getenv("TIDEMILL_TEST_DATA"), filepath.FromSlash("../../../../../shared/data")), "ml-100k-events.csv")
		if _, err := os.Stat(file); err != nil {
			t.Skip("MovieLens 100K as one file of events is not there; see examples/ratings/README.md")
		}
		run(t, &movieLens, jsonTopic(t, broker.Addr, movieLens.topic, file, keyedPartitions, movieLens.key), 128)
	})
}

// keyedJob is a job on a keyedTable in Kafka.
type keyedJob struct {
	table  *keyedTable
	name   string
	broker string
	end    tidemill.Cut // the end offsets of the topic
	round  int          // rows per optimizer step; 0 selects the default, which grows over time
}

// yaml returns the job, which commits its offsets to a consumer group.
func (j *keyedJob) yaml(group string) string {
	train := fmt.Sprintf("lanes: %d", keyedLanes)
	if j.round > 0 {
		train += fmt.Sprintf(", round: %d, first_batch: %[1]d", j.round)
	}
	return fmt.Sprintf(`model: %s
stream: {topic: %s, from: earliest, kafka: {brokers: [%q], group: %s, format: json, schema: %s}}
%s
architecture: {kind: deepfm}
train: {%s}
`, j.name, j.table.topic, j.broker, group, j.table.columns, j.table.job, train)
}

// onOneNode trains the job in one process and returns its final status.
func (j *keyedJob) onOneNode(t *testing.T) jobs.Status {
	f := newFleet(t)
	f.start("stream")
	f.submitYAML(j.yaml(j.name+"-alone"), true)
	st := f.finished(j.name)
	if st.Examples != j.end.Rows() || st.Digest == "" || st.Progress.Loss >= st.Progress.PriorLoss {
		t.Fatalf("one node: digest %q of %d examples, %+v; there are %d rows", st.Digest, st.Examples, st.Progress, j.end.Rows())
	}
	if j.round > 0 {
		pushes := f.metrics("stream").Sum("tidemill_worker_batches_total", fmt.Sprintf("job=%q", j.name))
		if want := j.end.Rows() / int64(j.round) * keyedLanes; pushes < float64(want) {
			t.Errorf("one node computed %v batches; rounds that all lanes share have %d", pushes, want)
		}
	}
	f.stop()
	return st
}

// checkCluster trains the job in eight processes, kills two of them, and checks the result, the served version and the group.
func (j *keyedJob) checkCluster(t *testing.T, want jobs.Status) {
	f := newFleet(t)
	f.startSeven(3)
	f.submitYAML(j.yaml(j.name), true)
	proctest.Until(t, waitTimeout, "the lanes to be on 3 workers, and the shards on 2 servers", func() bool {
		st, err := f.job(j.name)
		return err == nil && len(slices.Compact(slices.Sorted(slices.Values(st.Partitions)))) == 3 && len(st.Shards) == 2
	})
	// The default rounds of so few rows use one lane each, so a worker may not have had its turn.
	if trained := f.killWorkerAndServer(j.name, int(j.end.Rows()), 3); j.round > 0 && slices.Contains(trained, 0) {
		t.Errorf("the workers trained %v rows; want all of them at work", trained)
	}
	st := f.finished(j.name)
	t.Logf("digest %s of %d examples, loss %.4f (constant baseline %.4f), generation %d", st.Digest, st.Examples, st.Progress.Loss, st.Progress.PriorLoss, st.Generation)
	if st.Generation == 1 {
		t.Error("the job never went back to a snapshot, so the server was killed too late")
	}
	if st.Digest != want.Digest || st.Examples != want.Examples || st.Progress != want.Progress {
		t.Errorf("digest %s of %d examples, loss %v; one node has %s of %d, loss %v", st.Digest, st.Examples, st.Progress.Loss, want.Digest, want.Examples, want.Progress.Loss)
	}
	if !slices.Equal(st.Cut, j.end) {
		t.Errorf("the last snapshot is at %v, and the topic ends at %v", st.Cut, j.end)
	}
	proctest.Until(t, waitTimeout, fmt.Sprintf("the group to reach the offsets %v", j.end), func() bool {
		return slices.Equal(groupOffsets(t, j.broker, j.name), j.end)
	})
	champion := j.checkServed(t, f)
	var again rebuild.Result
	if err := f.runJSON(&again, "rebuild", fmt.Sprintf("%s@%d", j.name, champion), "--since", "0", "--data-dir", f.dataDir("stream")); err != nil || again.Outcome != rebuild.Same {
		t.Errorf("rebuild: %+v, %v", again, err)
	}
	t.Logf("version %d serves, and was rebuilt from %d rows in %d rounds", champion, again.Rows, again.Rounds)
	f.stop()
}

// checkServed waits until the gate has decided on all versions and its champion answers a request. It returns the champion.
func (j *keyedJob) checkServed(t *testing.T, f *fleet) int64 {
	var st jobs.Status
	proctest.Until(t, waitTimeout, "the gate to decide on all versions", func() bool {
		var err error
		st, err = f.job(j.name)
		return err == nil && !st.Judging
	})
	if st.Champion == 0 || st.Constant != nil {
		t.Fatalf("the gate published no version: %v", st.Gate)
	}
	var answer struct {
		Version    int64
		Prediction float64
	}
	var err error
	defer func() { t.Logf("the last answer: %+v, %v", answer, err) }()
	proctest.Until(t, waitTimeout, fmt.Sprintf("version %d to answer", st.Champion), func() bool {
		err = f.runJSON(&answer, "predict", j.name, "--row", j.table.question, "--serving", f.nodes["serving"].Info().GRPC)
		return err == nil && answer.Version == st.Champion
	})
	if !(answer.Prediction > 0 && answer.Prediction < 1) {
		t.Errorf("the prediction %v is no probability", answer.Prediction)
	}
	return st.Champion
}

// killWorkerAndServer kills worker1 after a fifth of a job's rows, and ps1 after half of them. It follows the workers' counters,
// because a short job can end before its status shows the progress. It returns the counters at the first kill.
func (f *fleet) killWorkerAndServer(job string, rows, workers int) []float64 {
	f.t.Helper()
	label, trained := fmt.Sprintf("job=%q", job), make([]float64, workers)
	await := func(want int) {
		proctest.Until(f.t, waitTimeout, fmt.Sprintf("the workers to train %d rows", want), func() bool {
			sum := 0.0
			for i := range trained {
				if slices.Contains(f.names, worker(i)) {
					trained[i] = max(trained[i], f.metrics(worker(i)).Sum("tidemill_worker_rows_total", label))
				}
				sum += trained[i]
			}
			return sum >= float64(want)
		})
	}
	await(rows / 5)
	updated := []float64{f.metrics("ps1").Sum("tidemill_ps_pushed_rows_total"), f.metrics("ps2").Sum("tidemill_ps_pushed_rows_total")}
	if slices.Contains(updated, 0) {
		f.t.Fatalf("the servers updated %v rows; want both of them at work", updated)
	}
	before := slices.Clone(trained)
	f.kill("worker1")
	await(rows / 2)
	f.kill("ps1")
	return before
}

// kill kills a node permanently.
func (f *fleet) kill(name string) {
	f.nodes[name].Kill()
	f.names = slices.DeleteFunc(f.names, func(n string) bool { return n == name })
}

// groupOffsets returns the offsets that a consumer group has committed for its only topic; 0 for a partition without one.
func groupOffsets(t *testing.T, addr, group string) tidemill.Cut {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	req, g := kmsg.NewPtrOffsetFetchRequest(), kmsg.NewOffsetFetchRequestGroup()
	g.Group = group
	req.Groups = append(req.Groups, g)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		t.Fatal(err)
	}
	offsets := make(tidemill.Cut, keyedPartitions)
	for _, topic := range resp.Groups[0].Topics {
		for _, p := range topic.Partitions {
			offsets[p.Partition] = max(0, p.Offset)
		}
	}
	return offsets
}
