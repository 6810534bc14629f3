package route

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// pipesAfterCopy returns a pipe that copies the topic "copy" from Kafka, and pipes that read its output in every way, or do not.
// Each pipe has the name of its target.
func pipesAfterCopy() []wire.PipeStatus {
	kafka := tidemill.PipeStep{Kafka: &tidemill.KafkaSpec{}}
	pipes := []wire.PipeStatus{
		{Into: "copy", Topic: "copy", Step: kafka},
		{Into: "second", Topic: "filtered", Joins: []jobs.JoinStatus{{Topic: "copy"}}},
		{Into: "filtered", Topic: "copy"},
		{Into: "joined", Topic: "events", Joins: []jobs.JoinStatus{{Topic: "copy"}}},
		{Into: "labelled", Topic: "events", Labels: "copy"},
		{Into: "scored", Topic: "plan", ModelTopics: []string{"copy", "scored"}},
		{Into: "namesake", Topic: "copy", Labels: "copy", LabelsInKafka: true, Step: kafka},
		{Into: "history", Topic: "copy", State: tidemill.JobFinished},
	}
	for i := range pipes {
		pipes[i].Name = pipes[i].Into
		if pipes[i].State == "" {
			pipes[i].State = tidemill.JobRunning
		}
	}
	return pipes
}

func TestTopicsLackingRows(t *testing.T) {
	downstream := []string{"copy", "filtered", "joined", "labelled", "scored", "second"}
	for _, c := range []struct {
		state, outage, trouble string
		want                   []string
	}{
		{tidemill.JobRunning, "", "", nil},
		{tidemill.JobRunning, "", "the labels are silent", nil},
		{tidemill.JobRunning, "no broker", "no broker", downstream},
		{tidemill.JobPaused, "", "", downstream},
		{tidemill.JobFailed, "", "", downstream},
		{tidemill.JobFinished, "", "", nil},
		{tidemill.JobCancelled, "", "", nil},
	} {
		pipes := pipesAfterCopy()
		pipes[0].State, pipes[0].Outage, pipes[0].Trouble = c.state, c.outage, c.trouble
		reasons := TopicsLackingRows(pipes)
		if got := slices.Sorted(maps.Keys(reasons)); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
		for _, err := range reasons {
			if !strings.Contains(err.Error(), "pipe copy: "+c.outage) {
				t.Errorf("%+v: the reason is %q", c, err)
			}
		}
	}
}

func TestUpstreamPipesFollowTheirInputs(t *testing.T) {
	var got []string
	for _, p := range UpstreamPipes([]string{"second"}, pipesAfterCopy()) {
		got = append(got, p.Name)
	}
	if want := []string{"copy", "filtered", "second"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
