package engine

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// # The device setting
//
// device says where a job's gradients may be computed. Parameters, features, the gate and serving stay on CPUs, so a version does not
// depend on the device that trained it.
//
// Workers advertise the numeric profiles of their GPUs. At staleness 0 a job is pinned to one, and otherwise each worker uses its GPU if it
// has one.
//
// For auto, submit first compares the model's size with two limits, and stores the reason in the spec (cpu_reason) if the model is too
// small. The limits follow from the time for one batch's gradients, with 26 categorical and 13 numeric features. The CPU times are
// measured. The GPU times are projected from measured host work, 5 µs per driver call, copies at 12 GB/s, 0.1 ms to wake up, and products
// at 3 TFLOP/s.
//
// A core needs about 0.085 ns per dense weight and row. A GPU needs about 0.5 ms per batch, plus 3 ns per weight for copies. It therefore
// computes gradients about twice as fast from 16 million weights times rows, and from 128 rows. A smaller gain is not worth taking, because
// the native engine also uses idle cores.
//
// Rejected:
//   - engine: cuda. Versions would name an engine that replicas lack.
//   - Timing both devices. The job's bits would depend on the machine's load.

// Devices lists the values of the spec key device. The form cuda:N is also valid.
var Devices = []string{tidemill.DeviceAuto, tidemill.DeviceCPU, tidemill.DeviceCUDA}

// WhyUnsupportedOnGPU returns why the CUDA engine cannot compute the gradients of s, or "" if it can. Whatever that engine lacks is listed
// here and nowhere else. Such a job is refused with device: cuda, and trains on CPUs with device: auto.
func WhyUnsupportedOnGPU(s *tidemill.Spec) string {
	a, _ := CapabilitiesOf(s.Engine)
	switch {
	case len(a.Accelerated) == 0:
		return "engine " + s.Engine + " does not use the key device"
	case !slices.Contains(a.Accelerated, s.Architecture.Kind):
		return "architecture " + s.Architecture.Kind + " has no GPU kernels"
	case slices.ContainsFunc(s.Features, func(f tidemill.FeatureSpec) bool { return f.MultiHot != nil && f.MultiHot.Attend != "" }):
		return "attention (multi_hot.attend) has no GPU kernels"
	}
	return ""
}

// GPUs reports whether gradients of s may be computed on GPUs, and whether they must.
func GPUs(s *tidemill.Spec) (may, must bool) {
	if WhyUnsupportedOnGPU(s) != "" {
		return false, false
	}
	must = s.Device == tidemill.DeviceCUDA || strings.HasPrefix(s.Device, tidemill.DeviceCUDA+":")
	return must || s.Device == tidemill.DeviceAuto && s.CPUReason == "", must
}

// These thresholds define the smallest batch for which a GPU is estimated to be at least twice as fast as one core.
// The note above derives both numbers.
const (
	// gpuLeastProducts is the minimum of dense weights times batch rows. That much work outweighs the cost of a batch's
	// kernel launches and synchronization.
	gpuLeastProducts = 16_000_000
	// gpuLeastRows is the minimum batch size that outweighs the per-batch cost of copying the weights to the GPU and
	// the gradients back.
	gpuLeastRows = 128
)

// WhyTooSmallForGPU returns the reason why a model is expected to train faster on a CPU, or "" if there is none. It
// considers only sizes, so the result is the same on every machine.
func WhyTooSmallForGPU(p *Plan, t *tidemill.TrainSpec) string {
	if p.Deep == nil {
		return "architecture " + p.Kind + " has no hidden layers, so a GPU would be slower"
	}
	rows, weights := t.Batch, 0
	if t.Round > 0 && t.Lanes > 0 {
		rows = min(rows, (t.Round+t.Lanes-1)/t.Lanes)
	}
	for _, tensor := range p.Tensors {
		weights += tensor.Len()
	}
	if least := max(gpuLeastRows, (gpuLeastProducts+weights-1)/weights); rows < least {
		return fmt.Sprintf("with %d dense weights, a GPU pays off from batches of %d rows, and this job's have %d", weights, least, rows)
	}
	return ""
}
