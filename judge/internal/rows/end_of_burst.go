package rows

import (
	"context"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
)

// The last rows of a burst show the present state of the stream, and no later rows may come to show it again. So the judge
// scores all of them, although it has only sampled the rows before.
const (
	// newestRows is the least number of rows at the end of a burst that are all scored.
	newestRows = 1000
	// newestWait is the time in which that many rows arrive while a burst lasts.
	newestWait = newestRows * time.Second / SampleAbove
)

// A burstEndFinder lies between the readers of the partitions and the judge. While the judge samples, it holds the newest
// batches back until it is known whether more follow. It is safe for concurrent use.
type burstEndFinder struct {
	mu       sync.Mutex
	sampling time.Time              // the time until which the judge may sample
	newest   map[int]tidemill.Range // by partition, the latest rows that ended a burst
}

// forward passes all batches from in to out, in their order, until ctx ends.
func (f *burstEndFinder) forward(ctx context.Context, in <-chan tidemill.Batch, out chan<- tidemill.Batch) {
	var held []tidemill.Batch
	var heldRows int64
	var paused <-chan time.Time // fires once the first held batch has waited for newestWait
	defer func() { Release(held) }()
	for {
		keep := int64(0)
		select {
		case <-ctx.Done():
			return
		case <-paused:
			f.markAsNewest(held)
		case b := <-in:
			held = append(held, b)
			heldRows += b.Rows.NumRows()
			if f.isSampling() {
				keep = newestRows
			}
		}
		for len(held) > 0 && heldRows-held[0].Rows.NumRows() >= keep {
			heldRows -= held[0].Rows.NumRows()
			select {
			case <-ctx.Done():
				return
			case out <- held[0]:
			}
			held = held[1:]
			paused = nil
		}
		if len(held) > 0 && paused == nil {
			paused = time.After(newestWait)
		}
	}
}

func (f *burstEndFinder) setSamplingUntil(end time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sampling = end
}

func (f *burstEndFinder) isSampling() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Now().Before(f.sampling)
}

func (f *burstEndFinder) markAsNewest(batches []tidemill.Batch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.newest == nil {
		f.newest = map[int]tidemill.Range{}
	}
	for _, b := range batches {
		marked := b.Range
		if before := f.newest[b.Partition]; before.Next == marked.First {
			marked.First = before.First
		}
		f.newest[b.Partition] = marked
	}
}

// endsBurst reports whether a batch that forward has passed on, or a part of one, belongs to the end of a burst.
func (f *burstEndFinder) endsBurst(b tidemill.Batch) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	marked := f.newest[b.Partition]
	return b.Range.First >= marked.First && b.Range.Next <= marked.Next
}
