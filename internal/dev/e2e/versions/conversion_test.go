package versions

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge"
)

// The window of this job holds the row's own label as long as the job has VisibleLabelSources.
const leakingJob = `{model: fraud, stream: {topic: payments}, label: {column: bad}, time: {column: ts}, architecture: {kind: logistic},
  train: {snapshot: {every: 300 rows}, max_bad_rows: 10}, weight: id, gate: {mode: off},
  columns: [{name: bad, expr: "fraud > 0"}, {name: n, sum: fraud, by: [card], within: 1m}], features: [{column: shop}, {column: n}]}`

// startUnconvertedJob returns a shop whose paused job has trained 600 rows and skipped one, as an earlier release would have left it.
func startUnconvertedJob(t *testing.T) *shop {
	s := newShop(t)
	s.Add("payments", s.payments(600)+"-1,c1,s1,kept,2026-09-21T00:00:00Z,0\n")
	s.submitLeakingJob(tidemill.Former{VisibleLabelSources: true, VisibleTies: true, EmptyIsText: true, WholeTensorBlocks: true, RetainByCount: true})
	s.Until("the rows are trained", func() bool { return s.Status("fraud").Examples == 600 })
	s.Savepoint("fraud", "mine")
	s.Pause("fraud")
	a := s.record()
	a.Unconverted = true
	s.replaceRecord(a)
	return s
}

func (s *shop) submitLeakingJob(former tidemill.Former) {
	s.Submit(e2e.Parse(s.T, []byte(leakingJob), func(spec *tidemill.Spec) { spec.Train.UntilEnd, spec.Former = false, former }))
}

func (s *shop) record() tidemill.Assignment { return must(jobrecord.Read(s.Ctx, s.Records(), "fraud")) }

// replaceRecord writes the job's record as another trainer would, and waits until the leader has taken the job over.
func (s *shop) replaceRecord(a tidemill.Assignment) {
	s.Until("the record is replaced", func() bool {
		e := must(s.Records().Get(s.Ctx, wire.JobPrefix+"fraud"))
		now := must(jobrecord.Decode(e.Value))
		a.Seq, a.Generation, a.Leader = now.Seq+1, now.Generation, tidemill.Member{ID: "other"}
		_, err := s.Records().Update(s.Ctx, e.Key, must(json.Marshal(&a)), e.Revision)
		return err == nil
	})
	s.Until("the job is taken over", func() bool { return s.record().Generation > a.Generation })
}

