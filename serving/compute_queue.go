package serving

import (
	"cmp"
	"container/heap"
	"context"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// # Admission control
//
// Reading a flood of requests costs more than refusing it, so requests are refused at their headers. A request is refused if the queue is
// full, if the caller is unauthorised, or if the work ahead of it would outlast its deadline.
//
//   - Service rates are measured under load, since the same CPUs also do I/O and training.
//   - The deadline must allow 1.5 times the expected wait, or 4 times once the queue has not been empty for 0.2 s.
//
// Rejected:
//   - A fixed queue length. Requests of 50 µs and of 50 ms need different lengths.
//   - Refusing by body size. gRPC headers do not include it.
//   - A limit on open calls. A client that sends nothing would lock others out.
//
// A replica computes one request per processor at a time. Envoy's header x-envoy-expected-rq-timeout-ms sets the deadline of an HTTP
// request. All requests in progress may take 512 MiB, and the first 64 KiB of each are always admitted.

// computeQueue limits the number of computing requests to the number of processors, and makes the others wait. A request's
// priority is its arrival time plus its estimated cost multiplied by the number of its client's current requests. Small
// requests therefore go before large ones, no client can crowd out the others, and no request starves. A request that
// cannot meet its deadline is refused at once, which leaves the processors to those that can.
type computeQueue struct {
	now   func() time.Time
	born  time.Time
	slots int

	mu         sync.Mutex
	busy       int
	waiting    requestHeap
	inProgress float64 // estimated remaining work of the computing requests, in seconds
	costs      map[string]*rowTimeEstimates
	meanCost   float64 // moving average of the cost of a request, in seconds
	lastEmpty  float64 // last time at which no request was waiting, in seconds since the queue was created
	lastShed   float64 // time of the last scan for requests that will miss their deadline, in seconds since the queue was created
	pace       throughputMeter
	reads      requestReadTracker
	clients    map[any]int // number of waiting or computing requests, by client
}

// queuedRequest is a request in the queue, either waiting or computing.
type queuedRequest struct {
	q          *computeQueue
	client     any
	model      string
	rows, left int     // total number of rows, and number of rows not yet computed
	at         int     // index in the heap of waiting requests; -1 once started or refused
	key        float64 // priority, lowest first; like the times below, it is in seconds since the queue was created
	cost       float64 // estimated time for the remaining rows, in seconds
	deadline   float64
	began      float64 // time at which the computation of the remaining rows began
	long       bool    // the request is unusually expensive, and is excluded from the mean cost
	waitOnly   bool    // the deadline limits only the wait until computation starts, not the whole request
	ready      chan error

	// The remaining fields serve shared calls to a graph.
	admittedUntil float64          // the deadline at admission, which stays if waitOnly is true
	decoded       *predict.Request // the request's rows; nil until they are decoded
	decoding      float64          // time that decoding them took
}

func newComputeQueue(slots int, now func() time.Time) *computeQueue {
	slots = max(1, slots)
	return &computeQueue{
		now: now, born: now(), slots: slots, costs: map[string]*rowTimeEstimates{}, clients: map[any]int{},
		pace: throughputMeter{most: float64(slots), is: float64(slots)},
	}
}

func (q *computeQueue) elapsedSeconds() float64 { return q.now().Sub(q.born).Seconds() }

// deadlineSeconds returns the deadline of ctx, in seconds since the queue was created. A context without a deadline may
// instead limit the wait in the queue. In that case waitOnly is true, and the deadline applies only to the start of the
// computation.
func (q *computeQueue) deadlineSeconds(ctx context.Context) (at float64, waitOnly bool) {
	if d, ok := ctx.Deadline(); ok {
		return d.Sub(q.born).Seconds(), false
	}
	if wait, ok := ctx.Value(maxWaitKey{}).(time.Duration); ok && wait > 0 {
		return q.elapsedSeconds() + wait.Seconds(), true
	}
	return math.Inf(1), false
}

// maxWaitKey is the context key for the longest time that a request without a deadline waits in the queue.
type maxWaitKey struct{}

// A request is admitted only if it would meet its deadline even after waiting waitMargin times as long as expected. A
// client that is refused at once can still try another replica. Once the queue has been non-empty for too long (the
// constant standing, in seconds), the factor rises to queuedWaitMargin, because a permanent queue adds latency without
// adding throughput.
const (
	waitMargin       = 1.5
	standing         = 0.2
	queuedWaitMargin = 4
	// readMargin is the safety factor that is applied to the observed time to read a request. If reading is slow, so
	// are the steps that the server cannot measure, before the headers and after the response.
	readMargin = 2
)

// canMeetDeadline estimates whether a request would be answered before its deadline. The caller holds mu.
func (q *computeQueue) canMeetDeadline(now, key, cost, deadline, before float64) bool {
	wait := before
	if q.busy >= q.slots || len(q.waiting) > 0 {
		work := q.inProgress / 2 // on average, half of the work in progress is done
		for _, t := range q.waiting {
			if t.key <= key {
				work += t.cost
			}
		}
		wait += work / q.pace.is
	}
	more := waitMargin
	if len(q.waiting) > 0 && now-q.lastEmpty > standing {
		more = queuedWaitMargin
	}
	return now+more*wait+cost <= deadline
}

// errLate is the error for a request that would not be answered before its deadline.
var errLate = fmt.Errorf("too many requests are waiting for this one to be answered before its deadline, try again: %w", tidemill.ErrUnavailable)

// waitForSlot waits until the given number of rows of a model may be computed. The caller must call leave when it has
// finished or gives up.
func (q *computeQueue) waitForSlot(ctx context.Context, client any, model string, rows int) (*queuedRequest, error) {
	q.mu.Lock()
	now := q.elapsedSeconds()
	t := &queuedRequest{q: q, client: client, model: model, rows: rows, left: rows, at: -1, cost: q.costs[model].estimate(rows)}
	if t.deadline, t.waitOnly = q.deadlineSeconds(ctx); t.waitOnly {
		t.deadline += t.cost
	}
	t.admittedUntil = t.deadline
	t.key = now + t.cost*float64(q.clients[client]+1)
	idle := q.busy < q.slots && len(q.waiting) == 0 // an idle server tries the request, whatever its estimated cost
	if !idle && !q.canMeetDeadline(now, t.key, t.cost, t.deadline, 0) {
		q.mu.Unlock()
		return nil, errLate
	}
	q.clients[client]++
	if idle {
		q.lastEmpty = now
		q.recordComputeStart(t, now)
		q.mu.Unlock()
		return t, nil
	}
	if err := t.wait(ctx); err != nil {
		return nil, err
	}
	return t, nil
}

// wait puts t in the queue and blocks until it may compute. The caller holds mu, and wait unlocks it. After an error, t
// is no longer in the queue.
func (t *queuedRequest) wait(ctx context.Context) error {
	q := t.q
	if len(q.waiting) == 0 {
		q.lastEmpty = q.elapsedSeconds()
	}
	t.ready = make(chan error, 1)
	heap.Push(&q.waiting, t)
	q.dispatch()
	q.mu.Unlock()
	var err error
	select {
	case err = <-t.ready:
		if err == nil {
			return nil
		}
		q.mu.Lock()
	case <-ctx.Done():
		err = ctx.Err()
		q.mu.Lock()
		if t.at >= 0 {
			heap.Remove(&q.waiting, t.at)
			break
		}
		q.mu.Unlock() // a shared call that has taken the request along still reads its rows
		started := <-t.ready == nil
		q.mu.Lock()
		if started { // the request got a slot just as it was cancelled, so give the slot back
			q.recordComputeEnd(t)
			q.dispatch()
		}
	}
	defer q.mu.Unlock()
	q.decrementClientRequests(t)
	return err
}

// yieldBetweenParts is called between two parts of a large request. It records the computed rows, and yields to waiting requests
// with a higher priority. It fails if the client has disconnected or the deadline cannot be met; the request has then
// left the queue.
func (t *queuedRequest) yieldBetweenParts(ctx context.Context, rows int) error {
	q := t.q
	q.mu.Lock()
	q.updateCostEstimates(t, rows)
	if err := ctx.Err(); err != nil {
		q.recordComputeEnd(t)
		q.decrementClientRequests(t)
		q.dispatch()
		q.mu.Unlock()
		return err
	}
	if len(q.waiting) == 0 || q.waiting[0].key >= t.key {
		q.mu.Unlock()
		return nil
	}
	q.recordComputeEnd(t)
	return t.wait(ctx)
}

// leave removes the request from the queue. Its argument is true if all the request's rows were computed. If queuedRequest.yieldBetweenParts
// has failed, the request has already left, and leave does nothing.
func (t *queuedRequest) leave(whole bool) {
	q := t.q
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if whole {
		q.updateCostEstimates(t, t.left)
	}
	q.recordComputeEnd(t)
	q.decrementClientRequests(t)
	q.dispatch()
}

// updateCostEstimates updates the cost estimates after some rows of t were computed. The caller holds mu.
func (q *computeQueue) updateCostEstimates(t *queuedRequest, rows int) {
	now := q.elapsedSeconds()
	part := t.cost * float64(rows) / float64(max(1, t.left))
	c := q.costs[t.model]
	if c == nil {
		c = new(rowTimeEstimates)
		q.costs[t.model] = c
	}
	c.observe(t.rows, (now-t.began)/float64(max(1, rows)))
	q.pace.addWork(now, part, len(q.waiting) > 0)
	q.inProgress = max(0, q.inProgress-part)
	t.left, t.cost, t.began = t.left-rows, t.cost-part, now
	if t.left == 0 && !t.long {
		q.meanCost += (c.estimate(t.rows) - q.meanCost) / 16
	}
}

// recordComputeStart and end account for the start and the end of a computation. The caller holds mu.
func (q *computeQueue) recordComputeStart(t *queuedRequest, now float64) {
	if t.waitOnly {
		t.deadline = math.Inf(1)
	}
	q.busy, q.inProgress, t.began = q.busy+1, q.inProgress+t.cost, now
}

func (q *computeQueue) recordComputeEnd(t *queuedRequest) {
	q.busy, q.inProgress = q.busy-1, max(0, q.inProgress-t.cost)
}

// decrementClientRequests removes a finished request from its client's count. The caller holds mu.
func (q *computeQueue) decrementClientRequests(t *queuedRequest) {
	t.q = nil
	if q.clients[t.client]--; q.clients[t.client] <= 0 {
		delete(q.clients, t.client)
	}
}

// dispatch starts waiting requests, in order of priority, while slots are free. The caller holds mu.
func (q *computeQueue) dispatch() {
	now := q.elapsedSeconds()
	q.shedLateRequests(now)
	for q.busy < q.slots && len(q.waiting) > 0 {
		t := heap.Pop(&q.waiting).(*queuedRequest)
		if q.busy > 0 && now+t.cost > t.deadline {
			t.ready <- errLate
			continue
		}
		q.recordComputeStart(t, now)
		t.ready <- nil
	}
	if len(q.waiting) == 0 {
		q.lastEmpty = now
	}
}

// shedEvery is the minimum time, in seconds, between two scans for requests that will miss their deadline.
const shedEvery = 0.01

// shedLateRequests refuses the waiting requests that will miss their deadline, so that their clients can still try another replica.
// The caller holds mu.
func (q *computeQueue) shedLateRequests(now float64) {
	if len(q.waiting) < 2 || now-q.lastShed < shedEvery {
		return
	}
	q.lastShed = now
	work := q.inProgress / 2
	for _, t := range q.waitingInOrder() {
		if now+work/q.pace.is+t.cost > t.deadline {
			heap.Remove(&q.waiting, t.at)
			t.ready <- errLate
			continue
		}
		work += t.cost
	}
}

// waitingInOrder returns the waiting requests by priority. The caller holds mu.
func (q *computeQueue) waitingInOrder() []*queuedRequest {
	return slices.SortedFunc(slices.Values(q.waiting), func(a, b *queuedRequest) int { return cmp.Compare(a.key, b.key) })
}

// wouldMissDeadline estimates whether a new request would miss its deadline. It uses only the client and the mean cost, not the
// request's contents, because under overload even reading the refused requests would take too long.
//
// The estimate includes the time to read other requests in two cases only: if bodies are waiting to be decoded, and for
// a gRPC request with a deadline. Slow clients can inflate that time, so it must not cause the refusal of requests that
// have only a queue timeout. Over HTTP, reading is slow only while bodies wait; at other times an outdated measurement
// would make an idle server refuse requests.
func (q *computeQueue) wouldMissDeadline(ctx context.Context, client any, http, decoding bool) bool {
	deadline, waitOnly := q.deadlineSeconds(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.elapsedSeconds()
	if waitOnly {
		deadline += q.meanCost
	}
	if !math.IsInf(deadline, 1) {
		before := 0.0
		if decoding || !waitOnly && !http {
			before = max(readMargin*q.reads.medianReadTime(now), q.reads.estimateUnreadCount(now)*q.meanCost/q.pace.is)
		}
		if !q.canMeetDeadline(now, now+q.meanCost*float64(q.clients[client]+1), q.meanCost, deadline, before) {
			return true
		}
	}
	q.reads.adjustUnreadCount(now, 1)
	return false
}

// hasWaiters reports whether any request is waiting.
func (q *computeQueue) hasWaiters() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) > 0
}

