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
)

// queue lets as many requests compute at a time as there are processors; the others wait for their turn. A request's turn is
// its arrival plus what it will cost, times the requests that its client has here: so small ones go before large ones,
// nobody's flood keeps others out, and none waits for ever. What cannot be answered before its deadline is refused at once,
// which leaves the processors to those that can.
type queue struct {
	now   func() time.Time
	born  time.Time
	slots int

	mu        sync.Mutex
	busy      int
	waiting   turns
	under     float64 // seconds of work that are under way
	costs     map[string]*costs
	usual     float64 // seconds that a request takes, a moving average
	lastEmpty float64 // when nobody waited last
	lastShed  float64 // when shed last scanned the queue
	pace      pace
	coming    coming
	clients   map[any]int // requests that each has here
}

// turn is a request that waits or is computed.
type turn struct {
	q          *queue
	client     any
	model      string
	rows, left int     // left: not computed yet
	at         int     // in waiting; -1: called or refused
	key        float64 // the lowest one goes first; seconds since born, as deadline and began
	cost       float64 // seconds that the rows that are left take
	deadline   float64
	began      float64 // to compute what is left
	long       bool    // it takes longer than other requests, and does not count for how long they take
	patient    bool    // the deadline is of waiting for the first turn, not of the answer
	ready      chan error
}

func newQueue(slots int, now func() time.Time) *queue {
	slots = max(1, slots)
	return &queue{
		now: now, born: now(), slots: slots, costs: map[string]*costs{}, clients: map[any]int{},
		pace: pace{most: float64(slots), is: float64(slots)},
	}
}

func (q *queue) seconds() float64 { return q.now().Sub(q.born).Seconds() }

// deadline returns that of ctx, in seconds since born. Without one a request may say how long it waits at most for its turn: then it is patient,
// and the deadline is that of the turn.
func (q *queue) deadline(ctx context.Context) (at float64, patient bool) {
	if d, ok := ctx.Deadline(); ok {
		return d.Sub(q.born).Seconds(), false
	}
	if wait, ok := ctx.Value(waitsFor{}).(time.Duration); ok && wait > 0 {
		return q.seconds() + wait.Seconds(), true
	}
	return math.Inf(1), false
}

// waitsFor is the key of how long a request without a deadline waits at most for its turn.
type waitsFor struct{}

// A request is let in where it could wait longer than expected and still be in time: half as long again or, when somebody has waited at
// every moment of the last standing seconds, four times as long. Who is refused at once can ask elsewhere, who waits in vain cannot; and a queue
// that does not end answers no more for being long.
const (
	waitMargin       = 1.5
	standing         = 0.2
	queuedWaitMargin = 4
	// Where reading takes long, so does all that the server cannot see: what comes before the headers and after the answer.
	readMargin = 2
)

// inTime reports whether a request would be answered before its deadline, as far as one can tell. The caller holds mu.
func (q *queue) inTime(now, key, cost, deadline, before float64) bool {
	wait := before
	if q.busy >= q.slots || len(q.waiting) > 0 {
		work := q.under / 2 // on average half of it is done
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

// errLate is a request that would not be answered in time.
var errLate = fmt.Errorf("too many requests are waiting for this one to be answered before its deadline, try again: %w", tidemill.ErrUnavailable)

// enter waits until rows of a model may be computed. The caller calls leave when they are, or when it gives up.
func (q *queue) enter(ctx context.Context, client any, model string, rows int) (*turn, error) {
	q.mu.Lock()
	now := q.seconds()
	t := &turn{q: q, client: client, model: model, rows: rows, left: rows, at: -1, cost: q.costs[model].of(rows)}
	if t.deadline, t.patient = q.deadline(ctx); t.patient {
		t.deadline += t.cost
	}
	t.key = now + t.cost*float64(q.clients[client]+1)
	idle := q.busy < q.slots && len(q.waiting) == 0 // then the request is tried, however long others took
	if !idle && !q.inTime(now, t.key, t.cost, t.deadline, 0) {
		q.mu.Unlock()
		return nil, errLate
	}
	q.clients[client]++
	if idle {
		q.lastEmpty = now
		q.begin(t, now)
		q.mu.Unlock()
		return t, nil
	}
	if err := t.wait(ctx); err != nil {
		return nil, err
	}
	return t, nil
}

// wait queues up. The caller holds mu, which is free afterwards; after an error t is over.
func (t *turn) wait(ctx context.Context) error {
	q := t.q
	if len(q.waiting) == 0 {
		q.lastEmpty = q.seconds()
	}
	t.ready = make(chan error, 1)
	heap.Push(&q.waiting, t)
	q.call()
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
		} else if <-t.ready == nil { // called at that moment
			q.end(t)
			q.call()
		}
	}
	defer q.mu.Unlock()
	q.gone(t)
	return err
}

