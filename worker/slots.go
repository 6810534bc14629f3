package worker

import (
	"cmp"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// gpuSlots is the number of batches in flight on each GPU. While one batch is computed, the next is copied to the GPU
// and the gradients of the previous one are copied back.
const gpuSlots = 4

// slotPools limits the number of batches that a worker computes at once. Each channel is a semaphore, of which a batch holds one slot
// while it is computed. A slot is only a permit, and owns no buffers.
type slotPools struct {
	cores int
	cpu   chan struct{} // for batches that need one core, and at most borrow idle ones
	gpu   chan struct{}
	// exclusive is the semaphore for an engine that runs its own threads on many cores, or that manages a GPU itself. It admits one batch
	// at a time. If Config.Slots is set, it is the same semaphore as cpu instead.
	exclusive chan struct{}
}

func newSlotPools(cfg *Config, cores int) slotPools {
	p := slotPools{
		cores:     cores,
		cpu:       make(chan struct{}, cmp.Or(max(0, cfg.Slots), cores)),
		gpu:       make(chan struct{}, gpuSlots*max(1, cfg.GPUs)),
		exclusive: make(chan struct{}, 1),
	}
	if cfg.Slots > 0 {
		p.exclusive = p.cpu
	}
	return p
}

// forJob returns the semaphore that limits a job's concurrent batches. profile names the arithmetic that the job uses, and so tells
// whether it runs on a GPU.
func (p *slotPools) forJob(s *tidemill.Spec, profile string) chan struct{} {
	if strings.HasPrefix(profile, tidemill.OnGPUs) {
		return p.gpu
	}
	able, _ := engine.CapabilitiesOf(s.Engine)
	ownGPU := strings.HasSuffix(profile, "/"+tidemill.DeviceCUDA)
	if able.OwnThreads && (s.Train.Staleness != 0 || ownGPU) {
		return p.exclusive
	}
	return p.cpu
}

// threadsPerSlot returns the number of threads for one batch, for engines that run their own threads. It is the batch's share of the
// cores. It is 1 in synchronous training (staleness 0), where sums must not depend on the machine.
func (p *slotPools) threadsPerSlot(s *tidemill.Spec) int {
	if s.Train.Staleness == 0 {
		return 1
	}
	return max(1, p.cores/cap(p.exclusive))
}
