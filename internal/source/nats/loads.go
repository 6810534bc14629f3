package nats

import (
	"context"
	"sync"
	"time"
)

const (
	// maxLoads is how many requests for stored messages are under way at a time. For each the server reads a whole file of
	// its log into memory, up to 8 MiB, so a thousand partitions that ask together would make it take gigabytes.
	maxLoads = 16
	// loadPatience is how long a request counts. One that gets no answer must not hold up the other partitions.
	loadPatience = time.Second
)

// loads limits the requests that make the server read its log.
type loads chan struct{}

// begin waits until a request may be sent. The caller calls done once it is answered; further calls do nothing.
func (l loads) begin(ctx context.Context) (done func(), err error) {
	select {
	case l <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	leave := sync.OnceFunc(func() { <-l })
	late := time.AfterFunc(loadPatience, leave)
	return func() {
		late.Stop()
		leave()
	}, nil
}
