package versions

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// flip changes one bit in the middle of a file.
func flip(t *testing.T, path string) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)/2] ^= 4
	if err := os.Chmod(path, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// One bit of the newest snapshot is flipped while the node is down: in its parameter rows, its other state, or its
// manifest. After the restart the job does not train on it. It fails, names the newest intact snapshot, and suggests a
// command that continues from there to the digest of an undamaged job. Status requests report the damage, and the job
// list still includes the other jobs.
func TestDamagedSnapshotIsNotTrainedOn(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, testrun.SlowSize(t, 500, e2e.PowerRows))
	every := testrun.SlowSize[int64](t, 100, 300)
	job := func(model string, bounded bool) *spec.Document {
		return e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
			sp.Model, sp.Train.UntilEnd = model, bounded
			sp.Train.Snapshot.Rows = every
			if bounded {
				e2e.OnlyFirstAndLastVersions(sp)
			}
		})
	}
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{Slots: 2})
	s.Produce("power", 2, csv)
	s.Submit(job("whole", true))
	want := s.Finish("whole")
	hurt := map[string]string{"hurt-rows": "-table-*.arrow", "hurt-aux": "-aux.arrow", "hurt-manifest": "manifest.json"}
	for name := range hurt {
		s.Submit(job(name, false))
	}
	for name := range hurt {
		s.Until(name+" has some snapshots", func() bool { return s.Status(name).Snapshot >= 4 })
	}
	s.Stop()
	for name, file := range hurt {
		flip(t, newest(t, filepath.Join(dir, "store", "jobs", name, "snapshot"), file))
	}

	s = e2e.Start(t, dir, node.Config{Slots: 2})
	for name := range hurt {
		var reason string
		s.Until(name+" fails", func() bool { st := s.Status(name); reason = st.Reason; return st.State == tidemill.JobFailed })
		advice := regexp.MustCompile(`tidemill submit JOB\.yaml --from (` + name + `/\d+)`).FindStringSubmatch(reason)
		if advice == nil {
			t.Fatalf("%s failed without advice: %s", name, reason)
		}
		t.Log(reason)
		if strings.Contains(reason, dir) {
			t.Errorf("the reason names a place of this machine: %s", reason)
		}
		again := "again-after-" + name
		if _, err := s.SubmitWarmStart(job(again, true), advice[1], false); err != nil {
			t.Fatal(err)
		}
		if st := s.Finish(again); st.Digest != want.Digest || st.Examples != want.Examples {
			t.Errorf("from %s: digest %s of %d examples, undamaged %s of %d", advice[1], st.Digest, st.Examples, want.Digest, want.Examples)
		}
	}
	all := must(s.Jobs().Statuses(s.Ctx))
	if len(all) != 1+2*len(hurt) {
		t.Errorf("%d jobs are listed: %+v", len(all), all)
	}
}

// champions returns the records of a model's champions, starting at the given record number. It omits the records that
// only fence off a former leader, and returns their count separately.
func champions(s *e2e.System, model string, from int64) (out []tidemill.Champion, fences int) {
	s.T.Helper()
	chain, err := registry.ChampionChain(s.Bucket(), model)
	if err != nil {
		s.T.Fatal(err)
	}
	numbers, err := chain.List(s.Ctx, from)
	if err != nil {
		s.T.Fatal(err)
	}
	for _, n := range numbers {
		c, err := registry.ReadChampion(s.Ctx, chain, n)
		if err != nil {
			s.T.Fatal(err)
		}
		if c.Kind == registry.ChampionFence {
			fences++
		} else {
			out = append(out, c)
		}
	}
	return out, fences
}

// serves waits until the serving version was trained on all rows and its number exceeds the argument above. It returns
// the champion record.
func serves(s *e2e.System, job string, above, rows int64) tidemill.Champion {
	s.T.Helper()
	var last tidemill.Champion
	s.Until("what serves has all rows", func() bool {
		all, _ := champions(s, job, 0)
		if len(all) == 0 {
			return false
		}
		last = all[len(all)-1]
		v, err := registry.ReadVersionMetadata(s.Ctx, s.Bucket(), job, last.Version)
		return err == nil && v.Number > above && v.Examples == rows
	})
	return last
}