func (s *shop) savepoints() (names []string) {
	for _, p := range must(s.Jobs().Savepoints(s.Ctx, "fraud")) {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	return names
}

// trainOnAndCheckConversion trains 900 more rows, and checks what a conversion keeps and what it changes.
func (s *shop) trainOnAndCheckConversion(savepoints ...string) {
	t, lineage, versions := s.T, s.record().Lineage, s.Versions("fraud")
	s.Resume("fraud")
	s.Add("payments", s.payments(900))
	s.Until("the rows are trained", func() bool { return s.Status("fraud").Examples == 1500 })
	s.Savepoint("fraud", "after")
	s.Until("a new version serves", func() bool { return s.Status("fraud").Champion > versions[len(versions)-1].Number })
	s.End("fraud")
	st, a := s.Finish("fraud"), s.record()
	if a.Unconverted || a.Lineage == lineage || a.Spec.Former != (tidemill.Former{RetainByCount: true}) {
		t.Errorf("the record is not converted: %+v", a)
	}
	if st.SnapshotExamples != 1500 || st.BadRows != 1 || len(s.AwaitDeadLetters("fraud")) != 1 {
		t.Errorf("the counts are not kept: %+v", st)
	}
	if got := s.savepoints(); !slices.Equal(got[1:], savepoints) {
		t.Errorf("the savepoints are %v", got)
	}
	now := s.Versions("fraud")
	if len(now) <= len(versions) || now[len(versions)-1].Digest != versions[len(versions)-1].Digest {
		t.Errorf("the versions were %+v, and are %+v", versions, now)
	}
	events := must(s.Jobs().Events(s.Ctx, "fraud"))
	if !slices.ContainsFunc(events, func(e jobrecord.Event) bool { return e.Kind == "converted" && strings.Contains(e.What, "600 examples") }) {
		t.Errorf("the events are %+v", events)
	}
	s.Rebuild("fraud", now[len(now)-1].Number, 0)
}

// A job of an earlier release stays as it is until it has rows to train. It then loses its leak, and keeps everything else.
func TestJobIsConvertedBeforeItsNextRow(t *testing.T) {
	t.Parallel()
	s := startUnconvertedJob(t)
	before := s.Status("fraud")
	s.Resume("fraud")
	s.Pause("fraud")
	if st := s.Status("fraud"); !s.record().Unconverted || st.Digest != before.Digest || len(s.savepoints()) != 1 {
		t.Errorf("the job was converted without a row: %+v", st)
	}
	s.trainOnAndCheckConversion("before-upgrade", "mine")
	// The progressive loss is a mean over all rows, of which the first 600 had the leak.
	if after := s.Status("fraud").Progress; after.Loss < 2*before.Progress.Loss {
		t.Errorf("the loss was %v with the leak, and is %v without it", before.Progress.Loss, after.Loss)
	}
}

// A conversion that has stored its savepoint and its snapshot, but not the job's record, is repeated.
func TestInterruptedConversion(t *testing.T) {
	t.Parallel()
	s := startUnconvertedJob(t)
	was := s.record()
	if err := s.Jobs().Convert(s.Ctx, "fraud", was.Snapshot); err != nil {
		t.Fatal(err)
	}
	s.replaceRecord(was)
	s.trainOnAndCheckConversion("before-upgrade", "mine")
}

// A user's savepoint keeps its name and its snapshot.
func TestConversionWithItsSavepointsNameTaken(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.Add("payments", s.payments(100))
	s.accept(leakingJob, func(o *jobs.Submission) { o.UntilEnd = true })
	s.Finish("fraud")
	s.Savepoint("fraud", "before-upgrade")
	s.Add("payments", s.payments(500)+"-1,c1,s1,kept,2026-09-21T00:00:00Z,0\n")
	s.submitLeakingJob(tidemill.Former{RetainByCount: true})
	s.Until("the rows are trained", func() bool { return s.Status("fraud").Examples == 600 })
	s.Savepoint("fraud", "mine")
	s.Pause("fraud")
	a := s.record()
	a.Unconverted = true
	s.replaceRecord(a)
	s.trainOnAndCheckConversion("before-upgrade", fmt.Sprint("before-upgrade-", s.record().Snapshot), "mine")
}

// A job whose leak only another job file can close trains no further. Its state is kept for the corrected job.
func TestJobThatCannotBeConvertedFails(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.Add("payments", s.payments(100))
	s.Submit(e2e.Parse(t, []byte(leakingJob), func(spec *tidemill.Spec) {
		spec.Train.UntilEnd, spec.Former.VisibleLabelSources, spec.Columns[1].By = false, true, []string{"fraud"}
	}))
	s.Until("the rows are trained", func() bool { return s.Status("fraud").Examples == 100 })
	s.Savepoint("fraud", "mine")
	a := s.record()
	a.Unconverted = true
	s.replaceRecord(a)
	s.Add("payments", s.payments(100))
	s.Until("the job has failed", func() bool { return s.Status("fraud").State == tidemill.JobFailed })
	if st := s.Status("fraud"); st.Examples != 100 || !strings.Contains(st.Reason, "leak the label") {
		t.Errorf("%+v", st)
	}
	s.accept(leakingJob, func(o *jobs.Submission) { o.From, o.UntilEnd = jobs.From{Name: "before-upgrade", Yes: true}, true })
	if st := s.Finish("fraud"); st.Examples != 200 {
		t.Errorf("the corrected job: %+v", st)
	}
}

// The gate compares the versions of the converted job with the old champion, and ends the leak without a restart.
func TestGateJudgesAConvertedJob(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.Add("payments", s.payments(2000))
	s.Submit(e2e.Parse(t, []byte(strings.Replace(leakingJob, " weight: id, gate: {mode: off},", "", 1)), func(spec *tidemill.Spec) {
		spec.Train.UntilEnd, spec.Former.VisibleLabelSources = false, true
	}))
	s.Until("the leak serves", func() bool { st := s.Status("fraud"); return st.Examples == 2000 && st.Champion > 0 })
	s.Savepoint("fraud", "mine")
	a := s.record()
	a.Unconverted = true
	s.replaceRecord(a)
	s.Add("payments", s.payments(4000))
	s.Until("a version of the converted job serves", func() bool {
		champion := s.Status("fraud").Champion
		return slices.ContainsFunc(s.Versions("fraud"), func(v judge.VersionStatus) bool { return v.Number == champion && v.Lineage != a.Lineage })
	})
}
