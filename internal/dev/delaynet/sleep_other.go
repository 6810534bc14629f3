//go:build !linux

package delaynet

import (
	"os"
	"sync"
	"time"
)

// sleeper waits on Go's timers, whose accuracy below a millisecond depends on the system.
type sleeper struct {
	closed chan struct{}
	once   sync.Once
}

func newSleeper() (*sleeper, error) { return &sleeper{closed: make(chan struct{})}, nil }

// sleep waits for d. It returns an error if the sleeper is closed.
func (s *sleeper) sleep(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-s.closed:
		return os.ErrClosed
	}
}

// close interrupts sleep. It may be called more than once, and concurrently.
func (s *sleeper) close() { s.once.Do(func() { close(s.closed) }) }
