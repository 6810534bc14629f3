package worker

import (
	"cmp"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/rules/numerics"
)

// slotsPerGPU is the number of batches in flight on each GPU. While one batch is computed, the next is copied to the GPU
// and the gradients of the previous one are copied back.
const slotsPerGPU = 4

// slotPools limits the number of batches that a worker computes at once. Each channel is a semaphore, of which a batch holds one slot
// while it is computed. A slot is only a permit, and owns no buffers.
type slotPools struct {
	cores    int
	cpuSlots chan struct{} // for batches that are computed on one CPU core, helped by other cores only if those are idle
	gpuSlots chan struct{}
	// multiCoreEngineSlots is the semaphore for an engine that runs its own threads on many cores, or that manages a GPU itself. It admits
	// one batch at a time. If Config.Slots is set, it is the same semaphore as cpuSlots instead.
	multiCoreEngineSlots chan struct{}
}

func newSlotPools(cfg *Config, cores int) slotPools {
	p := slotPools{
		cores:                cores,
		cpuSlots:             make(chan struct{}, cmp.Or(max(0, cfg.Slots), cores)),
		gpuSlots:             make(chan struct{}, slotsPerGPU*max(1, cfg.GPUs)),
		multiCoreEngineSlots: make(chan struct{}, 1),
	}
	if cfg.Slots > 0 {
		p.multiCoreEngineSlots = p.cpuSlots
	}
	return p
}

// forJob returns the semaphore that limits a job's concurrent batches. profile is the name of the job's numeric backend, which tells
// whether it runs on a GPU.
func (p *slotPools) forJob(s *tidemill.Spec, profile string) chan struct{} {
	if strings.HasPrefix(profile, tidemill.OnGPUs) {
		return p.gpuSlots
	}
	able, _ := engine.CapabilitiesOf(s.Engine)
	if able.OwnThreads && (s.Train.Staleness != 0 || numerics.OnEngineGPU(profile)) {
		return p.multiCoreEngineSlots
	}
	return p.cpuSlots
}

// threadsPerSlot returns the number of threads for one batch, for engines that run their own threads. This is normally the batch's share of
// the cores. Synchronous training (staleness 0) gets one thread, so that floating-point sums do not depend on the machine's number of
// cores.
func (p *slotPools) threadsPerSlot(s *tidemill.Spec) int {
	if s.Train.Staleness == 0 {
		return 1
	}
	return max(1, p.cores/cap(p.multiCoreEngineSlots))
}
