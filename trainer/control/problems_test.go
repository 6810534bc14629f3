package control

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// Each state in which a job or a model waits is listed once, with its cause.
func TestProblems(t *testing.T) {
	gated := tidemill.Champion{Version: 3, Kind: gate.KindGate, By: "gate"}
	pipe := func(name, topic, into, state string) wire.PipeStatus {
		return wire.PipeStatus{Name: name, Topic: topic, Into: into, State: state}
	}
	for _, c := range []struct {
		kind, says string
		change     func(*jobs.Status, *problemListInputs)
	}{
		{"", "", func(*jobs.Status, *problemListInputs) {}},
		{jobs.ProblemFailed, "no rows", func(s *jobs.Status, _ *problemListInputs) { s.State, s.Reason = tidemill.JobFailed, "no rows" }},
		{jobs.ProblemPaused, "a user", func(s *jobs.Status, _ *problemListInputs) { s.State = tidemill.JobPaused }},
		{jobs.ProblemDamaged, "checksum", func(s *jobs.Status, _ *problemListInputs) { s.Trouble = "wrong checksum" }},
		{jobs.ProblemWaits, "role ps", func(s *jobs.Status, f *problemListInputs) { s.Waits, f.server = "a node with role ps", "node p" }},
		{jobs.ProblemWaits, "node p", func(_ *jobs.Status, f *problemListInputs) { f.server = "node p" }},
		{jobs.ProblemBlocked, "cannot connect", func(s *jobs.Status, _ *problemListInputs) { s.Blocked = []jobs.Blocked{{From: "a", To: "b"}} }},
		{jobs.ProblemTopic, "no broker", func(_ *jobs.Status, f *problemListInputs) { f.topic = errors.New("no broker") }},
		{jobs.ProblemRetries, "disk", func(_ *jobs.Status, f *problemListInputs) { f.failures = []string{"the disk is full"} }},
		{jobs.ProblemPipe, "pipe first", func(_ *jobs.Status, f *problemListInputs) {
			f.pipes = []wire.PipeStatus{pipe("first", "a", "b", tidemill.JobPaused), pipe("second", "b", "t", tidemill.JobRunning), pipe("other", "t", "c", tidemill.JobFailed)}
		}},
		{"", "", func(_ *jobs.Status, f *problemListInputs) {
			f.pipes = []wire.PipeStatus{pipe("old", "a", "t", tidemill.JobCancelled), pipe("new", "a", "t", tidemill.JobRunning)}
		}},
		{jobs.ProblemTopic, "no broker", func(s *jobs.Status, f *problemListInputs) { // the copy of a topic in Kafka has that topic's name
			s.Pipe, s.Trouble = &jobs.PipeStatus{}, "no broker"
			f.pipes = []wire.PipeStatus{{
				Name: s.Job, Topic: "t", Into: "t", State: tidemill.JobRunning, Trouble: s.Trouble, Outage: s.Trouble,
				Step: tidemill.PipeStep{Kafka: &tidemill.KafkaSpec{}},
			}}
		}},
		{jobs.ProblemPipe, "pipe copy", func(_ *jobs.Status, f *problemListInputs) {
			f.pipes = []wire.PipeStatus{pipe("copy", "a", "table", tidemill.JobRunning), pipe("join", "b", "t", tidemill.JobRunning)}
			f.pipes[0].Trouble, f.pipes[1].Joins = "no broker", []jobs.JoinStatus{{Topic: "table"}}
		}},
		{"", "", func(_ *jobs.Status, f *problemListInputs) {
			f.inKafka, f.pipes = true, []wire.PipeStatus{pipe("namesake", "a", "t", tidemill.JobPaused)}
		}},
		{jobs.ProblemUnserved, "model d was deleted", func(s *jobs.Status, f *problemListInputs) {
			s.Pipe, s.Trouble, f.deleted = &jobs.PipeStatus{}, "it cannot score", map[string]bool{"d": true}
			f.pipes = []wire.PipeStatus{{Name: s.Job, State: tidemill.JobRunning, Models: []string{"c", "d"}}}
		}},
		{jobs.ProblemBehind, "9 rows", func(s *jobs.Status, _ *problemListInputs) {
			s.Lag = []jobs.Lag{{Rows: 4, Seconds: 1}, {Rows: 5, Seconds: 70}}
		}},
		{jobs.ProblemLetters, "no room", func(s *jobs.Status, _ *problemListInputs) { s.Bad.Trouble = "no room" }},
		{jobs.ProblemJudge, "unreadable", func(_ *jobs.Status, f *problemListInputs) {
			f.judging.Trouble, f.unjudged = "unreadable", "version 4 has waited"
		}},
		{jobs.ProblemJudge, "has waited", func(_ *jobs.Status, f *problemListInputs) { f.unjudged = "version 4 has waited" }},
		{jobs.ProblemSkips, "skipped", func(_ *jobs.Status, f *problemListInputs) { f.judging.Behind = "skipped 9" }},
		{jobs.ProblemStuck, "all 0", func(_ *jobs.Status, f *problemListInputs) {
			f.judging.Stuck, f.judging.Watch, f.champion.Frozen = true, "all 0", true
		}},
		{jobs.ProblemHeld, "4 was rejected", func(_ *jobs.Status, f *problemListInputs) { f.champion.Frozen, f.champion.Why = true, "4 was rejected" }},
		{jobs.ProblemHeld, "history", func(_ *jobs.Status, f *problemListInputs) {
			f.champion.Kind, f.judging.Pending, f.judging.Watch, f.judging.Lacks = gate.KindRollback, 5, "history was appended", "no evidence"
		}},
		{"", "", func(_ *jobs.Status, f *problemListInputs) { f.champion.Kind, f.judging.Pending = gate.KindTakeover, 5 }}, // a rival serves
		{jobs.ProblemPinned, "ann", func(_ *jobs.Status, f *problemListInputs) {
			f.champion.Kind, f.champion.By, f.judging.Pending = gate.KindRollback, "ann", 5
		}},
		{jobs.ProblemBaseline, "did worse", func(s *jobs.Status, f *problemListInputs) {
			s.Champion, s.Constant, f.champion.Why = 0, []float32{1}, "it did worse"
		}},
		{jobs.ProblemWorse, "200 rows", func(s *jobs.Status, _ *problemListInputs) {
			s.Live = &jobs.Reign{Version: 3, Rows: 200, Loss: 2, Constant: 1}
		}},
		{jobs.ProblemOutput, "output bought is worse than a constant: on its last 900 labelled rows, its loss is 0.7", func(s *jobs.Status, _ *problemListInputs) {
			s.State, s.Served = tidemill.JobFinished, &tidemill.ServedLoss{Metrics: &tidemill.TaskMetrics{Values: []tidemill.TaskMetric{
				{Name: "watched.rmse", Rows: 900, Value: 1.01, Baseline: 1},
				{Name: "bought.log_loss", Rows: 900, Value: 0.7, Baseline: 0.2},
				{Name: "bought.excess_loss", Rows: 900, Value: 9},
			}}}
		}},
		{jobs.ProblemUnserved, "no evidence", func(s *jobs.Status, f *problemListInputs) {
			s.Champion, f.champion, f.judging.Lacks = 0, nil, "no evidence"
		}},
		{jobs.ProblemUnserved, "finished", func(s *jobs.Status, f *problemListInputs) {
			s.Champion, f.champion, s.State = 0, nil, tidemill.JobFinished
		}},
		{jobs.ProblemSpace, "full in about", func(_ *jobs.Status, f *problemListInputs) {
			f.members = []wire.SessionLeaseValue{{}, {Stream: wire.StreamWarning{What: "the stream will be full in about 3 days", Remedy: "add space"}}}
		}},
		{jobs.ProblemScorer, "std::bad_alloc", func(_ *jobs.Status, f *problemListInputs) {
			f.members = []wire.SessionLeaseValue{{Crashes: map[string]string{"m": "std::bad_alloc"}}, {Crashes: map[string]string{"n": "other"}}}
		}},
		{jobs.ProblemUnlogged, "has lost 7 rows", func(_ *jobs.Status, f *problemListInputs) {
			f.members = []wire.SessionLeaseValue{{Unlogged: map[string]string{"m": "has lost 7 rows", "n": "other"}}}
		}},
		{jobs.ProblemReplica, "memory", func(_ *jobs.Status, f *problemListInputs) {
			f.members = []wire.SessionLeaseValue{{Unloaded: map[string]string{"m": "no memory", "n": "other"}}}
		}},
		{jobs.ProblemReplica, "replica r keeps serving, but", func(_ *jobs.Status, f *problemListInputs) {
			f.members = []wire.SessionLeaseValue{{Unloaded: map[string]string{"m": errtext.UnreadStore + ": timed out"}}}
			f.members[0].ID = "r"
		}},
		{jobs.ProblemPlaceholders, "3 change records", func(st *jobs.Status, _ *problemListInputs) { st.Bad.Counts = map[string]int64{tidemill.Unavailable: 3} }},
		{jobs.ProblemReleases, "mixed", func(_ *jobs.Status, f *problemListInputs) { f.mixed = "mixed" }},
		{jobs.ProblemUnknown, "timeout", func(_ *jobs.Status, f *problemListInputs) { f.err = errors.New("timeout") }},
		{jobs.NoticeGap, "stopped", func(s *jobs.Status, _ *problemListInputs) {
			s.Notices = []jobs.Notice{{Kind: jobs.NoticeGap, What: "stopped"}}
		}},
	} {
		st, f := jobs.Status{Job: "m", Model: "m", Topic: "t", State: tidemill.JobRunning, Champion: 3}, problemListInputs{champion: new(gated)}
		c.change(&st, &f)
		got := problemsOf(&st, &f)
		if c.kind == "" && len(got) > 0 || c.kind != "" && (len(got) != 1 || got[0].Kind != c.kind || !strings.Contains(got[0].What, c.says)) {
			t.Errorf("got %+v, want %q that says %q", got, c.kind, c.says)
		}
	}
}

