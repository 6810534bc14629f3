package rows

import (
	"context"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
)

// When rows arrive quickly, the judge scores only a sample of them. It still scores all of the last rows of a burst, because
// they show the current state of the stream, and no more rows may follow.
const (
	// newestRows is the number of rows at the end of a burst that are scored without sampling. It is rounded up to whole batches.
	newestRows = 1000
	// newestWait is how long the newest rows are held back to see whether a burst has ended. It is the time that newestRows rows take to
	// arrive at SampleAbove rows a second, the rate above which only a sample is scored.
	newestWait = newestRows * time.Second / SampleAbove
)

// A burstEndFinder finds the last rows of a burst. It passes batches from the readers of the partitions to the judge, and
// never drops or reorders them while it runs. While the judge samples, it delays the newest batches until more arrive or
// newestWait has passed. It is safe for concurrent use.
type burstEndFinder struct {
	mu                          sync.Mutex
	samplingUntil               time.Time              // until this time, rows arrive so fast that only a sample may be scored
	lastBurstOffsetsByPartition map[int]tidemill.Range // the offsets of the last rows of the latest burst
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
	f.samplingUntil = end
}

func (f *burstEndFinder) isSampling() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Now().Before(f.samplingUntil)
}

func (f *burstEndFinder) markAsNewest(batches []tidemill.Batch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lastBurstOffsetsByPartition == nil {
		f.lastBurstOffsetsByPartition = map[int]tidemill.Range{}
	}
	for _, b := range batches {
		marked := b.Range
		if before := f.lastBurstOffsetsByPartition[b.Partition]; before.Next == marked.First {
			marked.First = before.First
		}
		f.lastBurstOffsetsByPartition[b.Partition] = marked
	}
}

// endsBurst reports whether a batch that forward has passed on, or a part of one, belongs to the end of a burst.
func (f *burstEndFinder) endsBurst(b tidemill.Batch) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	marked := f.lastBurstOffsetsByPartition[b.Partition]
	return b.Range.First >= marked.First && b.Range.Next <= marked.Next
}
