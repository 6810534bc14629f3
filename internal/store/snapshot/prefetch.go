package snapshot

import (
	"context"
	"sync/atomic"

	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

// prefetcher fetches and verifies a reader's blobs ahead of use. Each blob is handed out once. A blob that has not been
// prefetched is fetched on demand, regardless of the memory budget.
type prefetcher struct {
	bucket   *blob.Bucket
	blobs    []Blob
	items    []prefetchItem
	maxBytes int64               // limit on the bytes that are prefetched but not yet taken
	budget   *semaphore.Weighted // bytes that may still be prefetched before the limit is reached
	buffers  blobBuffers
}

// prefetchItem is one blob, fetched by the first goroutine that claims it. Other goroutines wait on a channel rather
// than a mutex, so that testing/synctest sees them as blocked.
type prefetchItem struct {
	claimed  atomic.Bool
	ready    chan struct{} // closed once data or err is set
	data     fetchedBlob
	err      error
	reserved int64 // bytes of the budget that this blob occupies
}

func newPrefetcher(b *blob.Bucket, blobs []Blob, maxBytes int64) *prefetcher {
	s := &prefetcher{bucket: b, blobs: blobs, items: make([]prefetchItem, len(blobs)), maxBytes: maxBytes, budget: semaphore.NewWeighted(maxBytes)}
	for i := range s.items {
		s.items[i].ready = make(chan struct{})
	}
	return s
}

// fetch fetches blob i and returns true, unless another goroutine has claimed it. The given number of bytes counts
// against the prefetch budget until the blob is handed out.
func (s *prefetcher) fetch(ctx context.Context, i int, reserved int64) bool {
	it := &s.items[i]
	if !it.claimed.CompareAndSwap(false, true) {
		return false
	}
	it.reserved = reserved
	it.data, it.err = fetchSnapshotBlob(ctx, s.bucket, s.blobs[i], &s.buffers)
	close(it.ready)
	return true
}

// fetchAhead fetches the blobs in order, several at a time, as the budget allows. It returns when all are fetched or
// ctx is done.
func (s *prefetcher) fetchAhead(ctx context.Context) error {
	var g errgroup.Group
	g.SetLimit(readers)
	for i, info := range s.blobs {
		reserved := min(max(0, info.Bytes), s.maxBytes)
		if err := s.budget.Acquire(ctx, reserved); err != nil {
			break
		}
		g.Go(func() error {
			if !s.fetch(ctx, i, reserved) {
				s.budget.Release(reserved)
			}
			return nil
		})
	}
	return g.Wait()
}

// takeBlob returns the bytes of blob i, which the caller then owns.
func (s *prefetcher) takeBlob(ctx context.Context, i int) (fetchedBlob, error) {
	s.fetch(ctx, i, 0)
	it := &s.items[i]
	select {
	case <-it.ready:
	case <-ctx.Done():
		return fetchedBlob{}, ctx.Err()
	}
	s.budget.Release(it.reserved)
	data := it.data
	it.data, it.reserved = fetchedBlob{}, 0
	return data, it.err
}
