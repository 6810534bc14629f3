package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// shards is the number of shards of a test's job. It is below the default, because a small snapshot costs about as much
// per shard as a large one.
const shards = 8

// Parse reads a spec, gives the job few shards, makes it end at the end of its topic, and lets change edit it.
func Parse(t *testing.T, yaml []byte, change func(*tidemill.Spec)) *spec.Document {
	t.Helper()
	doc, err := spec.Parse(yaml, "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	doc.Spec.Train.UntilEnd = true
	doc.Spec.Shards = shards
	if change != nil {
		change(doc.Spec)
	}
	return doc
}

// MakeJobUnbounded is a change for Parse that makes a job wait for new rows at the end of its topic.
func MakeJobUnbounded(s *tidemill.Spec) { s.Train.UntilEnd = false }

// OnlyFirstAndLastVersions is a change for Parse that makes versions only of a job's first and last snapshots. The job also takes no
// extra snapshots for the gate. That saves most of the work of a small job whose test reads only its final state.
func OnlyFirstAndLastVersions(s *tidemill.Spec) { s.Gate.Every = time.Hour }

// Jobs returns the job service of the node's current session. It waits for one, because a node briefly has none after
// losing its lease.
func (s *System) Jobs() (j *control.Service) {
	s.T.Helper()
	s.Until("the node has a trainer", func() bool { j = s.Node.Jobs(); return j != nil })
	return j
}

// Submit submits a job. It fails the test if the job is refused.
func (s *System) Submit(doc *spec.Document) {
	s.T.Helper()
	if _, err := s.Jobs().SubmitSpec(s.Ctx, doc); err != nil {
		s.T.Fatal(err)
	}
}

// SubmitText submits the text of a job file, to end at the end of its topic. files has the checksums of uploaded model
// files, by name.
func (s *System) SubmitText(text string, files map[string]string) (jobs.SubmitStatus, error) {
	return s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(text), File: "job.yaml", Files: files, UntilEnd: true})
}

// SubmitWarmStart submits a job with a warm start. yes confirms the loss of state that cannot carry over.
func (s *System) SubmitWarmStart(doc *spec.Document, from string, yes bool) (jobs.SubmitStatus, error) {
	return s.Jobs().SubmitFrom(s.Ctx, doc, jobs.From{Name: from, Yes: yes})
}

// user is the name under which a test gives orders.
const user = "ann"

// check fails the test if a call has returned an error.
func (s *System) check(_ any, err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// Pause pauses a job.
func (s *System) Pause(job string) {
	s.T.Helper()
	s.check(s.Jobs().Pause(s.Ctx, job, user))
}

// Resume resumes a job.
func (s *System) Resume(job string) {
	s.T.Helper()
	s.check(s.Jobs().Resume(s.Ctx, job, ""))
}

// End tells a job to end after a last snapshot. Finish waits for that.
func (s *System) End(job string) {
	s.T.Helper()
	s.check(s.Jobs().End(s.Ctx, job, user, false))
}

// Cancel ends a job without a last snapshot.
func (s *System) Cancel(job string) {
	s.T.Helper()
	s.check(s.Jobs().End(s.Ctx, job, user, true))
}

// Savepoint takes a savepoint of a job.
func (s *System) Savepoint(job, label string) {
	s.T.Helper()
	s.check(s.Jobs().Savepoint(s.Ctx, job, label, user, ""))
}

// Status returns the status of a job.
func (s *System) Status(job string) jobs.Status {
	s.T.Helper()
	st, err := s.Jobs().Status(s.Ctx, job)
	if err != nil {
		s.T.Fatal(err)
	}
	return st
}

// AwaitState waits until a job is in the given state. It fails the test if the job ends in another state.
func (s *System) AwaitState(job, state string) jobs.Status {
	s.T.Helper()
	var st jobs.Status
	s.Until("job "+job+" is "+state, func() bool {
		st = s.Status(job)
		if st.State != state && (st.State == tidemill.JobFailed || st.State == tidemill.JobCancelled || st.State == tidemill.JobFinished || st.State == tidemill.JobPaused) {
			s.T.Fatalf("job %s is %s: %s", job, st.State, st.Reason)
		}
		return st.State == state
	})
	return st
}

// Finish waits until a job has ended and every candidate has its decision.
func (s *System) Finish(job string) jobs.Status {
	s.T.Helper()
	s.AwaitState(job, tidemill.JobFinished)
	s.Until("the last decision on "+job, func() bool { return !s.Jobs().Busy(job) })
	return s.Status(job)
}

// CheckExactlyOnce waits until an unbounded job has a snapshot with the given number of rows, and checks that each row counts
// once.
func (s *System) CheckExactlyOnce(job string, rows int) {
	s.T.Helper()
	s.Until(fmt.Sprintf("job %s has trained %d rows", job, rows), func() bool {
		st := s.Status(job)
		if st.State == tidemill.JobFailed || st.State == tidemill.JobPaused {
			s.T.Fatalf("job %s is %s: %s", job, st.State, st.Reason)
		}
		return st.SnapshotExamples >= int64(rows)
	})
	m, sum := s.Manifest(job), int64(0)
	for _, next := range m.Cut {
		sum += next
	}
	if st := s.Status(job); m.Examples != int64(rows) || sum != int64(rows) || st.BadRows != 0 {
		s.T.Errorf("job %s: %d examples up to %v, %d bad rows; there are %d rows", job, m.Examples, m.Cut, st.BadRows, rows)
	}
}

// Manifest returns the manifest of a job's newest snapshot.
func (s *System) Manifest(job string) *snapshot.Manifest {
	s.T.Helper()
	chain, err := snapshot.ManifestChain(s.Bucket(), job)
	if err != nil {
		s.T.Fatal(err)
	}
	_, m, err := snapshot.LatestRecordNumber(s.Ctx, chain)
	if err != nil || m == nil {
		s.T.Fatalf("no manifest: %v", err)
	}
	return m
}

// Validation returns the state of a job's progressive validation.
func (s *System) Validation(job string) *progress.State {
	state, err := s.Jobs().Validation(s.Ctx, job)
	s.check(state, err)
	return state
}
