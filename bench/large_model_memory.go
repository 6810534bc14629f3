package bench

import (
	"context"
	"sync"
	"time"

	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// sampleOwnMemory periodically measures how much unreclaimable memory each process uses. The peak that the operating system
// records is of no use here, because it includes the pages of mapped files. The function stop returns the peak of each
// process in bytes, by process id.
func sampleOwnMemory(ctx context.Context, pids []int) (stop func() map[int]int64) {
	ctx, cancel := context.WithCancel(ctx)
	peaks := map[int]int64{}
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for retry.Sleep(ctx, 50*time.Millisecond) {
			for _, pid := range pids {
				own, _ := ram.OwnBytes(pid)
				peaks[pid] = max(peaks[pid], own)
			}
		}
	})
	return func() map[int]int64 {
		cancel()
		sampler.Wait()
		return peaks
	}
}
