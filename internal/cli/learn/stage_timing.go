package learn

import (
	"time"

	"github.com/tidemill/tidemill/internal/system/process"
)

// StageTiming holds the time that one stage of Run took.
type StageTiming struct {
	Name    string  `json:"name"`
	Seconds float64 `json:"seconds"`
	// CPUSeconds is the CPU time of this process. It includes the node's only if Run has started the node.
	CPUSeconds float64 `json:"cpu_seconds"`
}

// The names of the stages, in their order.
const (
	stageRead   = "read"   // parsing and checking the files
	stageStart  = "start"  // starting a node, or connecting to one
	stageStore  = "store"  // appending the rows to the topic
	stageChoose = "choose" // choosing the features, with trial trainings
	stageTrain  = "train"  // training, with its snapshots and versions
	stageGate   = "gate"   // waiting for the gate's decision on the last version
	stageScore  = "score"  // scoring the rows, for a job without a label
)

// stopwatch records consecutive stages.
type stopwatch struct {
	stages []StageTiming
	began  time.Time // start of the current stage
	cpu    float64   // CPU time at that start
}

func newStopwatch() *stopwatch { return &stopwatch{began: time.Now(), cpu: process.CPUSeconds()} }

// end ends the named stage and begins the next. It does nothing if that stage was the last to end.
func (w *stopwatch) end(name string) {
	if n := len(w.stages); n > 0 && w.stages[n-1].Name == name {
		return
	}
	now, cpu := time.Now(), process.CPUSeconds()
	w.stages = append(w.stages, StageTiming{Name: name, Seconds: now.Sub(w.began).Seconds(), CPUSeconds: cpu - w.cpu})
	w.began, w.cpu = now, cpu
}
