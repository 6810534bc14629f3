package training

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

// A finishedFile is a file with a job on it. The job's text lacks the keys model, stream and train.
type finishedFile struct {
	name, job string
	rows      []byte
	versions  int // number of versions that the job makes with Submission.FewVersions
}

// submit starts the file's job under a name, with the given interval between snapshots.
func (f finishedFile) submit(s *e2e.System, model, interval string, few bool) {
	s.T.Helper()
	text := fmt.Appendf(nil, "model: %s\nstream: {topic: %s}\nshards: 8\ntrain: {snapshot: {every: %s}}\n%s\n", model, f.name, interval, f.job)
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: text, File: "job.yaml", UntilEnd: true, FewVersions: few}); err != nil {
		s.T.Fatal(err)
	}
}

// describeOutcome waits for a job, and returns the figures and the decision that learn prints for it.
func describeOutcome(s *e2e.System, model string) string {
	s.T.Helper()
	st := s.Finish(model)
	served, err := json.Marshal(st.Served)
	if err != nil {
		s.T.Fatal(err)
	}
	versions := s.Versions(model)
	last := versions[len(versions)-1]
	return fmt.Sprintf("digest %s, champion %d, served %s, version %d is %s: %s", st.Digest, st.Champion, served, last.Number, last.Decision, last.Reason)
}

func finishedTable() finishedFile {
	const job = "label: {column: fraud, positive: ['1'], negative: ['0'], delay: forever}\nfeatures: [{column: amount}, {column: card}]"
	return finishedFile{name: "table", job: job, rows: shopData(1, 30_000, 0), versions: 3}
}

// On a slow machine, timed snapshots fall between those for the gate. A short interval has the same effect.
func TestFewVersionsDoNotDependOnSpeed(t *testing.T) {
	files := []finishedFile{
		finishedTable(),
		{name: "forecast", job: "label: {column: sold, delay: 7d}", rows: sales(0, 400), versions: 13},
		{name: "recommend", job: "recommend: {column: item, by: [user]}", rows: plays(25_000), versions: 5},
		{name: "anomalies", job: "time: {column: ts}\nanomalies: {by: [user]}", rows: logins(0, 10_000, ownCountry), versions: 1},
	}
	s := e2e.Start(t, t.TempDir(), node.Config{})
	for _, f := range testrun.SlowSize(t, files[:1], files) {
		s.Produce(f.name, 1, f.rows)
		fast, slow, all := f.name+"_fast", f.name+"_slow", f.name+"_all"
		f.submit(s, fast, "1h", true)
		f.submit(s, slow, "10ms", true)
		f.submit(s, all, "1h", false)
		if a, b := describeOutcome(s, fast), describeOutcome(s, slow); a != b {
			t.Errorf("%s has two outcomes:\n%s\n%s", f.name, a, b)
		}
		few, usual := s.Status(slow), s.Finish(all)
		if few.Champion != int64(f.versions) || few.Snapshot <= few.Champion {
			t.Errorf("%s: version %d serves after %d snapshots, want version %d after more", f.name, few.Champion, few.Snapshot, f.versions)
		}
		if few.Digest != usual.Digest || servedRows(few.Served) < servedRows(usual.Served) {
			t.Errorf("%s: digest %s and %+v; with all versions %s and %+v", f.name, few.Digest, few.Served, usual.Digest, usual.Served)
		}
	}
}

func servedRows(s *tidemill.ServedLoss) int64 {
	if s == nil {
		return 0
	}
	return s.Rows
}

// A job with few versions goes on from a timed snapshot, and has the outcome of a job that was not interrupted.
func TestFewVersionsResume(t *testing.T) {
	dir, f := t.TempDir(), finishedTable()
	s := e2e.Start(t, dir, node.Config{})
	s.Produce(f.name, 1, f.rows)
	f.submit(s, "whole", "1h", true)
	want := describeOutcome(s, "whole")
	f.submit(s, "resumed", "10ms", true)
	s.Until("a snapshot", func() bool { return s.Status("resumed").SnapshotExamples > 0 })
	s.Stop()
	s = e2e.Start(t, dir, node.Config{})
	if got := describeOutcome(s, "resumed"); got != want {
		t.Errorf("after a restart:\n%s\nwant:\n%s", got, want)
	}
}
