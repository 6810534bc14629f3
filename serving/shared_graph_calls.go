package serving

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// A call to a graph has a high fixed cost, so small requests share one. A request that has decoded its rows goes back into the
// compute queue, behind the small requests to its model that wait there already. The next request to call the graph takes the
// decoded ones along. Until then they are counted, refused and cancelled like any waiting request.
//
// # Shared calls to a graph
//
// A call to a graph has a high fixed cost, so waiting requests share one of up to 64 rows. A decoded request goes back into the queue,
// behind the small requests to its model that wait already, unless that endangers its deadline. It never waits for others to arrive.
// Built-in models share no calls, because their engine is a small part of a request.

const (
	maxSharedRows  = 64                // rows of a shared call
	maxSharingRows = maxSharedRows / 2 // rows of a request that shares a call
)

var (
	// errAnswered ends the wait of a request whose rows another request has predicted.
	errAnswered = errors.New("answered by a shared call")
	// errSharedCallLost remains the result of a request if the one that took it along panics.
	errSharedCallLost = fmt.Errorf("the call that this request shared with others has failed, try again: %w", tidemill.ErrUnavailable)
)

// predictInSharedCall predicts the rows of a request that holds a slot. Like yieldBetweenParts, it may leave the queue.
func (t *queuedRequest) predictInSharedCall(ctx context.Context, r *predict.Request) ([]float32, error) {
	q := t.q
	r.Err = errSharedCallLost
	q.mu.Lock()
	t.decoded = r
	if key, ok := q.keyBehindSharers(t); ok {
		t.key, t.decoding = key, q.elapsedSeconds()-t.began
		q.recordComputeEnd(t)
		if err := t.wait(ctx); errors.Is(err, errAnswered) {
			return r.Predictions, r.Err
		} else if err != nil {
			return nil, err
		}
		q.mu.Lock()
		t.began -= t.decoding
	}
	others := q.takeDecodedSharers(t)
	q.mu.Unlock()
	requests := []*predict.Request{r}
	for _, w := range others {
		requests = append(requests, w.decoded)
	}
	defer func() {
		for _, w := range others {
			w.ready <- errAnswered
		}
	}()
	predict.PredictTogether(requests)
	return r.Predictions, r.Err
}

// isDecodedFor reports whether t has decoded its rows for the same version as other.
func (t *queuedRequest) isDecodedFor(other *queuedRequest) bool {
	return t.decoded != nil && t.decoded.Scorer.Model() == other.decoded.Scorer.Model()
}

// mayShareWith reports whether t is expected to share a call with other, once it has decoded its rows.
func (t *queuedRequest) mayShareWith(other *queuedRequest) bool {
	return t.decoded == nil && t.model == other.model && t.rows <= maxSharingRows
}

// keyBehindSharers returns the priority with which the decoded request t waits for a shared call. It returns false if t has to
// call now: no further request would join, the call is full, or the wait would endanger t's deadline. The caller holds mu.
func (q *computeQueue) keyBehindSharers(t *queuedRequest) (key float64, ok bool) {
	rows, next := t.rows, math.Inf(1)
	for _, w := range q.waiting {
		switch {
		case w.isDecodedFor(t):
			rows, key = rows+w.rows, w.key
		case w.mayShareWith(t):
			next = min(next, w.key)
		}
	}
	if math.IsInf(next, 1) || rows >= maxSharedRows {
		return 0, false
	}
	if rows == t.rows {
		key = q.keyForNewSharedCall(t)
	}
	return key, next < key && q.canMeetDeadline(q.elapsedSeconds(), key, t.cost, t.admittedUntil, 0)
}

// keyForNewSharedCall returns the priority just behind the waiting requests that fill a call with t. It lets no large request
// pass t. The caller holds mu.
func (q *computeQueue) keyForNewSharedCall(t *queuedRequest) (key float64) {
	rows := t.rows
	for _, w := range q.waitingInOrder() {
		if w.rows > maxSharingRows || rows >= maxSharedRows {
			break
		}
		if w.mayShareWith(t) {
			rows, key = rows+w.rows, math.Nextafter(w.key, math.Inf(1))
		}
	}
	return key
}

// takeDecodedSharers removes the requests from the queue whose rows t predicts with its own, and adds their work to t. The call
// is expected to end before all their deadlines. The caller holds mu, and later sends errAnswered to each.
func (q *computeQueue) takeDecodedSharers(t *queuedRequest) (taken []*queuedRequest) {
	now, deadline := q.elapsedSeconds(), t.deadline
	for _, w := range q.waiting {
		if !w.isDecodedFor(t) || t.left+w.rows > maxSharedRows || now+t.cost+w.cost > min(deadline, w.deadline) {
			continue
		}
		taken = append(taken, w)
		deadline = min(deadline, w.deadline)
		t.left += w.rows
		t.cost += w.cost
		t.began -= w.decoding // the cost estimates include the time to decode
		q.inProgress += w.cost
	}
	for _, w := range taken {
		heap.Remove(&q.waiting, w.at)
	}
	return taken
}
