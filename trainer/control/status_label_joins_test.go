package control

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

func TestLabelJoinsAreFoundThroughPipes(t *testing.T) {
	pipes := []wire.PipeStatus{
		{Name: "filter", Topic: "labelled", Into: "t", State: tidemill.JobRunning},
		{Name: "old", Topic: "events", Labels: "l", Into: "labelled", State: tidemill.JobCancelled},
		{Name: "join", Topic: "events", Labels: "l", Into: "labelled", State: tidemill.JobFinished, Waiting: 3},
		{Name: "copy", Topic: "other", Into: "events", State: tidemill.JobRunning, Step: tidemill.PipeStep{Kafka: &tidemill.KafkaSpec{}}},
		{Name: "namesake", Topic: "events", Labels: "l", Into: "other", State: tidemill.JobRunning},
		{Name: "loop", Topic: "t", Into: "t", State: tidemill.JobRunning},
	}
	if got := labelJoinsOf("t", pipes); len(got) != 1 || got[0].Pipe != "join" || got[0].Waiting != 3 {
		t.Errorf("the label joins are %+v", got)
	}
}

func TestProblemsOfALabelJoin(t *testing.T) {
	type counts = map[string]int64
	for _, c := range []struct {
		leftOut, odd   counts
		severity, says string
	}{
		{leftOut: counts{"young": 5000, "repeat": 5000, "outage": 5}, odd: counts{"lone": 9}},
		{leftOut: counts{"late": 20}, severity: jobs.SeverityNotice, says: "1 % of its rows: 20 rows that arrived too late"},
		{leftOut: counts{"outage": 600, "untimed": 400}, severity: jobs.SeverityWarning, says: "50 % of its rows: 600 rows whose labels"},
		{odd: counts{"untimed": 2}, severity: jobs.SeverityWarning, says: "have no time"},
	} {
		pipes := []wire.PipeStatus{{Name: "join", Topic: "events", Labels: "l", Into: "t", State: tidemill.JobRunning, Written: 1000, LeftOut: c.leftOut, Odd: c.odd}}
		job := jobs.Status{Job: "m", Topic: "t", State: tidemill.JobRunning, LabelJoins: labelJoinsOf("t", pipes)}
		for _, st := range []jobs.Status{job, statusOfPipe(&pipes[0])} {
			got := problemsOf(&st, &problemListInputs{sharedStatusInputs: sharedStatusInputs{pipes: pipes}})
			found := slices.ContainsFunc(got, func(p jobs.Problem) bool { return p.Severity == c.severity && strings.Contains(p.What, c.says) })
			if (c.says == "" && len(got) > 0) || (c.says != "" && !found) {
				t.Errorf("%s with %v and %v has the problems %+v", st.Job, c.leftOut, c.odd, got)
			}
		}
	}
}
