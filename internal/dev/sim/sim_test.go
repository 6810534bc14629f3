package sim

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

var (
	schedules   = flag.Int("schedules", testrun.Size(6, 20), "simulated schedules per staleness")
	perSchedule = flag.Int("events", 200, "operations per schedule")
	onlySeed    = flag.Uint64("seed", 0, "run this seed alone, with its transcript")
	stale       = flag.Int("staleness", 99, "run at this staleness alone")
)

// stalenesses returns the staleness bounds to simulate. The default run has only 0, at which a job must end with the
// same bits as without faults.
func stalenesses(t *testing.T) []int {
	if *stale != 99 {
		return []int{*stale}
	}
	return testrun.SlowSize(t, []int{0}, []int{0, 2, -1})
}

func TestRandomSchedulesHoldTheInvariants(t *testing.T) {
	for _, staleness := range stalenesses(t) {
		var steps, cuts, published, done, layers, collected, moved, based, resumed, widened, begun int
		outcomes := map[string]int{}
		for seed := uint64(1); seed <= uint64(*schedules); seed++ {
			if *onlySeed != 0 {
				seed = *onlySeed
			}
			c := RandomConfig(seed, staleness, *perSchedule)
			var trace func(string, ...any)
			if *onlySeed != 0 {
				trace = t.Logf
			}
			w, err := Check(c, trace)
			if err != nil {
				report(t, c, staleness, err)
			}
			layers, collected = layers+w.checks.layers, collected+w.checks.collected
			moved, based = moved+w.moved, based+w.based
			resumed, widened, begun = resumed+w.checks.resumed, widened+w.checks.widened, begun+w.checks.begun
			steps, cuts, published = steps+w.EventCount(), cuts+w.SnapshotCount(), published+len(w.checks.published)
			for name, n := range w.checks.outcomes {
				outcomes[name] += n
			}
			for _, o := range c.Ops {
				if o.At <= w.now {
					done++
				}
			}
			if *onlySeed != 0 {
				break
			}
		}
		t.Logf("staleness %d: %d operations, %d steps, %d snapshots with %d blobs of older ones, %d objects collected, %d versions published, %d shards handed over, %d of them with their base",
			staleness, done, steps, cuts, layers, collected, published, moved, based)
		t.Logf("staleness %d: %d snapshots with lanes after a rewind, %d after the topic gained partitions, %d after the job began to merge", staleness, resumed, widened, begun)
		t.Logf("staleness %d: outcomes of the gate: %v", staleness, outcomes)
		for _, name := range []string{
			gate.KindGate, gate.KindRollback, gate.KindWithdraw, gate.KindPromote, outcomeRejected, outcomeFrozen, outcomeReleased, outcomeResumed, outcomeRetired,
		} {
			if *onlySeed == 0 && outcomes[name] == 0 {
				t.Errorf("staleness %d: no schedule reached the gate's outcome %q", staleness, name)
			}
		}
		if *onlySeed == 0 && (resumed == 0 || widened == 0 || begun == 0) {
			t.Errorf("staleness %d: no job with lanes went back to a snapshot, no topic gained partitions, or no running job began to merge", staleness)
		}
		if *onlySeed == 0 && (layers == 0 || collected == 0 || based == 0) {
			t.Errorf("staleness %d: no snapshot was built on another, nothing was collected, or no shard was handed over with its base", staleness)
		}
	}
}

// report fails the test with instructions to reproduce the failure, and with the shortest failing schedule found.
func report(t *testing.T, c Config, staleness int, err error) {
	t.Helper()
	short := ShrinkSchedule(c, err, 150)
	var ops, transcript []string
	for _, o := range short.Ops {
		ops = append(ops, o.String())
	}
	_, serr := Check(short, func(format string, args ...any) { transcript = append(transcript, sprintf(format, args...)) })
	if len(transcript) > 60 {
		transcript = transcript[len(transcript)-60:]
	}
	t.Fatalf("staleness %d: %v\nsee it again: go test ./internal/dev/sim -run Random -v -seed %d -staleness %d\n%d of %d operations fail too (%v):\n%s\nthe end of their transcript:\n%s",
		staleness, err, c.Seed, staleness, len(short.Ops), len(c.Ops), serr, strings.Join(ops, "\n"), strings.Join(transcript, "\n"))
}

// TestASeedReplaysExactly compares whole transcripts of the same seed, to the microsecond. This ensures that every
// failing schedule can be reproduced.
func TestASeedReplaysExactly(t *testing.T) {
	// These seeds cover failing disks, moving shards and retried snapshots.
	for _, seed := range testrun.SlowSize(t, []uint64{12}, []uint64{7, 12, 27, 31}) {
		var first []string
		for range testrun.Size(2, 3) {
			w := New(MutationTestSchedule(seed, *perSchedule))
			var lines []string
			w.SetTracer(func(format string, args ...any) {
				lines = append(lines, fmt.Sprintf("%d ", w.now)+fmt.Sprintf(format, args...))
			})
			_ = w.Run()
			w.Close()
			lines = append(lines, fmt.Sprint(w.EventCount(), " steps"))
			if first == nil {
				first = lines
			}
			for i := range min(len(lines), len(first)) {
				if lines[i] != first[i] {
					t.Fatalf("seed %d: line %d says %q, and said %q", seed, i, lines[i], first[i])
				}
			}
		}
	}
}
