package versions

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// TestJobByCalls controls and observes a job's whole life cycle through typed calls only.
func TestJobByCalls(t *testing.T) {
	s := e2e.Start(t, t.TempDir(), node.Config{})
	yaml, csv := e2e.PowerExampleJobAndRows(t, 3000)
	doc := e2e.Parse(t, yaml, nil)
	s.Produce(doc.Spec.Stream.Topic, 1, csv)
	conn, err := rpc.Dial(s.Info().RPC, rpc.ClientConfig{Protocols: node.SupportedProtocolVersions()})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := control.NewClient(conn, "tester")
	st, err := c.Submit(s.Ctx, &jobs.Submission{YAML: spec.Write(doc.Spec), File: "job.yaml"})
	if err != nil {
		t.Fatal(err)
	}
	job := st.Job
	follow := func(what string, enough func(jobs.Status) bool) (last jobs.Status) {
		t.Helper()
		err := c.Watch(s.Ctx, job, func(st jobs.Status) (bool, error) {
			last = st
			return enough(st), nil
		})
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		return last
	}
	follow("it learns", func(st jobs.Status) bool { return st.Examples > 0 })
	if st, err := c.Pause(s.Ctx, job); err == nil && (st.State != tidemill.JobPaused || !strings.Contains(st.Reason, "tester")) {
		t.Errorf("paused, it is %s: %s", st.State, st.Reason)
	} else if err != nil && !errors.Is(err, tidemill.ErrInvalid) { // the job may have trained all rows by now
		t.Fatal(err)
	}
	if _, err := c.Resume(s.Ctx, job, "5%"); err != nil && !errors.Is(err, tidemill.ErrInvalid) {
		t.Fatal(err)
	}
	end := follow("it ends", func(st jobs.Status) bool { return st.State == tidemill.JobFinished && !st.Judging })
	if end.Examples != 3000 || end.Digest != s.Status(job).Digest || end.Progress.Loss <= 0 {
		t.Errorf("the end is %+v", end)
	}
	kept, err := c.Savepoint(s.Ctx, job, "done", "for later")
	if err != nil || kept.Savepoint.Name != "done" || kept.Savepoint.Snapshot != end.Snapshot || kept.Job != job {
		t.Errorf("savepoint %+v, %v", kept, err)
	}
	if all, err := c.Savepoints(s.Ctx, job); err != nil || len(all) != 1 || all[0].By != "tester" || all[0].Digest != kept.Savepoint.Digest {
		t.Errorf("savepoints %+v, %v", all, err)
	}
	happened, err := c.Events(s.Ctx, job)
	if err != nil || len(happened) == 0 || happened[0].Kind != "submitted" || happened[0].At.IsZero() {
		t.Errorf("events %+v, %v", happened, err)
	}
	if gone, err := c.Delete(s.Ctx, control.DeletesJob, job, true); err != nil || gone.Deleted || gone.Snapshots == 0 || gone.Savepoints[0] != "done" {
		t.Errorf("would delete %+v, %v", gone, err)
	}
	if _, err := c.DeleteSavepoint(s.Ctx, job, "done"); err != nil {
		t.Error(err)
	}
	if members, err := c.Members(s.Ctx); err != nil || len(members) != 1 || len(members[0].Roles) == 0 {
		t.Errorf("members %+v, %v", members, err)
	}
}

// The job list comes mostly from the leader's memory, while a job's status reads the store. The two must agree, even
// for a damaged manifest.
func TestListingEqualsStatus(t *testing.T) {
	s := e2e.Start(t, t.TempDir(), node.Config{})
	yaml, csv := e2e.PowerExampleJobAndRows(t, 1000)
	doc := e2e.Parse(t, yaml, func(s *tidemill.Spec) { s.Train.UntilEnd = false })
	job := doc.Spec.Model
	s.Produce(doc.Spec.Stream.Topic, 1, csv)
	s.Submit(doc)
	agree := func(what string, when func(jobs.Status) bool) {
		t.Helper()
		s.Until(what, func() bool {
			list, err := s.Jobs().Statuses(s.Ctx)
			if err != nil || len(list) != 1 {
				t.Fatalf("%d jobs are listed: %v", len(list), err)
			}
			own := s.Status(job)
			own.ShardLoads, own.Choice = nil, nil
			return when(own) && reflect.DeepEqual(list[0], own)
		})
	}
	agree("both show all rows and a champion", func(st jobs.Status) bool {
		return st.State == tidemill.JobRunning && st.SnapshotExamples == 1000 && st.Champion > 0
	})
	chain, err := snapshot.ManifestChain(s.Bucket(), job)
	if err == nil {
		err = s.Bucket().WriteAll(s.Ctx, chain.Name(s.Status(job).Snapshot), []byte("{}"), nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	agree("both show the damage", func(st jobs.Status) bool { return st.Trouble != "" })
}