// next says that rows of t are computed and others follow: whoever has come meanwhile and needs less goes first. It fails where the client
// has left or the time is up; t is over then.
func (t *turn) next(ctx context.Context, rows int) error {
	q := t.q
	q.mu.Lock()
	q.count(t, rows)
	if err := ctx.Err(); err != nil {
		q.end(t)
		q.gone(t)
		q.call()
		q.mu.Unlock()
		return err
	}
	if len(q.waiting) == 0 || q.waiting[0].key >= t.key {
		q.mu.Unlock()
		return nil
	}
	q.end(t)
	return t.wait(ctx)
}

// leave says that nothing of t is computed any more, and whether all was. After an error of next it does nothing.
func (t *turn) leave(whole bool) {
	q := t.q
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if whole {
		q.count(t, t.left)
	}
	q.end(t)
	q.gone(t)
	q.call()
}

// count learns from rows of t that were computed. The caller holds mu.
func (q *queue) count(t *turn, rows int) {
	now := q.seconds()
	part := t.cost * float64(rows) / float64(max(1, t.left))
	c := q.costs[t.model]
	if c == nil {
		c = new(costs)
		q.costs[t.model] = c
	}
	c.learn(t.rows, (now-t.began)/float64(max(1, rows)))
	q.pace.count(now, part, len(q.waiting) > 0)
	q.under = max(0, q.under-part)
	t.left, t.cost, t.began = t.left-rows, t.cost-part, now
	if t.left == 0 && !t.long {
		q.usual += (c.of(t.rows) - q.usual) / 16
	}
}

// begin and end count what is computed. The caller holds mu.
func (q *queue) begin(t *turn, now float64) {
	if t.patient {
		t.deadline = math.Inf(1)
	}
	q.busy, q.under, t.began = q.busy+1, q.under+t.cost, now
}

func (q *queue) end(t *turn) { q.busy, q.under = q.busy-1, max(0, q.under-t.cost) }

// gone forgets a request. The caller holds mu.
func (q *queue) gone(t *turn) {
	t.q = nil
	if q.clients[t.client]--; q.clients[t.client] <= 0 {
		delete(q.clients, t.client)
	}
}

// call lets in those whose turn it is. The caller holds mu.
func (q *queue) call() {
	now := q.seconds()
	q.shed(now)
	for q.busy < q.slots && len(q.waiting) > 0 {
		t := heap.Pop(&q.waiting).(*turn)
		if q.busy > 0 && now+t.cost > t.deadline {
			t.ready <- errLate
			continue
		}
		q.begin(t, now)
		t.ready <- nil
	}
	if len(q.waiting) == 0 {
		q.lastEmpty = now
	}
}

// shedEvery is the least time, in seconds, between two scans for requests that will miss their deadline.
const shedEvery = 0.01

// shed refuses waiting requests that will not be answered in time after all, since they can still ask elsewhere. The caller holds mu.
func (q *queue) shed(now float64) {
	if len(q.waiting) < 2 || now-q.lastShed < shedEvery {
		return
	}
	q.lastShed = now
	work := q.under / 2
	for _, t := range slices.SortedFunc(slices.Values(q.waiting), func(a, b *turn) int { return cmp.Compare(a.key, b.key) }) {
		if now+work/q.pace.is+t.cost > t.deadline {
			heap.Remove(&q.waiting, t.at)
			t.ready <- errLate
			continue
		}
		work += t.cost
	}
}

