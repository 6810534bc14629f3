package fleet

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/jobs"
)

// sharedJob has eight lanes that share the pages of windows, of a history, of earlier labels and of dedup.
const sharedJob = `model: shared
stream: {topic: views, from: earliest}
label: {column: clicked, delay: 1m}
time: {column: ts, max_out_of_order: 1h}
where: item <> 'i7'
dedup: {column: id, within: 1h}
columns:
  - {name: hour, count: "*", by: [user], within: 1h}
  - {name: rate, mean: clicked, by: [item], within: 1d}
  - {name: history, recent: item, n: 10, by: [user], within: 1d}
features: [{column: item}, {column: hour}, {column: rate}, {column: history, multi_hot: {attend: item}, ids: item}]
architecture: {kind: deepfm, hidden: [16]}
train: {round: 128, first_batch: 128, max_bad_rows: 100000, snapshot: {every: 8000 rows, keep: 100}}
gate: {mode: "off"}
`

// writeViews writes n views of items, of which some are late, repeated or without a time.
func writeViews(t *testing.T, n int) (file string) {
	r, text := rand.New(rand.NewPCG(testrun.Seed(t), 0)), []byte("id,ts,user,item,clicked\n")
	for i := range n {
		id, ts, item := i, fmt.Sprint(1_700_000_000+i), r.IntN(50)
		switch r.IntN(40) {
		case 0:
			id = max(0, i-r.IntN(200))
		case 1:
			ts = fmt.Sprint(1_700_000_000 + i - r.IntN(600))
		case 2:
			ts = ""
		}
		text = fmt.Appendf(text, "%d,%s,u%d,i%d,%d\n", id, ts, r.IntN(1+r.IntN(300)), item, min(1, r.IntN(60)/(10+item)))
	}
	file = filepath.Join(t.TempDir(), "views.csv")
	if err := os.WriteFile(file, text, 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// Four workers, which get their rows with their grants, end with the digest of a single node, although one of them and
// a server are killed. A rebuild, which reads the stream, has that digest too.
func TestSharedPages(t *testing.T) {
	testrun.SkipUnlessSlow(t, "starts nine processes, and waits for the leases of two")
	const rows = 60_000
	file := writeViews(t, rows)
	one := newFleet(t)
	one.start("stream")
	one.produce("views", file, 8)
	one.submitYAML(sharedJob, true)
	want := one.finished("shared")
	one.stop()

	f := newFleet(t)
	f.startSeven(4)
	f.produce("views", file, 8)
	f.submitYAML(sharedJob, true)
	before := f.trained("shared", rows/5)
	if workers := slices.Compact(slices.Sorted(slices.Values(before.Lanes))); len(before.Lanes) != 8 || len(workers) != 4 {
		t.Fatalf("the lanes are on %v", before.Lanes)
	}
	if !hasBound(before, jobs.BoundWorkers, jobs.BoundServers, jobs.BoundStream) {
		t.Errorf("the job is bound by %+v", before.Bounds)
	}
	if trained := f.killWorkerAndServer("shared", rows, 4); slices.Contains(trained, 0) {
		t.Errorf("the workers trained %v rows; want all of them at work", trained)
	}
	st := f.finished("shared")
	if st.Generation == before.Generation {
		t.Error("the job never went back to a snapshot, so the server was killed too late")
	}
	if st.Digest != want.Digest || st.Examples != want.Examples || st.Progress != want.Progress || st.BadRows != want.BadRows {
		t.Errorf("digest %s of %d examples; one node has %s of %d", st.Digest, st.Examples, want.Digest, want.Examples)
	}
	var again rebuild.Result
	version := fmt.Sprintf("shared@%d", st.Champion)
	if err := f.runJSON(&again, "rebuild", version, "--since", "0", "--data-dir", f.dataDir("stream")); err != nil || again.Outcome != rebuild.Same {
		t.Errorf("rebuild: %+v, %v", again, err)
	}
	f.stop()
}

// hasBound reports whether a job has a bound of one of the given kinds.
func hasBound(st jobs.Status, kinds ...string) bool {
	return slices.ContainsFunc(st.Bounds, func(b jobs.Bottleneck) bool { return slices.Contains(kinds, b.Kind) })
}