// A version's files are damaged while the node is down. If that version is the champion, the previous champion serves
// until a newer version is published, and a decision records the reason. If it is only the anchor, the earlier version
// that the gate compares new ones with, the champion becomes the anchor. If no champion is intact, a new version
// serves.
func TestDamagedChampion(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, e2e.PowerRows)
	dir := t.TempDir()
	hurt := func(version int64) {
		t.Helper()
		files, err := filepath.Glob(filepath.Join(dir, "store", "models", "live", "version", fmt.Sprintf("%09d", version), "*.arrow"))
		if err != nil || len(files) == 0 {
			t.Fatalf("version %d has no files: %v", version, err)
		}
		flip(t, files[0])
	}
	s := e2e.Start(t, dir, node.Config{Slots: 2})
	part := bytes.SplitAfter(csv, []byte("\n"))
	some := func(rows int) []byte { return bytes.Join(part[:1+rows], nil) }
	s.Produce("power", 2, some(1200))
	s.Submit(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		sp.Model, sp.Train.UntilEnd, sp.Gate.Mode = "live", false, tidemill.GateOff
		sp.Train.Batch, sp.Train.Snapshot.Rows = 50, 300
	}))
	was := serves(s, "live", 0, 1200)
	before, _ := champions(s, "live", 0)
	s.Stop()
	hurt(was.Version)

	s = e2e.Start(t, dir, node.Config{Slots: 2})
	now := serves(s, "live", was.Version, 1200)
	after, fences := champions(s, "live", was.Seq+1)
	back := after[0]
	if back.Kind != "rollback" || back.Version != before[len(before)-2].Version || !strings.Contains(back.Why, fmt.Sprintf("version %d, which served, cannot be read", was.Version)) {
		t.Errorf("after version %d was damaged: %+v", was.Version, back)
	}
	if fences != 1 || now.Version <= was.Version || now.Anchor != back.Version {
		t.Errorf("%d fences, and %+v serves", fences, now)
	}
	d, err := registry.ReadDecision(s.Ctx, s.Bucket(), "live", back.Version)
	if err != nil || d.Decision != tidemill.Published || d.Reason != back.Why || d.By != back.By || len(d.Evidence) == 0 {
		t.Errorf("the decision to go back: %+v %v", d, err)
	}
	s.Stop()
	hurt(now.Anchor)

	s = e2e.Start(t, dir, node.Config{Slots: 2})
	s.Produce("power", 2, some(1500))
	last := serves(s, "live", now.Version, 1500)
	if last.Anchor != now.Version {
		t.Errorf("after anchor %d of version %d was damaged: %+v", now.Anchor, now.Version, last)
	}
	s.Stop()
	files, _ := filepath.Glob(filepath.Join(dir, "store", "models", "live", "version", "*", "*.arrow"))
	for _, f := range files {
		if err := os.Remove(f); err != nil {
			t.Fatal(err)
		}
	}

	s = e2e.Start(t, dir, node.Config{Slots: 2})
	serves(s, "live", last.Version, 1500)
}

// Files shared by the snapshots of a running job are damaged. The damage is detected when the next snapshot is made
// into a version. The parameter servers still have all rows in memory, so a full snapshot follows and is served. After
// a restart, the job continues from it to the digest of an undamaged job.
func TestDamageUnderARunningJobHeals(t *testing.T) {
	const step = 1000
	csv := func(rows int) []byte {
		text := []byte("id,y\n")
		for i := range rows {
			text = fmt.Appendf(text, "%d,%d\n", i, i%3/2)
		}
		return text
	}
	// All batches have the same size, so that a pause in the stream does not produce a partial batch.
	job := func(model string, bounded bool) *spec.Document {
		return e2e.Parse(t, []byte(`
model: hurt
stream: {topic: ids}
label: {column: y, positive: 1}
features: [{column: id, hash: {}}]
architecture: {kind: logistic}
train: {batch: 50, first_batch: 50, snapshot: {every: 1000 rows}}
gate: {mode: off}
`), func(sp *tidemill.Spec) { sp.Model, sp.Train.UntilEnd = model, bounded })
	}
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{Slots: 2})
	s.Produce("ids", 1, csv(8*step)) // enough rows for the snapshots to be incremental
	s.Submit(job("hurt", false))
	was := serves(s, "hurt", 0, 8*step)
	m, shared := s.Manifest("hurt"), 0
	for _, name := range m.BlobNames() {
		if !strings.Contains(name, fmt.Sprintf("/%09d/", m.Number)) {
			flip(t, filepath.Join(dir, "store", name))
			shared++
		}
	}
	if shared == 0 {
		t.Fatalf("snapshot %d shares no file with those before it", m.Number)
	}
	s.Produce("ids", 1, csv(9*step))
	serves(s, "hurt", was.Version, 9*step)
	if err := snapshot.VerifyDigest(s.Ctx, s.Bucket(), s.Manifest("hurt")); err != nil {
		t.Errorf("the newest snapshot: %v", err)
	}
	s.Stop()

	s = e2e.Start(t, dir, node.Config{Slots: 2})
	s.Produce("ids", 1, csv(10*step))
	serves(s, "hurt", was.Version, 10*step)
	whole := job("whole", true)
	e2e.OnlyFirstAndLastVersions(whole.Spec)
	s.Submit(whole)
	s.Finish("whole")
	if a, b := s.Manifest("hurt").Digest, s.Manifest("whole").Digest; a != b {
		t.Errorf("digest %s, undamaged %s", a, b)
	}
}

// A savepoint whose record is damaged is listed as such, and can be deleted.
func TestDamagedSavepointIsDeleted(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 300)
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{})
	s.Produce("power", 1, csv)
	s.Submit(e2e.Parse(t, yaml, nil))
	s.Finish("power")
	s.Savepoint("power", "kept")
	flip(t, filepath.Join(dir, "store", "jobs", "power", "savepoint", "kept.json"))

	all := must(s.Jobs().Savepoints(s.Ctx, "power"))
	if len(all) != 1 || all[0].Name != "kept" || all[0].Problem == "" {
		t.Errorf("listed are %+v", all)
	}
	must(s.Jobs().DeleteSavepoint(s.Ctx, "power", "kept"))
	all = must(s.Jobs().Savepoints(s.Ctx, "power"))
	if len(all) != 0 {
		t.Errorf("still listed are %+v", all)
	}
}

// newest returns a file of the newest committed snapshot whose name ends with the pattern end.
func newest(t *testing.T, chain, end string) string {
	t.Helper()
	manifests, err := filepath.Glob(filepath.Join(chain, "*", "manifest.json"))
	if err != nil || len(manifests) == 0 {
		t.Fatalf("no snapshot in %s: %v", chain, err)
	}
	slices.Sort(manifests) // snapshot numbers are zero-padded, so they sort correctly as text
	for _, m := range slices.Backward(manifests) {
		if files, _ := filepath.Glob(filepath.Join(filepath.Dir(m), "*"+end)); len(files) > 0 {
			return files[0]
		}
	}
	t.Fatalf("no file *%s in %s", end, chain)
	return ""
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
