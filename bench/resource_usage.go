package bench

import (
	"runtime/metrics"

	"github.com/tidemill/tidemill/internal/system/process"
)

// processResourceUsage holds the resources that this process has used since it started.
type processResourceUsage struct {
	cpu, gc            float64 // total CPU seconds, and CPU seconds of garbage collection
	mallocs, allocated uint64  // number of objects allocated, and number of bytes allocated
}

func readProcessResourceUsage() processResourceUsage {
	s := []metrics.Sample{
		{Name: "/cpu/classes/gc/total:cpu-seconds"}, {Name: "/cpu/classes/gc/mark/idle:cpu-seconds"},
		{Name: "/gc/heap/allocs:objects"}, {Name: "/gc/heap/allocs:bytes"},
	}
	metrics.Read(s)
	return processResourceUsage{process.CPUSeconds(), s[0].Value.Float64() - s[1].Value.Float64(), s[2].Value.Uint64(), s[3].Value.Uint64()}
}
