package serving

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
)

// compute enters q, takes the time that its rows need, and then sends the client's name to done.
func compute(ctx context.Context, q *computeQueue, client string, rows int, each time.Duration, done chan<- string) error {
	turn, err := q.waitForSlot(ctx, client, "m", rows)
	if err != nil {
		return err
	}
	<-time.After(time.Duration(rows) * each)
	turn.leave(true)
	done <- client
	return nil
}

func TestQueueOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newComputeQueue(1, time.Now)
		done := make(chan string, 100)
		learn(t, q, done)
		go func() { _ = compute(t.Context(), q, "first", 100, time.Millisecond, done) }()
		synctest.Wait()
		for range 5 { // many requests from one client, then a large and a small request from other clients
			go func() { _ = compute(t.Context(), q, "flood", 10, time.Millisecond, done) }()
			synctest.Wait()
		}
		go func() { _ = compute(t.Context(), q, "large", 200, time.Millisecond, done) }()
		synctest.Wait()
		go func() { _ = compute(t.Context(), q, "other", 15, time.Millisecond, done) }()
		synctest.Wait()
		var order []string
		for range 8 {
			order = append(order, <-done)
		}
		if got, want := fmt.Sprint(order), "[first flood other flood flood flood flood large]"; got != want {
			t.Errorf("answered in the order %s, want %s", got, want)
		}
		if len(q.clients) != 0 || q.busy != 0 || q.inProgress > 1e-9 {
			t.Errorf("left behind: %v, %d busy, %v s", q.clients, q.busy, q.inProgress)
		}
	})
}

// learn runs one request so that q estimates a millisecond per row.
func learn(t *testing.T, q *computeQueue, done chan string) {
	t.Helper()
	if err := compute(t.Context(), q, "x", 10, time.Millisecond, done); err != nil {
		t.Fatal(err)
	}
	<-done
}

// Under heavy overload the throughput stays the same. Every accepted request meets its deadline, and the others are
// refused well before theirs.
func TestQueueOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newComputeQueue(2, time.Now)
		done := make(chan string, 1000)
		learn(t, q, done)
		const callers, patience = 120, time.Second
		end := time.Now().Add(10 * time.Second)
		answered, late := make(chan time.Duration, 10000), make(chan time.Duration, 1000000)
		for range callers {
			go func() {
				for time.Now().Before(end) {
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					start := time.Now()
					err := compute(ctx, q, "callers", 100, time.Millisecond, done)
					cancel()
					switch took := time.Since(start); {
					case err == nil:
						<-done
						answered <- took
					case errors.Is(err, tidemill.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded):
						late <- took
						<-time.After(20 * time.Millisecond)
					default:
						t.Error(err)
					}
				}
			}()
		}
		<-time.After(13 * time.Second)
		synctest.Wait()
		if n := len(answered); n < 180 { // two slots answer about 200 requests in 10 s, at 100 ms each
			t.Errorf("%d requests answered, want about 200", n)
		}
		for len(answered) > 0 {
			if took := <-answered; took > patience {
				t.Errorf("answered after %v", took)
			}
		}
		slow, all := 0, len(late)
		for len(late) > 0 {
			if <-late > 50*time.Millisecond {
				slow++
			}
		}
		if all == 0 || slow > all/10 {
			t.Errorf("%d of %d refusals took more than 50 ms", slow, all)
		}
	})
}

// A request that is cancelled while waiting leaves no state in the queue, even if it is started at the same moment.
func TestQueueCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newComputeQueue(1, time.Now)
		done := make(chan string, 100)
		learn(t, q, done)
		for range 3 {
			go func() { _ = compute(t.Context(), q, "a", 100, time.Millisecond, done) }()
			ctx, cancel := context.WithCancel(t.Context())
			synctest.Wait()
			gone := make(chan error)
			go func() { gone <- compute(ctx, q, "b", 1, time.Millisecond, done) }()
			synctest.Wait()
			cancel()
			if err := <-gone; !errors.Is(err, context.Canceled) {
				t.Errorf("%v, want that it was cancelled", err)
			}
			<-done
		}
		synctest.Wait()
		if len(q.clients) != 0 || q.busy != 0 || len(q.waiting) != 0 {
			t.Errorf("left behind: %v, %d busy, %d waiting", q.clients, q.busy, len(q.waiting))
		}
	})
}

