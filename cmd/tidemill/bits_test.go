package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/model/engines/native"
	"github.com/tidemill/tidemill/jobs"
)

const (
	bitsFile = "testdata/bits.json"

	// profileTolerance is the relative difference between a job's losses under two numeric profiles.
	profileTolerance = 1e-3
)

var recordBits = flag.Bool("record", false, "replace "+bitsFile+" with the results of this program")

// A pinnedResult is the result with which one of the pinnedJobs finishes.
type pinnedResult struct {
	Examples int64             `json:"examples"`
	Loss     float64           `json:"loss"`    // progressive loss without assembly; for anomalies, the share of alerts
	Digests  map[string]string `json:"digests"` // digest of the whole state, by numeric profile
}

// The pinned jobs train the recorded bits, at each instruction level of this machine. Under a numeric profile that was
// not recorded, only the loss is compared.
//
// A failure means that a change has altered what jobs learn. If that is intended, record again and give the reason in the
// commit. Also record after a change to the version of Go, which is part of a profile. A machine with AVX-512 has all levels.
//
//	go test ./cmd/tidemill -run TestTrainedBits -record
func TestTrainedBits(t *testing.T) {
	if *recordBits {
		recordPinnedResults(t)
		return
	}
	text, err := os.ReadFile(bitsFile)
	if err != nil {
		t.Fatal(err)
	}
	var want map[string]pinnedResult
	if err := json.Unmarshal(text, &want); err != nil {
		t.Fatal(err)
	}
	for _, level := range kernel.SupportedLevels() {
		t.Run(level.String(), func(t *testing.T) {
			t.Parallel()
			got, profile := trainPinnedJobs(t, level), native.Profile(level)
			if len(got) != len(want) {
				t.Errorf("%d jobs were trained, and %s has %d", len(got), bitsFile, len(want))
			}
			if want[got[0].Job].Digests[profile] == "" {
				t.Logf("only the losses are compared, because no digests are recorded for %s", profile)
			}
			for _, status := range got {
				if err := want[status.Job].compare(status, profile); err != nil {
					t.Errorf("job %s: %v", status.Job, err)
				}
			}
		})
	}
}

func (want pinnedResult) compare(got jobs.Status, profile string) error {
	digest, recorded := want.Digests[profile]
	sameLoss := math.Abs(got.Progress.Loss-want.Loss) <= profileTolerance*want.Loss
	switch {
	case got.Examples != want.Examples:
		return fmt.Errorf("it has trained %d rows, and %d are recorded", got.Examples, want.Examples)
	case !sameLoss:
		return fmt.Errorf("its loss is %v, and %v is recorded", got.Progress.Loss, want.Loss)
	case recorded && got.Digest != digest:
		return fmt.Errorf("its digest under %s is %s, and %s is recorded", profile, got.Digest, digest)
	}
	return nil
}

// trainPinnedJobs trains the pinnedJobs on a node, and returns their final statuses.
func trainPinnedJobs(t *testing.T, level kernel.Level) []jobs.Status {
	// Hiding a feature of the processor also selects the level of the optimizers.
	hidden := map[kernel.Level]string{kernel.Generic: "cpu.avx2=off", kernel.AVX2: "cpu.avx512f=off"}
	s := &site{t: t, dir: t.TempDir(), program: "tidemill"}
	command := launch.Command{Program: s.program, DataDir: s.data()}
	if level != kernel.Best() {
		command.Wrapper = []string{"env", "GODEBUG=" + hidden[level]}
	}
	n := launchtest.StartChild(t, command)
	launchtest.WaitReady(t, n)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	pinned := pinnedJobs()
	produced := map[*pinnedTopic]bool{}
	for _, j := range pinned {
		if !produced[j.topic] {
			produced[j.topic] = true
			s.run(append([]string{"produce", j.topic.name, s.write(j.topic.name+".csv", j.topic.csv())}, j.topic.flags...)...)
		}
		if err := n.Submit(ctx, []byte(j.file())); err != nil {
			t.Fatalf("job %s: %v", j.name, err)
		}
	}
	var finished []jobs.Status
	for _, j := range pinned {
		status, err := n.Await(ctx, j.name, func(s jobs.Status) bool { return s.State == tidemill.JobFinished })
		if err != nil {
			t.Fatal(err)
		}
		if status.Digest == "" || status.Progress.Loss == 0 || status.BadRows > 0 {
			t.Fatalf("job %s must have a digest, a loss and no bad rows: %+v", j.name, status)
		}
		finished = append(finished, status)
	}
	return finished
}

// recordPinnedResults replaces bitsFile. The instruction levels must agree on each job's loss.
func recordPinnedResults(t *testing.T) {
	results := map[string]pinnedResult{}
	for _, level := range kernel.SupportedLevels() {
		for _, status := range trainPinnedJobs(t, level) {
			if _, ok := results[status.Job]; !ok {
				results[status.Job] = pinnedResult{Examples: status.Examples, Loss: status.Progress.Loss, Digests: map[string]string{}}
			}
			if err := results[status.Job].compare(status, native.Profile(level)); err != nil {
				t.Fatalf("job %s at the level %s: %v", status.Job, level, err)
			}
			results[status.Job].Digests[native.Profile(level)] = status.Digest
		}
	}
	text, err := json.MarshalIndent(results, "", "  ")
	if err == nil {
		err = os.WriteFile(bitsFile, append(text, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}
