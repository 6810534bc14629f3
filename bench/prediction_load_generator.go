package bench

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// loadGenerator sends prediction requests like a client that has the addresses of all replicas. A request goes to one replica.
// If that replica returns an error or does not answer within tryTimeout, the request goes to the next. Predictions have
// no side effects, so retries are always safe.
type loadGenerator struct {
	conns   []*grpc.ClientConn
	clients []*oipclient.Client
	queries predictRequestSpec

	mu       sync.Mutex
	requests int64
	retried  int64 // number of requests that succeeded only on a retry
	failed   int64 // number of requests that no replica answered
	excusing bool  // true while requests are allowed to fail
	excused  int64 // number of requests that failed while that was allowed
	versions map[int64]bool
	problems []string
}

// predictRequestSpec describes how to generate requests for a model and how to check the answers.
type predictRequestSpec struct {
	model   string
	columns []string
	rows    func(r *rand.Rand) arrow.RecordBatch                  // generates the rows of a request; the caller releases them
	check   func(a oipclient.PredictionResponse, rows int) string // describes the error in an answer; returns "" if the answer is plausible
}

const (
	tryTimeout      = time.Second           // timeout of one attempt; an answer normally takes milliseconds
	requestInterval = 20 * time.Millisecond // time between two requests
	maxInFlight     = 256                   // maximum number of concurrent requests
)

// newLoadGenerator prepares clients of the replicas at addrs. The caller closes it.
func newLoadGenerator(addrs []string, send predictRequestSpec) (*loadGenerator, error) {
	l := &loadGenerator{queries: send, versions: map[int64]bool{}}
	for _, a := range addrs {
		conn, err := rpc.Dial(a, rpc.ClientConfig{})
		if err != nil {
			l.close()
			return nil, err
		}
		l.conns = append(l.conns, conn)
		l.clients = append(l.clients, oipclient.New(conn))
	}
	return l, nil
}

func (l *loadGenerator) close() {
	for _, c := range l.conns {
		_ = c.Close()
	}
}

// awaitReplicas waits until every replica has answered once.
func (l *loadGenerator) awaitReplicas(ctx context.Context) error {
	rows := l.queries.rows(rand.New(rand.NewPCG(0, 0)))
	defer rows.Release()
	for i := range l.clients {
		for {
			_, err := l.predictOnReplica(ctx, i, rows)
			if err == nil {
				break
			}
			if !retry.Sleep(ctx, requestInterval) {
				return fmt.Errorf("replica %d never answered: %w", i+1, err)
			}
		}
	}
	return nil
}

// run sends requests at a steady rate until ctx ends, and then waits for the pending ones.
func (l *loadGenerator) run(ctx context.Context, r *rand.Rand) {
	var asked sync.WaitGroup
	defer asked.Wait()
	inFlight := make(chan struct{}, maxInFlight)
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		select {
		case inFlight <- struct{}{}:
		case <-ctx.Done():
			return
		}
		rows := l.queries.rows(r)
		asked.Go(func() {
			defer func() { <-inFlight }()
			defer rows.Release()
			l.request(context.WithoutCancel(ctx), n, rows)
		})
	}
}

// request sends request number n. It tries every replica twice before it counts the request as failed.
func (l *loadGenerator) request(ctx context.Context, n int, rows arrow.RecordBatch) {
	l.mu.Lock()
	excused := l.excusing
	l.mu.Unlock()
	var err error
	for attempt := range 2 * len(l.clients) {
		if attempt >= len(l.clients) {
			l.reconnect(ctx, (n+attempt)%len(l.clients))
		}
		var a oipclient.PredictionResponse
		if a, err = l.predictOnReplica(ctx, (n+attempt)%len(l.clients), rows); err != nil {
			continue
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.requests++
		if attempt > 0 {
			l.retried++
		}
		l.versions[a.Version] = true
		if what := l.queries.check(a, int(rows.NumRows())); what != "" {
			l.recordProblem(what)
		}
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests++
	if excused || l.excusing {
		l.excused++
		return
	}
	l.failed++
	l.recordProblem(fmt.Sprintf("request %d was answered by no replica: %v", n, err))
}

// allowFailures allows requests to fail until end is called.
func (l *loadGenerator) allowFailures() (end func()) {
	set := func(to bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.excusing = to
	}
	set(true)
	return func() { set(false) }
}

// allowedFailureCount returns how many requests failed while that was allowed.
func (l *loadGenerator) allowedFailureCount() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.excused
}

// reconnect reconnects to a replica, waiting at most tryTimeout. After a refused connection gRPC backs off, and calls fail
// at once even if the replica is up again.
func (l *loadGenerator) reconnect(ctx context.Context, replica int) {
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	conn := l.conns[replica]
	conn.ResetConnectBackoff()
	for s := conn.GetState(); s != connectivity.Ready; s = conn.GetState() {
		conn.Connect() // an idle connection does not reconnect by itself
		if !conn.WaitForStateChange(ctx, s) {
			return
		}
	}
}

// recordProblem records a problem, up to a limit of 20. The caller must hold mu.
func (l *loadGenerator) recordProblem(s string) {
	if len(l.problems) < 20 {
		l.problems = append(l.problems, s)
	}
}

func (l *loadGenerator) predictOnReplica(ctx context.Context, replica int, rows arrow.RecordBatch) (oipclient.PredictionResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	return l.clients[replica].Predict(ctx, l.queries.model, "", l.queries.columns, rows)
}

// int64Batch returns a batch of int64 columns. It calls value for each cell.
func int64Batch(columns []string, rows int, value func(column int) int64) arrow.RecordBatch {
	fields := make([]arrow.Field, len(columns))
	for i, c := range columns {
		fields[i] = arrow.Field{Name: c, Type: arrow.PrimitiveTypes.Int64}
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	defer b.Release()
	for range rows {
		for i := range columns {
			b.Field(i).(*array.Int64Builder).Append(value(i))
		}
	}
	return b.NewRecordBatch()
}

// requestSummary returns the request counts, the versions that answered, and the problems found so far.
func (l *loadGenerator) requestSummary() (requests, retried, failed int64, versions []int64, problems []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	versions = slices.Sorted(maps.Keys(l.versions))
	return l.requests, l.retried, l.failed, versions, slices.Clone(l.problems)
}

// unpublishedVersions returns the given versions that appear in no champion record.
func unpublishedVersions(versions []int64, champions []tidemill.Champion) []int64 {
	known := map[int64]bool{}
	for _, c := range champions {
		known[c.Version] = true
	}
	var out []int64
	for _, v := range versions {
		if !known[v] {
			out = append(out, v)
		}
	}
	return out
}
