package nats

import (
	"context"
	"sync"
	"time"
)

// # Reading many partitions
//
// To deliver one message, the server reads the whole file that holds it, which has 4 or 8 MiB. A thousand readers that ask together would
// make it take gigabytes. A process therefore has at most 16 requests for stored messages under way.
//
// Limits. The merge needs rows of every partition, so a worker holds one message for each partition that it reads: up to 900 KiB. The
// server has no setting for the size of its files, or for how many of them it caches.

const (
	// maxLoads limits the number of concurrent requests for stored messages. For each request the server loads a whole
	// log file of up to 8 MiB into memory, so a thousand partitions reading at once would take gigabytes.
	maxLoads = 16
	// loadTimeout is how long a request counts toward maxLoads. An unanswered request must not block the other
	// partitions.
	loadTimeout = time.Second
)

// logReadSemaphore is a semaphore for requests that make the server read its log.
type logReadSemaphore chan struct{}

// acquire waits until a request may be sent. The caller calls done when the reply arrives; further calls to done have no
// effect.
func (l logReadSemaphore) acquire(ctx context.Context) (done func(), err error) {
	select {
	case l <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	leave := sync.OnceFunc(func() { <-l })
	late := time.AfterFunc(loadTimeout, leave)
	return func() {
		late.Stop()
		leave()
	}, nil
}