// While requests are slow to be read, new ones are refused at once, until the delay is over.
func TestLagRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newComputeQueue(2, time.Now)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if q.wouldMissDeadline(ctx, "", false, false) {
			t.Error("crowded from the start")
		}
		for range 20 {
			q.recordRequestReadDuration(400 * time.Millisecond)
		}
		<-time.After(50 * time.Millisecond)
		if !q.wouldMissDeadline(ctx, "", false, false) {
			t.Error("requests take 400 ms to arrive, and one with 100 ms left is let in")
		}
		if q.wouldMissDeadline(ctx, "", true, false) || !q.wouldMissDeadline(ctx, "", true, true) {
			t.Error("over HTTP the lag is to count while bodies wait to be decoded, and only then")
		}
		<-time.After(time.Second)
		again, stop := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer stop()
		if q.wouldMissDeadline(again, "", false, false) {
			t.Error("nobody is let in to find out that it is better")
		}
	})
}

// A large request is computed in parts. Between two parts it yields to small requests, and stops if its client has
// disconnected.
func TestQueueParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newComputeQueue(1, time.Now)
		done := make(chan string, 10)
		learn(t, q, done)
		ctx, cancel := context.WithCancel(t.Context())
		large, err := q.waitForSlot(ctx, "large", "m", 1000)
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(100 * time.Millisecond)
		go func() { _ = compute(t.Context(), q, "small", 10, time.Millisecond, done) }()
		synctest.Wait()
		if len(done) > 0 {
			t.Fatal("two compute at a time")
		}
		if err := large.yieldBetweenParts(ctx, 100); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(done) != 1 {
			t.Error("the small request did not go first")
		}
		cancel()
		if err := large.yieldBetweenParts(ctx, 100); !errors.Is(err, context.Canceled) {
			t.Errorf("a request goes on without its client: %v", err)
		}
		large.leave(false)
		if len(q.clients) != 0 || q.busy != 0 || q.inProgress > 1e-9 {
			t.Errorf("left behind: %v, %d busy, %v s", q.clients, q.busy, q.inProgress)
		}
	})
}

// If requests become slower, waiting requests that will miss their deadline are refused early.
func TestQueueSheds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newComputeQueue(1, time.Now)
		done := make(chan string, 100)
		learn(t, q, done)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		refused := make(chan time.Duration, 100)
		began := time.Now()
		for range 6 {
			go func() {
				if err := compute(ctx, q, "a", 100, 3*time.Millisecond, done); errors.Is(err, tidemill.ErrUnavailable) {
					refused <- time.Since(began)
				}
			}()
			synctest.Wait()
		}
		<-time.After(2 * time.Second)
		if len(refused) < 2 || len(done)+len(refused) != 6 {
			t.Fatalf("%d answered and %d refused", len(done), len(refused))
		}
		if first := <-refused; first > 700*time.Millisecond {
			t.Errorf("the first refusal came after %v", first)
		}
	})
}

// One client that sends slowly does not cause other requests to be refused.
func TestSlowClientIsNoCrowd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newComputeQueue(2, time.Now)
		for range 50 {
			q.recordRequestReadDuration(2 * time.Second)
			q.recordRequestReadDuration(time.Millisecond)
			q.recordRequestReadDuration(time.Millisecond)
			<-time.After(10 * time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if q.wouldMissDeadline(ctx, "", false, false) {
			t.Error("a request is refused since another client is slow")
		}
	})
}

// Of a thousand simultaneous headers, only as many are admitted as can be answered. Requests that never send a body
// stop counting.
func TestHeadersCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newComputeQueue(1, time.Now)
		done := make(chan string, 100)
		for range 100 {
			learn(t, q, done)
		}
		count := func() (in int) {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			for i := range 1000 {
				if !q.wouldMissDeadline(ctx, i, false, false) {
					in++
				}
			}
			return in
		}
		if in := count(); in < 5 || in > 20 { // each request takes 10 ms
			t.Errorf("%d of 1000 let in", in)
		}
		<-time.After(time.Second)
		if in := count(); in < 5 {
			t.Errorf("%d let in after a second in which nothing came", in)
		}
	})
}
