package fleet

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/jobs"
)

// cuts lists the network partitions to test. Each separates some nodes from the side that has the stream.
var cuts = []struct {
	name string
	far  []string
	how  func(n *proctest.FaultNetwork, far ...string)
	long bool // true if the case runs only in the long run
}{
	// The job continues on the remaining nodes, and uses the others again once the network has healed.
	{"half", []string{"ps2", "worker2", "serving"}, func(n *proctest.FaultNetwork, far ...string) { n.Cut(far...) }, false},
	// With the trainer cut off, the job has no leader until the network is healed.
	{"half with the trainer", []string{"trainer", "ps2", "worker2", "serving"}, func(n *proctest.FaultNetwork, far ...string) { n.Cut(far...) }, true},
	// One-way cuts: the nodes can receive but not send, or the reverse.
	{"those who are not heard", []string{"ps2", "worker2"}, func(n *proctest.FaultNetwork, far ...string) { n.BlockOutgoing(far...) }, true},
	{"those who do not hear", []string{"ps2", "worker2"}, func(n *proctest.FaultNetwork, far ...string) { n.BlockIncoming(far...) }, true},
}

// testCut temporarily cuts the network between two groups of a seven-process cluster. Connections stay open but carry
// no data, and only one group reaches the stream. After the cut heals, the nodes must form one cluster, each shard must
// have one owner, and the job must end with the same bits as without the cut.
func testCut(t *testing.T, far []string, how func(n *proctest.FaultNetwork, far ...string)) {
	lasts := testrun.Size(8*time.Second, 40*time.Second)
	const topic, partitions, job = "power", 4, "power"
	file, rows := powerRows(t, 0, 5000)

	whole := newFleet(t)
	whole.start("stream")
	whole.produce(topic, file, partitions)
	whole.submit(job, topic, true, fullRounds(partitions)...)
	want := whole.finished(job)
	whole.stop()

	f := newFleet(t)
	f.net = proctest.NewFaultNetwork(t)
	f.startSeven(2)
	f.commandNode = "trainer"
	f.produce(topic, file, partitions)
	f.submit(job, topic, false, fullRounds(partitions)...)
	st := f.trained(job, 500)
	order := func(verb string) jobs.Status {
		t.Helper()
		var st jobs.Status
		if err := f.runJSON(&st, "job", job, verb, "--server", f.nodes[f.commandNode].rpc); err != nil {
			t.Fatal(err)
		}
		return st
	}
	how(f.net, far...)
	cut := time.Now()
	over := time.NewTimer(lasts) // a fixed wait is intended, because the test is about the cut's duration
	defer over.Stop()
	t.Logf("cut for %v at %d examples: %s on one side", lasts, st.Examples, strings.Join(far, ", "))
	for _, name := range far {
		proctest.Until(t, waitTimeout, name+" to give up its lease", func() bool {
			return f.metrics(name).Sum("tidemill_lease_losses_total") >= 1
		})
	}
	lost := time.Since(cut)
	// On a busy machine any process can fail to renew its lease, so only the long run checks that no other node has
	// lost one.
	for _, name := range f.names {
		if testrun.IsLongTier() && !slices.Contains(far, name) && f.metrics(name).Sum("tidemill_lease_losses_total") > 0 {
			t.Errorf("%s lost its lease, although it reaches the stream", name)
		}
	}
	goesOn := !slices.Contains(far, "trainer")
	leads := func() bool { return f.metrics("trainer").Sum("tidemill_trainer_leads") == 1 }
	if goesOn {
		proctest.Until(t, waitTimeout, "the trainer to lead in the cut", leads)
	} else if leads() {
		t.Error("the trainer leads although it is cut off")
	}
	spreads := true // true if rows remain to be trained, so that there will be a snapshot at which shards can move
	if goesOn {
		f.trained(job, int(st.Examples)+500)
		st = order("pause")
		spreads = st.Examples < int64(rows)
		t.Logf("the other side went on to %d examples and was told to pause", st.Examples)
	}
	<-over.C
	f.net.Heal()
	healed := time.Now()
	f.awaitMembership()
	together := time.Since(healed)
	if goesOn {
		order("resume")
	}
	st = f.trained(job, rows)
	trained := time.Since(healed)
	owned := map[string]int{}
	proctest.Until(t, waitTimeout, "the record and the parameter servers to agree on who owns 64 shards", func() bool {
		st, err := f.job(job)
		if err != nil {
			return false
		}
		sum, agree := 0, true
		for _, ps := range []string{"ps1", "ps2"} {
			record := 0
			for m, n := range st.Shards {
				if strings.HasPrefix(m, f.nodes[ps].Info().ID+"-") {
					record += n
				}
			}
			owned[ps] = int(f.metrics(ps).Sum("tidemill_ps_shards", fmt.Sprintf("job=%q", job)))
			agree = agree && owned[ps] == record && (record > 0 || !spreads)
			sum += owned[ps]
		}
		return agree && sum == 64
	})
	order("finish")
	st = f.finished(job)
	if st.Digest != want.Digest || st.Examples != int64(rows) || st.Progress != want.Progress {
		t.Errorf("digest %s of %d examples, loss %v; without a cut %s of %d, loss %v",
			st.Digest, st.Examples, st.Progress.Loss, want.Digest, want.Examples, want.Progress.Loss)
	}
	t.Logf("leases given up after %v; whole again: one cluster of %d after %v, all %d rows trained after %v, shards %v",
		lost.Round(time.Millisecond), len(f.names), together.Round(time.Millisecond), rows, trained.Round(time.Millisecond), owned)
	t.Logf("digest %s of %d examples, generation %d; uninterrupted %s", st.Digest, st.Examples, st.Generation, want.Digest)
	f.stop()
}
