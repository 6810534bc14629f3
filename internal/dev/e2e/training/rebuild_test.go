package training

import (
	"strings"
	"testing"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

func chain(s *e2e.System, job string) *snapshot.Chain {
	s.T.Helper()
	c, err := snapshot.ManifestChain(s.Bucket(), job)
	if err != nil {
		s.T.Fatal(err)
	}
	return c
}

// Every version of a twice-restarted job can be rebuilt from the preceding snapshot, and some are rebuilt from the
// first row. The test covers learned transforms, parameter rows with admission, expiry and reduced precision, and a
// start from a savepoint.
func TestRebuildVersions(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, testrun.SlowSize(t, 1100, 1500))
	dir := t.TempDir()
	doc := e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		sp.Train.Snapshot.Rows, sp.Train.Snapshot.Keep, sp.Train.Batch = 200, 1000, 3
		sp.Features[3].Standardize, sp.Features[3].Raw = &tidemill.Standardize{}, false
		sp.Features[0].Bucketize = &tidemill.Bucketize{Quantiles: 10, LearnRows: 100}
		sp.Optimizer.Sparse = tidemill.OptimizerChoice{Kind: tidemill.FTRL}
		sp.Tables = map[string]tidemill.TableChoice{"weights": {
			Admit: tidemill.Admission{After: 2, Counters: 1 << 14}, Expire: tidemill.Expiry{Every: 1000, Uses: 3}, Values: tidemill.ValuesBFloat16,
		}}
		sp.Gate.Mode = tidemill.GateOff
	})
	stoppedIn(t, dir, 3, csv, "power", doc, 400, 300)
	s := e2e.Start(t, dir, node.Config{})
	same := func(model string) {
		t.Helper()
		numbers, err := registry.ListVersions(s.Ctx, s.Bucket(), model)
		if err != nil || len(numbers) < 2 {
			t.Fatalf("versions %v, %v", numbers, err)
		}
		for _, n := range numbers {
			r := s.Rebuild(model, n, rebuild.Nearest)
			if r.Outcome != rebuild.Same || r.Digest != r.Rebuilt || len(r.Files) < 4 || r.Snapshots != 1 {
				t.Errorf("%s@%d: %+v", model, n, r)
			}
		}
		last := numbers[len(numbers)-1]
		if r := s.Rebuild(model, last, 0); r.Outcome != rebuild.Same || r.Snapshots < len(numbers) {
			t.Errorf("%s@%d from the beginning: %+v", model, last, r)
		}
	}
	same("power")
	s.Savepoint("power", "end")
	kept, err := snapshot.ListSavepoints(s.Ctx, s.Bucket(), "power")
	if err != nil || len(kept) != 1 { // rebuild must have deleted its temporary savepoints
		t.Fatalf("savepoints %v, %v", kept, err)
	}

	// Rebuild a job that started from another job's snapshot.
	_, err = s.SubmitWarmStart(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		*sp = *doc.Spec
		sp.Model, sp.Stream.Offsets, sp.Train.End = "next", nil, nil
		sp.Optimizer.Sparse = tidemill.OptimizerChoice{Kind: tidemill.Adagrad}
	}), "power@2", true)
	if err != nil {
		t.Fatal(err)
	}
	s.Finish("next")
	same("next")
}

