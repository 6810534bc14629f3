package control

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

func TestDeviceOfAJobOnTensorFlow(t *testing.T) {
	const cpu, gpu = "tensorflow/x/2.22.1", "tensorflow/x/2.22.1/T4/12080/cuda"
	withGPU := map[string][]string{"g": {gpu}}
	spec := tidemill.Spec{Engine: "tensorflow"}
	for _, c := range []struct {
		pinned  string
		workers map[string][]string
		want    string
	}{
		{cpu, nil, "on processors"},
		{cpu, withGPU, "on processors, so the GPUs of g are idle"},
		{gpu, withGPU, "on GPUs, " + gpu},
		{gpu, nil, "wait for a worker with a GPU"},
		{"", withGPU, "on GPUs for 1 of 2 partitions"},
	} {
		a := &tidemill.Assignment{Spec: spec, Profile: c.pinned, Partitions: []tidemill.Owner{{Member: "g"}, {Member: "c"}}}
		if got, _, _ := strings.Cut(describeRunningDevice(a, c.workers, true), ";"); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
	for recorded, want := range map[string]string{cpu: "on processors", gpu: "on GPUs, " + gpu} {
		a := &tidemill.Assignment{Spec: spec, State: tidemill.JobFinished}
		if got := new(Service).describeGradientDevice(t.Context(), a, &wire.SnapshotSummary{Profile: recorded}); got != want {
			t.Errorf("a finished job whose snapshot has the profile %s: %q", recorded, got)
		}
	}
}
