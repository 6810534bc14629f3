package training

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// trainToSavepoint runs the job of doc to its end, and stores its last snapshot as a savepoint with the given label.
func trainToSavepoint(s *e2e.System, doc *spec.Document, label string) snapshot.Savepoint {
	s.T.Helper()
	s.Submit(doc)
	job := doc.Spec.Model
	s.Finish(job)
	s.Savepoint(job, label)
	kept, err := snapshot.ReadSavepoint(s.Ctx, s.Bucket(), job, label)
	if err != nil {
		s.T.Fatal(err)
	}
	return kept
}

// A job that starts from another job's savepoint with the same spec reaches the digest and metrics of an uninterrupted
// job. This also holds with other workers, servers and shard counts. The restored state includes averages, FTRL's state
// and learned transforms.
func TestFromSavepointSameDigest(t *testing.T) {
	testrun.SkipUnlessSlow(t, "each job is trained three times")
	yaml, csv := e2e.PowerExampleJobAndRows(t, e2e.PowerRows)
	learned := func(sp *tidemill.Spec) {
		sp.Optimizer.Sparse = tidemill.OptimizerChoice{Kind: tidemill.FTRL}
		sp.Optimizer.Dense = tidemill.OptimizerChoice{Kind: tidemill.Adam}
		sp.Features[3].Standardize, sp.Features[3].Raw = &tidemill.Standardize{}, false
		sp.Features[0].Bucketize = &tidemill.Bucketize{Quantiles: 10}
		sp.Train.Batch = 3
	}
	for name, change := range map[string]func(*tidemill.Spec){"as it is": func(*tidemill.Spec) {}, "learned": learned} {
		t.Run(name, func(t *testing.T) {
			job := func(end int64, model string, shards int) *spec.Document {
				return e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
					change(sp)
					e2e.OnlyFirstAndLastVersions(sp)
					sp.Model, sp.Shards = model, shards
					sp.Train.Snapshot.Rows = 300
					sp.Train.End = tidemill.Cut{end, end}
				})
			}
			s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
			s.Produce("power", 2, csv)
			s.Submit(job(e2e.PowerRows/2, "whole", 64))
			want := s.Finish("whole")
			kept := trainToSavepoint(s, job(600, "half", 64), "middle")
			if kept.Examples != 1200 {
				t.Fatalf("the savepoint holds %d examples", kept.Examples)
			}
			check := func(model string, st jobs.Status) {
				t.Helper()
				if st.Digest != want.Digest || st.Examples != want.Examples || st.Progress != want.Progress {
					t.Errorf("%s: digest %s of %d examples, loss %v; uninterrupted %s of %d, loss %v",
						model, st.Digest, st.Examples, st.Progress.Loss, want.Digest, want.Examples, want.Progress.Loss)
				}
			}
			// The cases cover another name, the same name in a new lineage, a start from a snapshot number, and another
			// number of shards.
			for _, c := range []struct {
				model, from string
				shards      int
			}{{"next", "half/middle", 64}, {"half", "middle", 64}, {"other-v", "half/middle", 7}} {
				st, err := s.SubmitWarmStart(job(e2e.PowerRows/2, c.model, c.shards), c.from, false)
				if err != nil {
					t.Fatal(err)
				}
				if st.From == nil || st.From.Savepoint != "middle" || st.From.Digest != kept.Digest.String() || st.Examples != 1200 {
					t.Errorf("%s: starts from %+v with %d examples", c.model, st.From, st.Examples)
				}
				check(c.model, s.Finish(c.model))
				if m := s.Manifest(c.model); m.Ancestor == nil || m.Ancestor.Snapshot != kept.Snapshot || m.Lineage == kept.Lineage {
					t.Errorf("%s: the last manifest's ancestor is %+v", c.model, m.Ancestor)
				}
			}
			left, err := snapshot.ListSavepoints(s.Ctx, s.Bucket(), "half")
			if err != nil || len(left) != 1 {
				t.Errorf("savepoints %+v, %v", left, err)
			}
		})
	}
}