// crowded reports whether a request that comes now would be refused for want of time, as far as one can tell by who sends it and not by what it
// asks. It is cheap: so many are refused that even reading them would take too long.
// A patient one is not refused because others take long to be read, which slow clients can do, unless bodies wait to be decoded. Nor is one
// over HTTP: there reading is slow while bodies wait, and a lag that is remembered for longer would refuse requests to an idle server.
func (q *queue) crowded(ctx context.Context, client any, http, decoding bool) bool {
	deadline, patient := q.deadline(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.seconds()
	if patient {
		deadline += q.usual
	}
	if !math.IsInf(deadline, 1) {
		before := 0.0
		if decoding || !patient && !http {
			before = max(readMargin*q.coming.lag(now), q.coming.count(now)*q.usual/q.pace.is)
		}
		if !q.inTime(now, now+q.usual*float64(q.clients[client]+1), q.usual, deadline, before) {
			return true
		}
	}
	q.coming.add(now, 1)
	return false
}

// waits reports whether somebody waits for a turn.
func (q *queue) waits() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) > 0
}

// arrives says that a request that was let in so long ago has been read.
func (q *queue) arrives(took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.coming.arrived(q.seconds(), took.Seconds())
}

// costs are the seconds that a row of a model takes, moving averages, by how many rows come together: each as long as another one or half as many.
// 0: not known.
type costs [16]float64

func (c *costs) learn(rows int, each float64) {
	e := &c[min(bits.Len(uint(rows)), len(c)-1)]
	if *e == 0 {
		*e = each
	}
	*e += (each - *e) / 8
}

// of returns what so many rows take: as those of the size that is nearest among the known ones.
func (c *costs) of(rows int) float64 {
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

// pace is how many seconds of work are done in a second, as measured while requests wait: less than the processors where these have
// other things to do, such as reading requests.
type pace struct {
	is, most    float64
	done, since float64
}

// paceEvery is for how many seconds work is counted.
const paceEvery = 0.05

func (p *pace) count(now, work float64, crowd bool) {
	p.done += work
	switch {
	case !crowd:
		p.is, p.done, p.since = p.most, 0, now
	case now-p.since >= paceEvery:
		p.is += (min(max(p.done/(now-p.since), p.most/100), p.most) - p.is) / 2
		p.done, p.since = 0, now
	}
}

// coming knows of the requests that were let in at their headers and are not read yet: how many they are, and how long reading takes.
type coming struct {
	n, noted float64 // each counts the less the longer ago it was let in: a client may send headers and nothing else

	window int // of lagEvery
	took   [32]float64
	seen   int     // in this window; took has the last ones
	median float64 // of the window before
}

const (
	comingHalves = 0.2 // seconds after which a request that is still not read counts half
	lagEvery     = 0.05
)

func (c *coming) count(now float64) float64 { return c.n * math.Exp2((c.noted-now)/comingHalves) }

func (c *coming) add(now, n float64) { c.n, c.noted = max(0, c.count(now)+n), now }

func (c *coming) arrived(now, took float64) {
	c.add(now, -math.Exp2(-took/comingHalves))
	c.turn(now)
	c.took[c.seen%len(c.took)] = took
	c.seen++
}

// turn begins a window where it is time.
func (c *coming) turn(now float64) {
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

// lag returns how long half of the last requests took at least to be read: what slows most of them down is here, and not with a client. Without a
// request to tell it is 0, so that somebody is let in to find out.
func (c *coming) lag(now float64) float64 {
	c.turn(now)
	return c.median
}

// turns is a heap of those who wait.
type turns []*turn

func (h turns) Len() int           { return len(h) }
func (h turns) Less(i, j int) bool { return h[i].key < h[j].key }
func (h turns) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

// Push and Pop are for package heap.
func (h *turns) Push(x any) {
	t := x.(*turn)
	t.at = len(*h)
	*h = append(*h, t)
}

func (h *turns) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	t.at = -1
	return t
}
