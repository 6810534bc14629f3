package fleet

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/jobs"
)

// testElastic lets parameter servers and workers join a running job and leave it on SIGTERM. The job must never rewind,
// only the shards that the placement reassigns may move, and the result must equal that of one process.
func testElastic(t *testing.T) {
	testrun.SkipUnlessLong(t, "it starts and stops many processes")
	file, rows := powerRows(t, 0, everything)
	const topic, partitions, job = "power", 4, "power"
	edits := fullRounds(partitions, "every: 250 rows", "every: 2000 rows")

	whole := newFleet(t)
	m := whole.start("stream")
	whole.produce(topic, file, partitions)
	whole.submit(job, topic, true, edits...)
	want := whole.finished(job)
	m.stop()

	f := newFleet(t)
	f.start("stream", "stream")
	f.flags = map[string][]string{
		"trainer": {"--keep-placement"}, // keep the placement fixed, because the test counts moved shards
		// Allow a long drain, because shards move only between snapshots, and a busy disk makes snapshots slow.
		"ps1": {"--drain-timeout", "2m"}, "worker1": {"--drain-timeout", "2m"},
	}
	launched := []*member{f.launch("trainer", "trainer"), f.launch("ps1", "ps"), f.launch("ps2", "ps"), f.launch("worker1", "worker")}
	for _, m := range launched {
		f.ready(m)
	}
	f.awaitMembership()
	f.commandNode = "trainer"
	f.produce(topic, file, partitions)
	f.submit(job, topic, true, edits...)
	before := f.trained(job, rows/50)

	// until waits until the job's status meets a condition, or until the job ends too early for that.
	until := func(what string, met func(jobs.Status) bool) (st jobs.Status) {
		t.Helper()
		proctest.Until(t, waitTimeout, what, func() bool {
			now, err := f.job(job)
			if err == nil {
				st = now
			}
			return err == nil && (met(st) || st.State == tidemill.JobFinished)
		})
		if !met(st) {
			t.Logf("the job was over before %s", what)
		} else {
			t.Logf("%s after %d examples", what, st.Examples)
		}
		return st
	}
	id := func(shards map[string]int, node string) int {
		for member, n := range shards {
			if len(member) > len(f.nodes[node].Info().ID) && member[:len(f.nodes[node].Info().ID)] == f.nodes[node].Info().ID {
				return n
			}
		}
		return 0
	}

	gap := f.longestGap("ps2", job)
	f.start("ps3", "ps")
	st := until("a third ps has its third of the shards", func(st jobs.Status) bool { return id(st.Shards, "ps3") == 64/3 })
	t.Logf("a ps joined: shards %v, and training stood still for %v at most", st.Shards, gap())
	if st.State == tidemill.JobRunning {
		for _, ps := range []string{"ps1", "ps2"} {
			if n := id(st.Shards, ps); n < 64/3 || n > 64/3+1 {
				t.Errorf("%s has %d shards of 64 among three", ps, n)
			}
		}
	}

	f.start("worker2", "worker")
	gap = f.longestGap("ps2", job)
	f.nodes["worker1"].stop()
	t.Logf("a worker left, and training stood still for %v at most", gap())
	gap = f.longestGap("ps2", job)
	f.nodes["ps1"].stop()
	t.Logf("a ps left, and training stood still for %v at most", gap())

	st = f.finished(job)
	if st.Digest != want.Digest || st.Examples != int64(rows) {
		t.Errorf("digest %s of %d examples; one process has %s of %d", st.Digest, st.Examples, want.Digest, rows)
	}
	if st.Generation != before.Generation {
		t.Errorf("the job went back to a cut: generation %d, and %d before anybody joined or left\n%s", st.Generation, before.Generation, f.nodes["trainer"].Logs())
	}
	f.stop()
}

// longestGap monitors a parameter server until stop is called. stop returns the longest time in which the server
// applied no batch.
func (f *fleet) longestGap(ps, job string) (stop func() time.Duration) {
	url := "http://" + f.nodes[ps].Info().HTTP + "/metrics"
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan struct{})
	var longest time.Duration
	go func() {
		defer close(done)
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		last, since := -1.0, time.Now()
		for {
			if m, err := process.Scrape(ctx, url); err == nil {
				if n := m.Sum("tidemill_ps_examples", fmt.Sprintf("job=%q", job)); n != last {
					if last >= 0 {
						longest = max(longest, time.Since(since))
					}
					last, since = n, time.Now()
				}
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() time.Duration {
		cancel()
		<-done
		return longest.Round(time.Millisecond)
	}
}
