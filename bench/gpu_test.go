package bench

import (
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/cudatest"
)

// A job over clicks trains end to end on a GPU. Two runs give identical bits, and the quality matches training on the
// CPU. With device: auto, a model this small stays on the CPU.
func TestTrainOnAGPU(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains four jobs, two of them on the stand-in for a GPU")
	cudatest.Use(t)
	cfg := TrainConfig{Dir: t.TempDir(), Rows: 1500, Seed: 3, Partitions: 2, Slots: 2}
	train := func(device string) *TrainResult {
		t.Helper()
		var err error
		if cfg.Job, err = ClicksJob(ClicksJobConfig{Device: device, Model: tidemill.DeepFM, Batch: 125, Hidden: []int{16, 8}}); err != nil {
			t.Fatal(err)
		}
		r, err := Train(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if r.Rows != cfg.Rows {
			t.Errorf("device %s: %d rows were trained, want %d", device, r.Rows, cfg.Rows)
		}
		return r
	}
	first, plain, auto := train(tidemill.DeviceCUDA), train(tidemill.DeviceCPU), train(tidemill.DeviceAuto)
	if auto.Digest != plain.Digest || !strings.HasPrefix(auto.Gradients, "on processors: with ") {
		t.Errorf("device auto ended with digest %s, and cpu with %s; gradients were computed %q", auto.Digest, plain.Digest, auto.Gradients)
	}
	cudatest.Use(t)
	t.Setenv("STANDIN_GPUS", "90,90") // the trained model must be bit-identical for any number of GPUs
	again := train(tidemill.DeviceCUDA)
	for _, r := range []*TrainResult{first, again} {
		if !strings.HasPrefix(r.Gradients, "on GPUs, cuda/") {
			t.Errorf("gradients were computed %q", r.Gradients)
		}
	}
	if first.Digest != again.Digest {
		t.Errorf("the same rows ended with digest %s, then with %s", first.Digest, again.Digest)
	}
	if plain.Digest == first.Digest || plain.Gradients != "on processors" {
		t.Errorf("device cpu ended with the GPU's digest, or not on processors: %q", plain.Gradients)
	}
	if d := math.Abs(first.AUC - plain.AUC); !(d <= 0.001) || math.Abs(first.Loss-plain.Loss) > 1e-4 {
		t.Errorf("AUC %v and loss %v, on the processor %v and %v", first.AUC, first.Loss, plain.AUC, plain.Loss)
	}
}

// A GPU failure in the middle of a job loses no rows, and the job continues on the CPU. It restarts from its last
// snapshot if its results must be bit-for-bit reproducible, and otherwise repeats only the failed batch.
func TestGPUFails(t *testing.T) {
	faults := map[int]string{0: "cuLaunchKernel:150:719", 1: "cuLaunchKernel:150:exit", -1: "cuMemcpyDtoHAsync_v2:30:700"}
	for _, staleness := range testrun.SlowSize(t, []int{0}, []int{0, 1, -1}) {
		cudatest.Use(t, faults[staleness])
		// The batches may grow large enough for device: auto to choose the GPU.
		job, err := ClicksJob(ClicksJobConfig{Device: tidemill.DeviceAuto, Model: tidemill.DeepFM, Batch: 4096, FromOneRow: true, Hidden: []int{16, 8}, Staleness: staleness})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r, err := Train(ctx, TrainConfig{Dir: t.TempDir(), Rows: 1500, Seed: 3, Partitions: 2, Slots: 2, Job: job})
		if err != nil {
			t.Fatalf("staleness %d: %v", staleness, err)
		}
		if r.Rows != 1500 || r.DeviceFailures == 0 || strings.HasPrefix(r.Gradients, "on GPUs") {
			t.Errorf("staleness %d: %d rows were trained, the GPU failed %d times, gradients %q", staleness, r.Rows, r.DeviceFailures, r.Gradients)
		}
	}
}

func TestGPU(t *testing.T) {
	cudatest.Use(t)
	r, err := GPU(t.Context(), GPUConfig{Device: tidemill.DeviceCUDA, Batch: 40, Steppers: 2, Least: 1, Runs: 1, Models: []string{"fm"}})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Results) != 1 || r.Results[0].Metrics["rows/s"] <= 0 || r.Results[0].Metrics["kernels-us"] <= 0 {
		t.Errorf("%+v", r.Results)
	}
}