// Only damage is called damage, or gets the advice to roll back.
func TestOutageIsNotDamage(t *testing.T) {
	for why, damage := range map[string]bool{"read x: no answer for 30s": false, "blob x is corrupt: its checksum does not match": true} {
		f := problemListInputs{champion: &tidemill.Champion{Version: 3, Kind: gate.KindGate}, unreadable: !damage}
		f.members = []wire.SessionLeaseValue{{Unloaded: map[string]string{"m": why}}}
		got := problemsOf(&jobs.Status{Job: "m", Model: "m", State: tidemill.JobRunning, Champion: 3, Trouble: why}, &f)
		if len(got) != 2 || (got[0].Kind == jobs.ProblemDamaged) != damage || strings.Contains(got[1].Remedy, "rollback") != damage {
			t.Errorf("%s: %+v", why, got)
		}
	}
}

// A status alone is enough to name these problems.
func TestProblemsOfAStatusAlone(t *testing.T) {
	for name, c := range map[string]struct {
		job   jobs.Status
		want  string // part of the expected problem; "" if none is expected
		minor bool
	}{
		"well":      {jobs.Status{State: tidemill.JobRunning, Champion: 1}, "", false},
		"young":     {jobs.Status{State: tidemill.JobRunning}, "", false},
		"paused":    {jobs.Status{Job: "j", State: tidemill.JobPaused, Reason: "too many bad rows", Champion: 1}, "too many bad rows", false},
		"failed":    {jobs.Status{State: tidemill.JobFailed, Reason: "no rows", Champion: 1}, "no rows", false},
		"constant":  {jobs.Status{State: tidemill.JobRunning, Champion: 1, Constant: []float32{0.5}}, "the baseline serves", false},
		"behind it": {jobs.Status{State: tidemill.JobRunning, Champion: 3, Live: &jobs.Reign{Version: 3, Rows: 200, Loss: 2, Constant: 1}}, "the serving version 3 does worse", false},
		"too late":  {jobs.Status{State: tidemill.JobFinished}, "no more will be made", false},
		"judged":    {jobs.Status{State: tidemill.JobFinished, Judging: true}, "", false},
		"notice":    {jobs.Status{State: tidemill.JobRunning, Champion: 1, Notices: []jobs.Notice{{What: "column x stopped coming"}}}, "column x", true},
		"slow":      {jobs.Status{State: tidemill.JobRunning, Champion: 1, Lag: []jobs.Lag{{Rows: 7, Seconds: 90}}}, "7 rows wait", true},
	} {
		got := problemsOf(&c.job, &problemListInputs{})
		switch {
		case c.want == "" && len(got) > 0:
			t.Errorf("%s: %+v", name, got)
		case c.want != "" && (len(got) != 1 || !strings.Contains(got[0].What, c.want) || got[0].Remedy == "" || got[0].Title == "" || (got[0].Severity == jobs.SeverityNotice) != c.minor):
			t.Errorf("%s: %+v, want one that contains %q", name, got, c.want)
		}
	}
}
