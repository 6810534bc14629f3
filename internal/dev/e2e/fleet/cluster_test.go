package fleet

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/jobs"
)

// TestProcesses runs the program as users do, as processes that find each other by gossip. It kills them and cuts them
// off from each other. With -short it runs only one process and one job.
func TestProcesses(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it links the program, and waits for processes and leases")
	t.Run("one", testOne)
	if testing.Short() {
		return
	}
	t.Run("certificates", testCertificates)
	t.Run("seven", testSeven)
	t.Run("elastic", testElastic)
	t.Run("killed", testKilled)
	t.Run("histories", testHistories)
	t.Run("producer killed", testProducerKilled)
	for _, c := range cuts {
		t.Run("cut off "+c.name, func(t *testing.T) {
			if c.long {
				testrun.SkipUnlessLong(t, "each cut takes half a minute")
			}
			testCut(t, c.far, c.how)
		})
	}
}

// testOne checks that a single process trains a job, prints the expected output, and shuts down gracefully.
func testOne(t *testing.T) {
	file, rows := powerRows(t, 0, 500)
	f := newFleet(t)
	m := f.start("stream")
	f.produce("power", file, 1)
	f.submit("power", "power", true)
	st := f.finished("power")
	if st.Examples != int64(rows) || st.Digest == "" {
		t.Errorf("%d examples of %d, digest %q", st.Examples, rows, st.Digest)
	}
	m.stop()
}

// topics lists the topics on which the same job is run.
var topics = []struct {
	name       string
	partitions int
}{{"one", 1}, {"four", 4}}

// reference runs a job on each topic in one process, and returns the final statuses.
func reference(t *testing.T, file string) map[string]jobs.Status {
	t.Helper()
	f := newFleet(t)
	m := f.start("stream")
	want := map[string]jobs.Status{}
	for _, topic := range topics {
		f.produce(topic.name, file, topic.partitions)
		f.submit(topic.name, topic.name, true, fullRounds(topic.partitions)...)
		want[topic.name] = f.finished(topic.name)
		t.Logf("one process, %d partitions: digest %s of %d examples, loss %.4f",
			topic.partitions, want[topic.name].Digest, want[topic.name].Examples, want[topic.name].Progress.Loss)
	}
	m.stop()
	return want
}

// startSeven starts a stream node, a trainer, two parameter servers, a replica, and the given number of workers.
func (f *fleet) startSeven(workers int) {
	f.t.Helper()
	f.start("stream", "stream")
	launched := []*member{f.launch("trainer", "trainer"), f.launch("ps1", "ps"), f.launch("ps2", "ps"), f.launch("serving", "serving")}
	for i := range workers {
		launched = append(launched, f.launch(worker(i), "worker"))
	}
	for _, m := range launched {
		f.ready(m)
	}
	f.awaitMembership()
}

func worker(i int) string { return fmt.Sprintf("worker%d", i+1) }

// awaitMembership waits until every node sees all other nodes.
func (f *fleet) awaitMembership() {
	f.t.Helper()
	proctest.Until(f.t, waitTimeout, "all nodes to see the same cluster", func() bool {
		view := -1.0
		for _, name := range f.names {
			m := f.metrics(name)
			if m.Sum("tidemill_cluster_members") != float64(len(f.names)) {
				return false
			}
			v := m.Sum("tidemill_cluster_view")
			if view >= 0 && v != view {
				return false
			}
			view = v
		}
		return true
	})
}