// If a version cannot be rebuilt, the result gives the reason.
func TestRebuildImpossible(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 900)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Produce("power", 1, csv)
	s.Submit(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		sp.Train.Snapshot.Rows, sp.Train.Snapshot.Keep, sp.Gate.Mode, sp.Train.Batch, sp.Train.FirstBatch = 200, 1000, tidemill.GateOff, 4, 4
	}))
	s.Finish("power")
	s.Submit(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		sp.Model, sp.Train.Snapshot.Rows, sp.Gate.Mode, sp.Train.Staleness, sp.Train.Batch = "stale", 400, tidemill.GateOff, 1, 10
	}))
	s.Finish("stale")
	check := func(what, model string, version, since int64, outcome, why string) {
		t.Helper()
		if r := s.Rebuild(model, version, since); r.Outcome != outcome || !strings.Contains(r.Why, why) {
			t.Errorf("%s: %s, %q; want %s, %q", what, r.Outcome, r.Why, outcome, why)
		}
	}
	check("staleness", "stale", 1, rebuild.Nearest, rebuild.Impossible, "staleness 1")
	check("no such snapshot", "power", 3, 99, rebuild.Impossible, "does not lie before")

	// Make a version's files differ from its snapshot.
	v, err := snapshot.ReadVersion(s.Ctx, s.Bucket(), "power", 3)
	if err != nil {
		t.Fatal(err)
	}
	v.Version.Number = 90
	v.Tables[0].Weights[0]++
	if err := snapshot.WriteVersion(s.Ctx, s.Bucket(), v); err != nil {
		t.Fatal(err)
	}
	check("other files", "power", 90, rebuild.Nearest, rebuild.Different, "the exported files differ")

	chain := chain(s, "power")
	rewrite := func(n int64, change func(*snapshot.Manifest)) (restore func()) {
		t.Helper()
		was, err := s.Bucket().ReadAll(s.Ctx, chain.Name(n))
		if err != nil {
			t.Fatal(err)
		}
		m, err := snapshot.ReadManifest(s.Ctx, chain, n)
		if err != nil {
			t.Fatal(err)
		}
		change(m)
		data, err := m.Encode()
		if err != nil {
			t.Fatal(err)
		}
		put := func(data []byte) {
			t.Helper()
			_ = s.Bucket().Delete(s.Ctx, chain.Name(n))
			if err := s.Bucket().WriteAll(s.Ctx, chain.Name(n), data, &blob.WriterOptions{IfNotExist: true}); err != nil {
				t.Fatal(err)
			}
		}
		put(data)
		return func() { put(was) }
	}
	snap := v.Version.Snapshot
	before, err := snapshot.ReadManifest(s.Ctx, chain, snap)
	if err != nil {
		t.Fatal(err)
	}
	restore := rewrite(snap, func(m *snapshot.Manifest) { m.Profile = "abacus/wood" })
	check("another profile", "power", 3, rebuild.Nearest, rebuild.Impossible, "the numeric profile differs: the version was trained with abacus/wood")
	restore()
	restore = rewrite(snap, func(m *snapshot.Manifest) { m.StreamIdentity = "another" })
	check("another stream", "power", 3, rebuild.Nearest, rebuild.Impossible, "was made again")
	restore()
	restore = rewrite(snap, func(m *snapshot.Manifest) { m.Schedule = m.Schedule[:0] })
	check("no schedule", "power", 3, rebuild.Nearest, rebuild.Impossible, "schedule")
	restore()
	// A different schedule gives different bits. Halve the batch size in the recorded schedule.
	restore = rewrite(snap, func(m *snapshot.Manifest) {
		r := &m.Schedule[0]
		r.Rounds, r.Steps[0].Rows = r.Rounds*2, r.Steps[0].Rows/2
		m.Round += r.Rounds / 2
	})
	check("another schedule", "power", 3, rebuild.Nearest, rebuild.Different, "the digest differs")
	restore()
	check("all is well again", "power", 3, rebuild.Nearest, rebuild.Same, "")

	// If the preceding snapshot is missing, the rebuild starts from an earlier one or from the first row.
	parent, err := snapshot.ReadManifest(s.Ctx, chain, before.Parent)
	if err != nil {
		t.Fatal(err)
	}
	_ = s.Bucket().Delete(s.Ctx, parent.Parts[0].Blobs[len(parent.Parts[0].Blobs)-1].Name)
	if r := s.Rebuild("power", 3, rebuild.Nearest); r.Outcome != rebuild.Same || r.Snapshots != 2 {
		t.Errorf("one snapshot further back: %+v", r)
	}
	check("a given one that is gone", "power", 3, before.Parent, rebuild.Impossible, "is not whole any more")
	_ = s.Bucket().Delete(s.Ctx, chain.Name(before.Parent))
	check("a manifest gone", "power", 3, rebuild.Nearest, rebuild.Impossible, "was collected, and with it the schedule")
	if err := s.Stream().Delete(s.Ctx, "power"); err != nil {
		t.Fatal(err)
	}
	check("no stream", "power", 1, rebuild.Nearest, rebuild.Impossible, "does not exist any more")
}

// For a job that keeps only one snapshot, old versions are rebuilt where the remaining data allows it. For the others,
// the result names the missing data.
func TestRebuildAfterCollection(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 1200)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Produce("power", 1, csv)
	s.Submit(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		sp.Train.Snapshot.Rows, sp.Train.Snapshot.Keep, sp.Gate.Mode, sp.Train.Batch = 100, 1, tidemill.GateOff, 4
	}))
	s.Finish("power")
	collector, err := snapshot.NewGarbageCollector(s.Bucket(), "power", "test")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := collector.Run(s.Ctx, 1, nil, time.Now()); err != nil {
		t.Fatal(err)
	}
	if r := s.Rebuild("power", 3, rebuild.Nearest); r.Outcome != rebuild.Impossible || !strings.Contains(r.Why, "collected") {
		t.Errorf("%+v", r)
	}
}

// A job is pinned to a numeric profile. A rebuild reproduces that profile's bits, even on a machine that supports
// faster profiles.
func TestRebuildOfAProfile(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 600)
	profiles := model.Profiles()
	s := e2e.Start(t, t.TempDir(), node.Config{Profiles: profiles[len(profiles)-1:]})
	s.Produce("power", 1, csv)
	s.Submit(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		sp.Train.Snapshot.Rows, sp.Gate.Mode, sp.Train.Batch = 300, tidemill.GateOff, 16
		sp.Architecture = tidemill.Architecture{Kind: tidemill.DeepFM, Dim: 8, Hidden: []int{16}, InitScale: 0.01, Loss: "logistic"}
	}))
	s.Finish("power")
	r := s.Rebuild("power", 1, rebuild.Nearest)
	if r.Outcome != rebuild.Same || r.Profile != profiles[len(profiles)-1] {
		t.Errorf("%+v", r)
	}
}