// recordRequestReadDuration records that a request has been read, given the time since it was admitted.
func (q *computeQueue) recordRequestReadDuration(took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reads.recordRead(q.elapsedSeconds(), took.Seconds())
}

// rowTimeEstimates holds moving averages of a model's cost per row, in seconds. It has one entry for each power-of-two range of
// the number of rows in a request. 0 means unknown.
type rowTimeEstimates [16]float64

func (c *rowTimeEstimates) observe(rows int, each float64) {
	e := &c[min(bits.Len(uint(rows)), len(c)-1)]
	if *e == 0 {
		*e = each
	}
	*e += (each - *e) / 8
}

// estimate returns the expected time for the given number of rows, based on the nearest request size with a known cost.
func (c *rowTimeEstimates) estimate(rows int) float64 {
	if c == nil {
		return 0
	}
	size := min(bits.Len(uint(rows)), len(c)-1)
	for d := range c {
		for _, i := range [...]int{size + d, size - d} {
			if i >= 0 && i < len(c) && c[i] > 0 {
				return c[i] * float64(rows)
			}
		}
	}
	return 0
}

// throughputMeter measures the throughput under load, in seconds of work per second. It is below the number of processors if they
// also have other work, such as reading requests.
type throughputMeter struct {
	is, most    float64
	done, since float64
}