// testSeven checks that a job on a pre-filled topic ends with the same bits in one process and in seven, for any number
// of workers. All parameter servers and workers must take part. The bits must also be the same after a process crashes.
func testSeven(t *testing.T) {
	most := 2000
	if full("TIDEMILL_TEST_ROWS", "all") {
		most = everything
	}
	file, rows := powerRows(t, 0, most)
	want := reference(t, file)
	f := newFleet(t)
	fewest := testrun.Size(2, 1) // smallest number of workers to test
	f.startSeven(fewest)
	for _, topic := range topics {
		f.produce(topic.name, file, topic.partitions)
	}
	check := func(st jobs.Status, digest string) {
		t.Helper()
		if st.Examples != int64(rows) || st.SnapshotExamples != int64(rows) || st.Progress.Examples != int64(rows) {
			t.Errorf("job %s: %d examples, %d in the snapshot, %d judged; there are %d rows", st.Job, st.Examples, st.SnapshotExamples, st.Progress.Examples, rows)
		}
		if digest != "" && st.Digest != digest {
			t.Errorf("job %s: digest %s of %d examples, loss %v; in one process %s", st.Job, st.Digest, st.Examples, st.Progress.Loss, digest)
		}
	}
	// run runs a job, checks that all workers and parameter servers take part, and checks the result.
	run := func(topic string, partitions, workers int, digest string, edits ...string) {
		t.Helper()
		name := fmt.Sprintf("%s-%d-%d", topic, workers, len(edits))
		before := time.Now()
		stop := f.watchShards(name, "ps1", "ps2")
		f.submit(name, topic, true, fullRounds(partitions, edits...)...)
		st := f.finished(name)
		owned := stop()
		if len(owned) != 2 || owned["ps1"] < 16 || owned["ps2"] < 16 || owned["ps1"]+owned["ps2"] != 64 {
			t.Errorf("job %s: the parameter servers owned %v shards; want 64 in all and no less than 16 each", name, owned)
		}
		batches := map[string]float64{}
		sum := 0.0
		for i := range workers {
			n := f.metrics(worker(i)).Sum("tidemill_worker_batches_total", fmt.Sprintf("job=%q", name))
			batches[worker(i)] = n
			sum += n
			if n == 0 && partitions >= workers {
				t.Errorf("job %s: %s trained nothing", name, worker(i))
			}
		}
		if sum != float64(rows) { // each batch has one row, so the workers' batches must add up to the number of rows
			t.Errorf("job %s: the workers trained %v batches of one row each; there are %d rows", name, batches, rows)
		}
		check(st, digest)
		t.Logf("%s: %d partitions, %d workers: digest %s of %d examples, loss %.4f; shards %v, batches %v; %v",
			name, partitions, workers, st.Digest, st.Examples, st.Progress.Loss, owned, batches, time.Since(before).Round(time.Millisecond))
	}
	for workers := fewest; workers <= testrun.Size(2, 3); workers++ {
		if workers > fewest {
			f.start(worker(workers-1), "worker")
			f.awaitMembership()
		}
		for _, topic := range topics {
			run(topic.name, topic.partitions, workers, want[topic.name].Digest)
		}
		if workers == 2 {
			run("four", 4, workers, "", "staleness: 0", "staleness: -1")
		}
	}
	for _, victim := range testrun.Size([]string{"ps2"}, []string{"worker1", "ps2", "trainer"}) {
		name := "kill-" + victim
		f.submit(name, "four", true, fullRounds(4)...)
		f.trained(name, rows/5)
		f.nodes[victim].Kill()
		before := time.Now()
		if victim == "trainer" {
			f.start(victim, f.nodes[victim].roles...) // restart the killed trainer, because no other node has that role
		}
		st := f.finished(name)
		check(st, want["four"].Digest)
		t.Logf("%s: killed after a fifth of the rows: digest %s of %d examples, generation %d, done %v after the kill",
			name, st.Digest, st.Examples, st.Generation, time.Since(before).Round(time.Millisecond))
		if victim != "trainer" {
			f.start(victim, f.nodes[victim].roles...)
		}
		f.awaitMembership()
	}
	f.stop()
}

// stop stops all nodes, the stream node last, and checks that they shut down cleanly.
func (f *fleet) stop() {
	f.t.Helper()
	for _, name := range slices.Backward(f.names) {
		f.nodes[name].stop()
	}
}
