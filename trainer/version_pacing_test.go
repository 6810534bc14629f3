package trainer

import (
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

func TestVersionsArePacedByTheirSize(t *testing.T) {
	const mb = 1_000_000
	for _, c := range []struct {
		name    string
		last    versionCost
		changed int64
		want    time.Duration
	}{
		{"the first version", versionCost{}, 900 * mb, 0},
		{"a small model", versionCost{size: 20 * mb, written: 20 * mb}, 20 * mb, 0},
		{"whole versions", versionCost{size: 400 * mb, written: 400 * mb}, mb, 200 * time.Second},
		{"thin versions of a medium model", versionCost{30 * mb, mb, true}, mb, 15 * time.Second},
		{"thin versions of a large model", versionCost{1500 * mb, 5 * mb, true}, 5 * mb, time.Minute},
		{"few changes after a new base", versionCost{1500 * mb, 1500 * mb, true}, 5 * mb, time.Minute},
		{"everything changes", versionCost{130 * mb, 130 * mb, true}, 250 * mb, 65 * time.Second},
		{"too much for live updates", versionCost{1500 * mb, 1500 * mb, true}, 70 * mb, 0},
	} {
		if got := c.last.nextPause(c.changed); got != c.want {
			t.Errorf("%s: waits %v, want %v", c.name, got, c.want)
		}
	}
}

func TestTheQueueOfSnapshotsIsBounded(t *testing.T) {
	for _, gate := range []tidemill.GateSpec{{Mode: tidemill.GateOff}, {Mode: tidemill.GateOn, Prove: tidemill.ProveLine}} {
		first := &snapshot.Manifest{Created: time.Now()}
		o := &versionMaker{r: &jobRunner{spec: tidemill.Spec{Gate: gate}}, queue: []*snapshot.Manifest{first, {Created: first.Created.Add(time.Second)}}}
		if o.shouldSkipQueuedSnapshot(first) {
			t.Errorf("%+v: a snapshot is left out after a second", gate)
		}
		o.queue[1].Created = first.Created.Add(tidemill.DefaultSnapshotTime)
		if !o.shouldSkipQueuedSnapshot(first) {
			t.Errorf("%+v: a snapshot waits for a whole interval", gate)
		}
		o.proofs = []int64{first.Cut.Rows()}
		if o.shouldSkipQueuedSnapshot(first) {
			t.Errorf("%+v: a snapshot that was taken to be tested is left out", gate)
		}
		for o.queue = nil; len(o.queue) <= mostQueued; {
			o.queue = append(o.queue, first)
		}
		if !o.shouldSkipQueuedSnapshot(first) {
			t.Errorf("%+v: %d snapshots wait", gate, len(o.queue))
		}
	}
}

// The served loss of a file must not depend on how far the trainer was behind.
func TestEvaluationCutsAtTheEndOfARoundAreKept(t *testing.T) {
	o := &versionMaker{r: &jobRunner{spec: tidemill.Spec{Gate: tidemill.GateSpec{Mode: tidemill.GateOn, Prove: tidemill.ProveLine}}}, proofs: []int64{150, 300}}
	o.queue = make([]*snapshot.Manifest, mostQueuedInLine+1)
	for i := range o.queue {
		o.queue[i] = &snapshot.Manifest{}
	}
	for _, c := range []struct {
		cut     int64
		skipped bool
	}{{100, true}, {152, false}, {200, true}, {300, false}, {308, true}} {
		m := &snapshot.Manifest{Cut: tidemill.Cut{c.cut}}
		if got := o.shouldSkipQueuedSnapshot(m); got != c.skipped {
			t.Errorf("the snapshot at %d: skipped is %v, want %v", c.cut, got, c.skipped)
		}
		if !c.skipped {
			o.madeAt = c.cut
		}
	}
}

// A cut for the gate falls on the end of a round, and becomes a version at once, however large the model is. With few
// versions, no other snapshot is ever due.
func TestEvaluationCutsAreNotPacedByTheClock(t *testing.T) {
	for _, few := range []bool{false, true} {
		o := &versionMaker{r: &jobRunner{}, proofs: []int64{150, 300}, fewVersions: few, made: time.Now(), madeAt: 152, cost: versionCost{size: 10 * unpacedBytes}}
		if due := o.versionDueTime(&snapshot.Manifest{Cut: tidemill.Cut{304}}); !due.IsZero() {
			t.Errorf("few versions %v: a cut for the gate is due at %v", few, due)
		}
		due := o.versionDueTime(&snapshot.Manifest{Cut: tidemill.Cut{200}})
		if !due.After(o.made) || due.Equal(never) != few {
			t.Errorf("few versions %v: another cut is due at %v", few, due)
		}
	}
}

func TestSnapshotsOfLargeQuietJobsArePutOff(t *testing.T) {
	spec := func(every time.Duration) *tidemill.Spec {
		s := &tidemill.Spec{}
		s.Train.Snapshot.Time = every
		return s
	}
	usual := spec(tidemill.DefaultSnapshotTime)
	if !shouldSkipSnapshot(usual, largeState, 10_000, 50*time.Second) {
		t.Error("a snapshot of few changes is not put off")
	}
	for name, put := range map[string]bool{
		"a small state":     shouldSkipSnapshot(usual, largeState-1, 10, 10*time.Second),
		"many rows":         shouldSkipSnapshot(usual, largeState, fewRows, 10*time.Second),
		"almost a minute":   shouldSkipSnapshot(usual, largeState, 10, 59*time.Second),
		"a stated interval": shouldSkipSnapshot(spec(5*time.Second), largeState, 10, 5*time.Second),
	} {
		if put {
			t.Errorf("a snapshot is put off with %s", name)
		}
	}
}

func TestAJobWaitsForServersWithRoom(t *testing.T) {
	size, owners := snapshotTableSizes{bytes: 3000 << 20, servers: 3}, []tidemill.Owner{{Member: "a"}, {Member: "b"}, {Member: "c"}}
	rooms := map[string]int64{"a": 1600 << 20, "b": 1400 << 20, "c": 1 << 20, "d": 1 << 20}
	room := func(id string) (int64, bool) { return rooms[id], rooms[id] > 0 }
	for _, c := range []struct {
		servers string
		owners  []tidemill.Owner
		want    string
	}{
		{"a b", owners, "would need 1500 MiB, but b has room for 1400 MiB"},
		{"a b", nil, "b has room"},
		{"a old", owners, ""}, // the server "old" does not report its memory
		{"a b d", owners, ""}, // a replacement server has joined
		{"a b", owners[:2], ""},
		{"a b c", owners, ""},
	} {
		if got := memoryShortage(size, c.owners, strings.Fields(c.servers), room); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("with the servers %s and %d owners, the job waits for %q", c.servers, len(c.owners), got)
		}
	}
}
