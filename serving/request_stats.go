package serving

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Traffic holds the statistics of a model's requests since the server started.
type Traffic struct {
	Answered  int64
	Refused   int64 // requests refused because of overload; they may be retried
	Wrong     int64 // invalid requests
	Failed    int64
	Cancelled int64 // requests cancelled by the client
	Rows      int64 // number of predicted rows
	Last      time.Time
	// Took is the total duration of the answered requests. Queued is the part of it spent waiting, and Computed the
	// part spent computing. Lost is the total duration of all other requests.
	Took, Queued, Computed, Lost time.Duration
	// Latency is a histogram of the answered requests' durations. The first bucket ends at FirstLatency, each further
	// one ends at twice the previous bound, and the last is unbounded.
	Latency [18]int64
}

// FirstLatency is the upper bound of the first bucket of Traffic.Latency.
const FirstLatency = 50 * time.Microsecond

// requestStats counts a model's requests.
type requestStats struct {
	answered, refused, wrong, failed, cancelled atomic.Int64
	rows, last                                  atomic.Int64 // number of predicted rows, and time of the last answer in Unix milliseconds
	took, queued, computed, lost                atomic.Int64
	latency                                     [18]atomic.Int64
}

// countRequest counts a request that ended with the answer a or the error err.
func (t *requestStats) countRequest(a *Answer, err error, took time.Duration, at time.Time) {
	took = max(0, took)
	if err != nil {
		t.lost.Add(int64(took))
		t.errorCounter(err).Add(1)
		return
	}
	t.answered.Add(1)
	t.took.Add(int64(took))
	t.queued.Add(int64(a.queued))
	t.computed.Add(int64(a.computed))
	t.rows.Add(int64(a.Rows))
	t.last.Store(at.UnixMilli())
	i, below := 0, FirstLatency
	for took >= below && i < len(t.latency)-1 {
		i, below = i+1, 2*below
	}
	t.latency[i].Add(1)
}

func (t *requestStats) errorCounter(err error) *atomic.Int64 {
	switch status.Code(rpc.ToStatus(err)) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted:
		return &t.refused
	case codes.InvalidArgument, codes.NotFound, codes.FailedPrecondition, codes.OutOfRange:
		return &t.wrong
	case codes.Canceled:
		return &t.cancelled
	}
	return &t.failed
}

// Traffic returns the statistics of a model's requests. They are zero for a model that is not served.
func (s *Server) Traffic(model string) Traffic {
	var out Traffic
	m := s.model(model)
	if m == nil {
		return out
	}
	t := &m.traffic
	out = Traffic{
		Answered: t.answered.Load(), Refused: t.refused.Load(), Wrong: t.wrong.Load(), Failed: t.failed.Load(), Cancelled: t.cancelled.Load(), Rows: t.rows.Load(),
		Took: time.Duration(t.took.Load()), Queued: time.Duration(t.queued.Load()), Computed: time.Duration(t.computed.Load()), Lost: time.Duration(t.lost.Load()),
	}
	if at := t.last.Load(); at > 0 {
		out.Last = time.UnixMilli(at)
	}
	for i := range t.latency {
		out.Latency[i] = t.latency[i].Load()
	}
	return out
}

// Trouble returns the reason why this replica cannot serve a model's last champion, or "" if it can.
func (s *Server) Trouble(model string) string {
	if m := s.model(model); m != nil {
		if t := m.loadError.Load(); t != nil {
			return *t
		}
	}
	return ""
}

// Troubles returns the result of Trouble for each model for which it is not empty.
func (s *Server) Troubles() map[string]string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := map[string]string{}
	for name, m := range s.models {
		if t := m.loadError.Load(); t != nil {
			all[name] = *t
		}
	}
	return all
}

// Example returns one of the champion's probe rows, as a JSON value for each input column. With windows, it has the time of the
// newest event, because a past event may be refused, and a forecast has its next step. The result is empty if the version has no probe rows.
// The caller needs the right to read the topics that the row comes from.
func (s *Server) Example(ctx context.Context, model string) (map[string]json.RawMessage, error) {
	m, err := s.authorizedModel(ctx, Describe, model)
	if err != nil {
		return nil, err
	}
	v, err := m.acquireVersion("")
	if err != nil {
		return nil, err
	}
	defer v.release()
	if err := s.readCheckFor(ctx, v)(exampleRow); err != nil {
		return nil, err
	}
	batch, err := v.model.Probe()
	if err != nil || batch == nil {
		return nil, err
	}
	defer batch.Release()
	row := map[string]json.RawMessage{}
	for _, c := range v.columns {
		at := batch.Schema().FieldIndices(c.name)
		if len(at) != 1 || batch.NumRows() == 0 {
			continue
		}
		row[c.name] = rows.AppendJSONValue(nil, batch.Column(at[0]), 0)
		if newest := v.exampleTime(&c); !newest.IsZero() {
			present := follow.FillTimes(array.MakeArrayOfNull(memory.DefaultAllocator, c.elem, 1), c.times, newest)
			row[c.name] = rows.AppendJSONValue(nil, present, 0)
			present.Release()
		}
	}
	return row, nil
}

// exampleTime returns the time that the example row has in a column, or the zero time if the probe row's value stays.
func (v *version) exampleTime(c *inputColumn) time.Time {
	s, newest := v.model.Spec(), v.newestEvent().Time
	next := newest.UTC().AddDate(0, s.Series.Step.Months, 0).Add(s.Series.Step.Time)
	switch {
	case v.isTimeOfWindows(c):
		return newest
	case !newest.IsZero() && next.After(newest) && c.name == s.Time.Column && follow.CanFillTimes(c.elem):
		return next
	}
	return time.Time{}
}
