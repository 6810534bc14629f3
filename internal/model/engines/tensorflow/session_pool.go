//go:build tensorflow

package tensorflow

import (
	"fmt"
	"sync"

	tf "github.com/tensorflow/tensorflow/tensorflow/go"
)

// A target says where a model computes.
type target struct {
	device  string // CPU or CUDA
	threads int    // number of threads for one run, at least 1
	profile string // numeric profile of the results
}

// A sessionPool lends the TensorFlow sessions of one graph. Each session owns threads and a compiled copy of the graph, so
// the pool has only as many as have run at the same time, however many Steppers there are. It is safe for concurrent use.
type sessionPool struct {
	target
	graph *tf.Graph

	mu   sync.Mutex
	idle []*tf.Session // guarded by mu; the binding closes them once the pool is garbage
}

// take returns a session that no other goroutine uses. The caller returns it with put.
func (p *sessionPool) take() (*tf.Session, error) {
	if s := p.takeIdle(); s != nil {
		return s, nil
	}
	s, err := tf.NewSession(p.graph, &tf.SessionOptions{Config: configure(p.threads, p.device)})
	if err != nil {
		return nil, fmt.Errorf("make a TensorFlow session: %w", err)
	}
	return s, nil
}

// takeIdle returns the session that was used last, or nil if all are in use.
func (p *sessionPool) takeIdle() *tf.Session {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	s := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return s
}

func (p *sessionPool) put(s *tf.Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, s)
}
