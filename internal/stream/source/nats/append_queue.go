package nats

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/tidemill/tidemill"
)

// This file implements group commit. The events that wait for a partition's append lock are stored as one message, so they share
// its round trip and its sync, and every reader decodes them together. No call waits for others to arrive.

// Limits of a group.
const (
	maxGroupCalls = 256
	maxGroupBytes = 128 << 10
)

// queuedCall is a call that waits for the append lock, or whose group is being published.
type queuedCall struct {
	*appendCall
	ctx context.Context // the context of the caller, for whom another goroutine may publish
}

// appendInTurn queues c, and returns its result. The caller that gets the append lock publishes the oldest calls of the queue.
func (p *partition) appendInTurn(ctx context.Context, c *appendCall) appendResult {
	p.mu.Lock()
	p.queue = append(p.queue, queuedCall{c, ctx})
	p.mu.Unlock()
	for {
		select {
		case res := <-c.done:
			return res
		case <-p.turn:
			group := p.takeGroup()
			if len(group) == 0 || (len(group) == 1 && group[0].appendCall == c) {
				p.publishGroup(ctx, group)
				return <-c.done // with an empty queue, an earlier holder of the lock has already answered c
			}
			go p.publishForOthers(group)
		case <-ctx.Done():
			if p.leaveQueue(c) {
				return appendResult{err: wrapError(ctx.Err(), "append to %v", p)}
			}
			return appendResult{err: fmt.Errorf("append to %v: the rows may or may not be stored: %w: %w", p, tidemill.ErrUnavailable, ctx.Err())}
		}
	}
}

// leaveQueue removes c from the queue. It returns false if c has already been taken for publishing.
func (p *partition) leaveQueue(c *appendCall) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := len(p.queue)
	p.queue = slices.DeleteFunc(p.queue, func(q queuedCall) bool { return q.appendCall == c })
	return len(p.queue) < before
}

// takeGroup removes the oldest call from the queue, and the later ones that can share its message.
func (p *partition) takeGroup() (group []queuedCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	bytes := 0
	p.queue = slices.DeleteFunc(p.queue, func(q queuedCall) bool {
		if len(group) > 0 && (bytes+len(q.data) > maxGroupBytes || !canJoinGroup(group, q.appendCall)) {
			return false
		}
		group = append(group, q)
		bytes += len(q.data)
		return true
	})
	return group
}

// canJoinGroup reports whether c can share the message of a group. Two calls with the same key cannot, because the second one
// depends on the outcome of the first.
func canJoinGroup(group []queuedCall, c *appendCall) bool {
	first := group[0]
	if len(group) == maxGroupCalls || c.print != first.print || !first.compact || !first.isEvent() || !c.compact || !c.isEvent() {
		return false
	}
	return c.Key.Number < 0 || !slices.ContainsFunc(group, func(q queuedCall) bool { return q.Key.Prefix == c.Key.Prefix })
}

// publishForOthers is like publishGroup, but keeps trying until all callers of the group have given up.
func (p *partition) publishForOthers(group []queuedCall) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var gone atomic.Int64
	for _, q := range group {
		stop := context.AfterFunc(q.ctx, func() {
			if gone.Add(1) == int64(len(group)) {
				cancel()
			}
		})
		defer stop()
	}
	p.publishGroup(ctx, group)
}

// publishGroup stores a group and answers its calls. The caller holds the append lock, which publishGroup releases.
func (p *partition) publishGroup(ctx context.Context, group []queuedCall) {
	defer func() { p.turn <- struct{}{} }()
	m := &pendingMessage{p: p}
	for _, q := range group {
		m.calls = append(m.calls, q.appendCall)
	}
	m.publishAndAnswer(ctx)
}