// paceEvery is the length, in seconds, of one throughput measurement.
const paceEvery = 0.05

func (p *throughputMeter) addWork(now, work float64, crowd bool) {
	p.done += work
	switch {
	case !crowd:
		p.is, p.done, p.since = p.most, 0, now
	case now-p.since >= paceEvery:
		p.is += (min(max(p.done/(now-p.since), p.most/100), p.most) - p.is) / 2
		p.done, p.since = 0, now
	}
}

// requestReadTracker tracks the requests that were admitted on their headers but are not yet read. It estimates their number
// and the time that reading takes.
type requestReadTracker struct {
	n, noted float64 // number of unread requests, and the time of that count; the number decays because a client may send only headers

	window int // index of the current window of lagEvery seconds
	took   [32]float64
	seen   int     // number of requests read in this window; the array took holds their most recent read times
	median float64 // median read time in the previous window
}

const (
	readHalfLife = 0.2 // half-life, in seconds, of an unread request in the count
	lagEvery     = 0.05
)

func (c *requestReadTracker) estimateUnreadCount(now float64) float64 {
	return c.n * math.Exp2((c.noted-now)/readHalfLife)
}

func (c *requestReadTracker) adjustUnreadCount(now, n float64) {
	c.n, c.noted = max(0, c.estimateUnreadCount(now)+n), now
}

