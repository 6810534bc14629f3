package serving

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
)

// callTime is the duration of each call to a slowGraph, whatever its rows.
const callTime = 10 * time.Millisecond

// slowGraph is a queue with one slot before the versions of a graph. It runs in a synctest bubble.
type slowGraph struct {
	t      *testing.T
	q      *computeQueue
	seed   uint64
	during func(rows int) // is called within each call; may be nil

	mu    sync.Mutex
	calls []int // the rows of each call
}

func newSlowGraph(t *testing.T) *slowGraph {
	return &slowGraph{t: t, q: newComputeQueue(1, time.Now)}
}

func (g *slowGraph) load(version int64) *predict.Model {
	g.t.Helper()
	m, err := predict.LoadWithCrashIsolation(predicttest.VersionWithOutputs(g.t, "m", version), predicttest.StandIn{OnPredict: func(rows int) {
		g.mu.Lock()
		g.calls = append(g.calls, rows)
		g.mu.Unlock()
		if g.during != nil {
			g.during(rows)
		}
		<-time.After(callTime)
	}})
	if err != nil {
		g.t.Fatal(err)
	}
	return m
}

// occupy takes the slot, so that requests wait until the result is called.
func (g *slowGraph) occupy() (release func()) {
	g.t.Helper()
	turn, err := g.q.waitForSlot(g.t.Context(), "other", "other", 1)
	if err != nil {
		g.t.Fatal(err)
	}
	return func() { turn.leave(false) }
}

// ask sends a request with n new rows, and returns when it waits or computes. The channel gets its error.
func (g *slowGraph) ask(ctx context.Context, m *predict.Model, n int) <-chan error {
	g.seed++
	return g.askRows(ctx, m, predicttest.Rows(n, g.seed))
}

// askRows is like ask, and releases the rows. An answer must be that of the request's own rows and version, in all outputs.
func (g *slowGraph) askRows(ctx context.Context, m *predict.Model, rows arrow.RecordBatch) <-chan error {
	result, client := make(chan error, 1), new(int)
	go func() {
		err := errors.New("panic")
		defer func() {
			_ = recover()
			rows.Release()
			result <- err
		}()
		err = g.answer(ctx, client, m, rows)
	}()
	synctest.Wait()
	<-time.After(time.Microsecond) // requests that arrive together have no order
	return result
}

func (g *slowGraph) answer(ctx context.Context, client any, m *predict.Model, rows arrow.RecordBatch) error {
	turn, err := g.q.waitForSlot(ctx, client, "m", int(rows.NumRows()))
	if err != nil {
		return err
	}
	defer func() { turn.leave(err == nil) }()
	s := m.NewScorer()
	got, err := turn.predictInSharedCall(ctx, &predict.Request{Scorer: s, Rows: rows})
	if err != nil {
		return err
	}
	alone, err := predict.Load(predicttest.RandomVersionFiles(g.t, "m", m.Version().Number))
	if err != nil {
		return err
	}
	want, err := alone.NewScorer().Predict(nil, rows)
	if !slices.Equal(got, want) || !slices.Equal(s.GraphOutput(2), predicttest.GraphOutput(2, want)) {
		g.t.Errorf("the answer is %v and %v, but the rows alone give %v", got, s.GraphOutput(2), want)
	}
	return err
}

// expect checks the result of each request.
func (g *slowGraph) expect(want error, results ...<-chan error) {
	g.t.Helper()
	for i, result := range results {
		if err := <-result; !errors.Is(err, want) {
			g.t.Errorf("request %d: %v, want %v", i, err, want)
		}
	}
}

// expectCalls checks the rows of all calls, and that the queue is empty.
func (g *slowGraph) expectCalls(want ...int) {
	g.t.Helper()
	synctest.Wait()
	if !slices.Equal(g.calls, want) {
		g.t.Errorf("the calls had %v rows, want %v", g.calls, want)
	}
	if q := g.q; len(q.clients) != 0 || q.busy != 0 || len(q.waiting) != 0 || q.inProgress > 1e-9 {
		g.t.Errorf("left behind: %v, %d busy, %d waiting, %v s", q.clients, q.busy, len(q.waiting), q.inProgress)
	}
}

func TestWaitingRequestsShareACall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSlowGraph(t)
		m, began := g.load(1), time.Now()
		g.expect(nil, g.ask(t.Context(), m, 1))
		if took := time.Since(began); took != callTime {
			t.Errorf("a single request took %v", took)
		}
		release := g.occupy()
		var results []<-chan error
		for range 40 {
			results = append(results, g.ask(t.Context(), m, 2))
		}
		release()
		g.expect(nil, results...)
		g.expectCalls(1, maxSharedRows, 80-maxSharedRows)
	})
}

func TestABadRowFailsOnlyItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSlowGraph(t)
		m, release := g.load(1), g.occupy()
		good := predicttest.Rows(1, 1)
		defer good.Release()
		b := array.NewFloat64Builder(memory.DefaultAllocator)
		defer b.Release()
		b.Append(math.Inf(1))
		price := b.NewArray()
		defer price.Release()
		badRow, err := good.SetColumn(0, price)
		if err != nil {
			t.Fatal(err)
		}
		before, bad, after := g.ask(t.Context(), m, 2), g.askRows(t.Context(), m, badRow), g.ask(t.Context(), m, 3)
		release()
		g.expect(nil, before, after)
		g.expect(tidemill.ErrInvalid, bad)
		slices.Sort(g.calls)
		g.expectCalls(2, 3)
	})
}

// Requests of two versions, as during a switch, or with other columns, get calls of their own.
func TestSharedCallsKeepVersionsAndColumnsApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSlowGraph(t)
		old, next, release := g.load(1), g.load(2), g.occupy()
		all := predicttest.Rows(16, 1)
		defer all.Release()
		unlabelled := array.NewRecordBatch(arrow.NewSchema(all.Schema().Fields()[:4], nil), all.Columns()[:4], 16)
		ctx := t.Context()
		results := []<-chan error{g.ask(ctx, old, 1), g.ask(ctx, next, 2), g.ask(ctx, old, 4), g.askRows(ctx, next, unlabelled), g.ask(ctx, next, 8)}
		release()
		g.expect(nil, results...)
		slices.Sort(g.calls)
		g.expectCalls(5, 10, 16)
	})
}

func TestCancellingARequestThatSharesACall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSlowGraph(t)
		m, release := g.load(1), g.occupy()
		early, cancelEarly := context.WithCancel(t.Context())
		late, cancelLate := context.WithCancel(t.Context())
		decoded, taken := g.ask(early, m, 1), g.ask(late, m, 2)
		between := make(chan *queuedRequest)
		go func() {
			turn, _ := g.q.waitForSlot(t.Context(), "other", "other", 1)
			between <- turn
		}()
		<-time.After(time.Microsecond)
		caller := g.ask(late, m, 4)
		other := g.ask(t.Context(), m, 8)
		release()

		turn := <-between // the first two requests have decoded their rows, and wait for the last two
		cancelEarly()
		g.expect(context.Canceled, decoded)
		turn.leave(false)
		synctest.Wait()
		cancelLate()
		synctest.Wait()
		if len(taken) > 0 {
			t.Error("a request has returned while a call reads its rows")
		}
		g.expect(context.Canceled, taken, caller)
		g.expect(nil, other)
		g.expectCalls(14)
	})
}

func TestAPanicReleasesTheRequestsOfASharedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSlowGraph(t)
		g.during = func(int) { panic("the engine") }
		m, release := g.load(1), g.occupy()
		taken, caller := g.ask(t.Context(), m, 1), g.ask(t.Context(), m, 1)
		release()
		g.expect(tidemill.ErrUnavailable, taken)
		<-caller
		g.expectCalls(2)
	})
}

// A new request is refused if the requests that wait for a shared call, or are in one, leave it no time.
func TestAdmissionControlCountsSharedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSlowGraph(t)
		m := g.load(1)
		g.expect(nil, g.ask(t.Context(), m, 1)) // the estimate is now callTime for each row
		release := g.occupy()
		var results []<-chan error
		for range 20 {
			results = append(results, g.ask(t.Context(), m, 1))
		}
		release()
		synctest.Wait()
		hurried, cancel := context.WithTimeout(t.Context(), 5*callTime)
		defer cancel()
		g.expect(errLate, g.ask(hurried, m, 1))
		g.expect(nil, results...)
		g.expectCalls(1, 20)
		if cost := g.q.costs["m"].estimate(1); cost >= callTime.Seconds() {
			t.Errorf("after a shared call, a row is still expected to take %v s", cost)
		}
	})
}

// A request does not wait for others if that could cost it its deadline, or would let a large request pass.
func TestWhenARequestCallsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSlowGraph(t)
		m, release := g.load(1), g.occupy()
		results := []<-chan error{g.ask(t.Context(), m, 1)}
		go func() { _ = compute(t.Context(), g.q, "large", 1000, 0, make(chan string, 1)) }()
		<-time.After(time.Microsecond)
		results = append(results, g.ask(t.Context(), m, 1))
		release()
		g.expect(nil, results...)
		g.expectCalls(1, 1)

		release = g.occupy()
		hurried, cancel := context.WithTimeout(t.Context(), 3*callTime)
		defer cancel()
		results = []<-chan error{g.ask(hurried, m, 1)}
		for range 10 {
			results = append(results, g.ask(t.Context(), m, 1))
		}
		release()
		g.expect(nil, results...)
		g.expectCalls(1, 1, 1, 10)
	})
}
