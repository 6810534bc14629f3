package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/model/engines/native"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/jobs"
)

var recordBits = flag.Bool("record", false, "let the released programs record their results for TestReleasedEditionsKeepTheirBits")

// A pinnedResult is the result with which a released program has finished one of the pinnedJobs.
type pinnedResult struct {
	Examples int64             `json:"examples"`
	Loss     float64           `json:"loss"`    // progressive loss without assembly; for anomalies, the share of alerts
	Digests  map[string]string `json:"digests"` // digest of the whole state, by numeric profile
}

// A job of a released edition trains the bits that it trained with the program of that release, at each instruction
// level of this machine. Under a numeric profile that was not recorded, only the loss is compared.
//
// A failure means that a change has altered what existing jobs learn. Make it a capability of the open edition instead
// (internal/rules/edition). Recording again does not help, because -record runs the released programs.
func TestReleasedEditionsKeepTheirBits(t *testing.T) {
	for rules, commit := range releases {
		if *recordBits {
			t.Run(commit, func(t *testing.T) { recordPinnedResults(t, rules, commit) })
			continue
		}
		for _, level := range kernel.SupportedLevels() {
			t.Run(commit+"/"+level.String(), func(t *testing.T) {
				t.Parallel()
				want := readPinnedResults(t, commit)
				got := trainPinnedJobs(t, "tidemill", level, rules, fmt.Sprintf("rules: %d\n", rules))
				if len(got) != len(want) {
					t.Errorf("%d jobs were trained, and %d are recorded; see testdata/releases/README.md", len(got), len(want))
				}
				if want[got[0].Job].Digests[native.Profile(level)] == "" {
					t.Logf("only the losses are compared, because no digests are recorded for %s", native.Profile(level))
				}
				for _, status := range got {
					if err := want[status.Job].compare(status, native.Profile(level)); err != nil {
						t.Errorf("job %s of edition %d: %v", status.Job, rules, err)
					}
				}
			})
		}
	}
}

func (want pinnedResult) compare(got jobs.Status, profile string) error {
	digest, recorded := want.Digests[profile]
	sameLoss := math.Abs(got.Progress.Loss-want.Loss) <= trainingTolerance*want.Loss
	switch {
	case got.Examples != want.Examples:
		return fmt.Errorf("it has trained %d rows, and the release trained %d", got.Examples, want.Examples)
	case !sameLoss:
		return fmt.Errorf("its loss is %v, and was %v in the release", got.Progress.Loss, want.Loss)
	case recorded && got.Digest != digest:
		return fmt.Errorf("its digest under %s is %s, and was %s in the release", profile, got.Digest, digest)
	}
	return nil
}

// trainPinnedJobs lets a program train the pinnedJobs that an edition has, and returns their final statuses. moreKeys is
// appended to each job file.
func trainPinnedJobs(t *testing.T, program string, level kernel.Level, rules int, moreKeys string) []jobs.Status {
	// Hiding a feature of the processor also selects the level of the optimizers, and works with every release.
	hidden := map[kernel.Level]string{kernel.Generic: "cpu.avx2=off", kernel.AVX2: "cpu.avx512f=off"}
	s := &site{t: t, dir: t.TempDir(), program: program}
	command := launch.Command{Program: program, DataDir: s.data()}
	if level != kernel.Best() {
		command.Wrapper = []string{"env", "GODEBUG=" + hidden[level]}
	}
	n := launchtest.StartChild(t, command)
	launchtest.WaitReady(t, n)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	known := slices.DeleteFunc(pinnedJobs(), func(j pinnedJob) bool { return !edition.ProgramCanRun(rules, j.since) })
	produced := map[*pinnedTopic]bool{}
	for _, j := range known {
		if !produced[j.topic] {
			produced[j.topic] = true
			s.run(append([]string{"produce", j.topic.name, s.write(j.topic.name+".csv", j.topic.csv())}, j.topic.flags...)...)
		}
		if err := n.Submit(ctx, []byte(j.file()+moreKeys)); err != nil {
			t.Fatalf("job %s: %v", j.name, err)
		}
	}
	var finished []jobs.Status
	for _, j := range known {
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

// readPinnedResults returns the results of a release by the job's name. There are none if the file is missing.
func readPinnedResults(t *testing.T, commit string) map[string]pinnedResult {
	results := map[string]pinnedResult{}
	text, err := os.ReadFile(releaseFile(commit, "bits.json"))
	if err == nil {
		err = json.Unmarshal(text, &results)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return results
}

// recordPinnedResults adds the jobs and numeric profiles that a release's file lacks. It changes no recorded result.
func recordPinnedResults(t *testing.T, rules int, commit string) {
	program := releaseProgram(t, commit)
	results := readPinnedResults(t, commit)
	for _, level := range kernel.SupportedLevels() {
		for _, status := range trainPinnedJobs(t, program, level, rules, "") { // the edition is the program's default
			if _, ok := results[status.Job]; !ok {
				results[status.Job] = pinnedResult{Examples: status.Examples, Loss: status.Progress.Loss, Digests: map[string]string{}}
			}
			if err := results[status.Job].compare(status, native.Profile(level)); err != nil {
				t.Errorf("job %s: %v; if the job has changed, delete its result first", status.Job, err)
				continue
			}
			results[status.Job].Digests[native.Profile(level)] = status.Digest
		}
	}
	text, err := json.MarshalIndent(results, "", "  ")
	if err == nil {
		err = os.WriteFile(releaseFile(commit, "bits.json"), append(text, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}