// A warm start with a changed spec is refused, with the reason, if the state cannot carry over. State that would be
// lost is listed and needs confirmation. The new job then continues training.
func TestFromIntoAChangedSpec(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 1000)
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	s.Produce("power", 1, csv)
	base := func(sp *tidemill.Spec) {
		sp.Train.Snapshot.Rows = 200
		sp.Train.End = tidemill.Cut{600}
	}
	trainToSavepoint(s, e2e.Parse(t, yaml, base), "middle")
	changed := func(f func(*tidemill.Spec)) *spec.Document {
		return e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
			base(sp)
			sp.Model, sp.Train.End = "changed", nil
			f(sp)
		})
	}
	refused := func(what string, from string, yes bool, f func(*tidemill.Spec), want ...string) {
		t.Helper()
		_, err := s.SubmitWarmStart(changed(f), from, yes)
		if err == nil {
			t.Fatalf("%s: accepted", what)
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %q lacks %q", what, err, w)
			}
		}
	}
	refused("edges", "power/middle", true, func(sp *tidemill.Spec) { sp.Features[0].Bucketize.Geometric = []float64{0.01, 0.3, 20} },
		"feature price", "19 bucket edges", "20 bucket edges", "another name")
	refused("offsets", "power/middle", true, func(sp *tidemill.Spec) { sp.Stream.Offsets = []int64{5} }, "position")
	refused("no such savepoint", "power/midle", true, func(*tidemill.Spec) {}, `did you mean "middle"`)
	refused("no such snapshot", "power/99", true, func(*tidemill.Spec) {}, "snapshot 99 of job power")
	refused("without agreement", "power/middle", false, func(sp *tidemill.Spec) { sp.Features = sp.Features[1:] }, "feature price", "--yes")
	if _, err := s.Jobs().Status(s.Ctx, "changed"); !errors.Is(err, tidemill.ErrNotFound) {
		t.Fatalf("what was refused left a job behind: %v", err)
	}
	st, err := s.SubmitWarmStart(changed(func(sp *tidemill.Spec) {
		// Rename price to price2, drop a numeric feature, change the optimizer, turn off averaging, and allow
		// staleness.
		sp.Features[0].Name = "price2"
		sp.Features = append(sp.Features[:4:4], sp.Features[5:]...)
		sp.Optimizer = tidemill.OptimizerSpec{
			Sparse: tidemill.OptimizerChoice{Kind: tidemill.Adagrad, LR: 0.1}, Dense: tidemill.OptimizerChoice{Kind: tidemill.Adagrad, LR: 0.1},
		}
		sp.Train.Staleness, sp.Train.Batch = 2, 4
	}), "power@1", true)
	if err != nil {
		t.Fatal(err)
	}
	if len(st.Carried) == 0 || st.Carried[0].Action != jobs.Dropped {
		t.Errorf("what is dropped does not come first: %v", st.Carried)
	}
	end := s.Finish("changed")
	if end.Examples != 1000 || end.Progress.Examples != 1000 || end.Cut.Rows() != 1000 {
		t.Errorf("%d examples, %d judged, cut %v", end.Examples, end.Progress.Examples, end.Cut)
	}
	if end.Progress.Loss > end.Progress.PriorLoss {
		t.Errorf("loss %v, prior %v", end.Progress.Loss, end.Progress.PriorLoss)
	}
	// The job records retired features, because price with other bucket edges would otherwise reuse its old parameter
	// rows.
	s.Savepoint("changed", "later")
	_, err = s.SubmitWarmStart(changed(func(sp *tidemill.Spec) {
		sp.Model = "again"
		sp.Features[0].Bucketize.Geometric = []float64{0.01, 0.3, 20}
	}), "changed/later", true)
	if err == nil || !strings.Contains(err.Error(), "an earlier spec had a feature of this name") {
		t.Errorf("a retired name with another meaning: %v", err)
	}
	// A warm start can reuse the name of a finished job, but not the name of a running job.
	forever := changed(func(sp *tidemill.Spec) { sp.Model = "power"; sp.Train.UntilEnd = false })
	if _, err := s.SubmitWarmStart(forever, "middle", true); err != nil {
		t.Fatal(err)
	}
	s.Until("the job trains", func() bool { return s.Status("power").Examples == 1000 })
	if _, err := s.SubmitWarmStart(forever, "middle", true); !errors.Is(err, tidemill.ErrExists) {
		t.Errorf("a second one: %v", err)
	}
	// A warm start on another topic is allowed only if the spec states where to start reading.
	s.Produce("power2", 1, csv)
	_, err = s.SubmitWarmStart(e2e.Parse(t, []byte(strings.Replace(string(yaml), ", from: earliest", "", 1)), func(sp *tidemill.Spec) {
		sp.Model, sp.Stream.Topic = "elsewhere", "power2"
	}), "power/middle", false)
	if err == nil || !strings.Contains(err.Error(), "say with stream.from where to begin") {
		t.Errorf("another stream: %v", err)
	}
	st, err = s.SubmitWarmStart(changed(func(sp *tidemill.Spec) { sp.Model, sp.Stream.Topic = "elsewhere", "power2" }), "power/middle", false)
	if err != nil {
		t.Fatal(err)
	}
	if end := s.Finish("elsewhere"); end.Examples != 1600 || end.Progress.Examples != 1000 {
		t.Errorf("elsewhere: %d examples, %d judged", end.Examples, end.Progress.Examples)
	}
}

// A job whose tables are full, so that its shards count refused ids, can be continued with other tables.
func TestFromFullTables(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 400)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Produce("power", 1, csv)
	full := func(sp *tidemill.Spec) { sp.Shards, sp.Train.MaxRows, sp.Train.Batch = 1, 10, 4 }
	kept := trainToSavepoint(s, e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		full(sp)
		sp.Train.End = tidemill.Cut{200}
	}), "full")
	_, err := s.SubmitWarmStart(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		full(sp)
		sp.Model, sp.Architecture = "other", tidemill.Architecture{Kind: tidemill.WideDeep, Dim: 2, Hidden: []int{4}, InitScale: 0.01, Loss: "logistic"}
	}), "power/full", true)
	if err != nil {
		t.Fatal(err)
	}
	if st := s.Finish("other"); kept.Examples != 200 || st.Examples != 400 {
		t.Errorf("%d examples, from a snapshot of %d", st.Examples, kept.Examples)
	}
}
