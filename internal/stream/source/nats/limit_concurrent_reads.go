package nats

import (
	"context"
	"sync"
	"time"
)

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