func (c *requestReadTracker) recordRead(now, took float64) {
	c.adjustUnreadCount(now, -math.Exp2(-took/readHalfLife))
	c.rotateWindow(now)
	c.took[c.seen%len(c.took)] = took
	c.seen++
}

// rotateWindow starts a new window if the current one has ended.
func (c *requestReadTracker) rotateWindow(now float64) {
	w := int(now / lagEvery)
	if w == c.window {
		return
	}
	c.median = 0
	if n := min(c.seen, len(c.took)); n > 0 && w == c.window+1 {
		slices.Sort(c.took[:n])
		c.median = c.took[n/2]
	}
	c.window, c.seen = w, 0
}

// medianReadTime returns the median read time of recent requests. The median reflects delays in the server, not individual slow
// clients. Without recent requests it is 0, so that a request is admitted and provides a new measurement.
func (c *requestReadTracker) medianReadTime(now float64) float64 {
	c.rotateWindow(now)
	return c.median
}

// requestHeap is a heap of waiting requests, ordered by priority.
type requestHeap []*queuedRequest

func (h requestHeap) Len() int           { return len(h) }
func (h requestHeap) Less(i, j int) bool { return h[i].key < h[j].key }
func (h requestHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

// Push and Pop implement heap.Interface.
func (h *requestHeap) Push(x any) {
	t := x.(*queuedRequest)
	t.at = len(*h)
	*h = append(*h, t)
}

func (h *requestHeap) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	t.at = -1
	return t
}
