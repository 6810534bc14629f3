package worker

import (
	"testing"

	"github.com/tidemill/tidemill"
)

func TestSlotsAndThreadsOn32Cores(t *testing.T) {
	for name, c := range map[string]struct {
		flag            int
		engine, profile string
		staleness       int
		slots, threads  int
	}{
		"native":                                {0, "", "native/x", 0, 32, 1},
		"native with --slots":                   {3, "", "native/x", 0, 3, 1},
		"native with staleness":                 {0, "", "native/x", 2, 32, 32},
		"a GPU":                                 {0, "", tidemill.OnGPUs + "x", 0, slotsPerGPU, 1},
		"TensorFlow":                            {0, "tensorflow", "tensorflow/x", 0, 32, 1},
		"TensorFlow on a GPU":                   {0, "tensorflow", "tensorflow/x/cuda", 0, 1, 1},
		"TensorFlow with staleness":             {0, "tensorflow", "tensorflow/x", 2, 1, 32},
		"TensorFlow with staleness and --slots": {4, "tensorflow", "tensorflow/x", 2, 4, 8},
	} {
		pools := newSlotPools(&Config{Slots: c.flag}, 32)
		s := &tidemill.Spec{Engine: c.engine, Train: tidemill.TrainSpec{Staleness: c.staleness}}
		if slots, threads := cap(pools.forJob(s, c.profile)), pools.threadsPerSlot(s); slots != c.slots || threads != c.threads {
			t.Errorf("%s: %d slots of %d threads, want %d of %d", name, slots, threads, c.slots, c.threads)
		}
	}
}
