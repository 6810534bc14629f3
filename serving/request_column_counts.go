package serving

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// This file counts the columns that requests have, including those that the answering version does not read. The gate
// needs these to decide whether another model may take over.

// inputUnusedByVersion is an input for a column of the topic that the version does not read.
type inputUnusedByVersion struct {
	column string
	input  int
}

// columnPresenceCounters holds the counters of a version's columns, indexed like version.columns.
type columnPresenceCounters struct {
	once    sync.Once
	slots   []int
	missing []prometheus.Counter // nil for optional columns
}

// countColumns adds a request to the model's counts. batch holds the decoded inputs, and place and unread are as in matchedInputs. The
// slice values is reused and returned.
func (r *admittedRequest) countColumns(batch arrow.RecordBatch, place []int, unread []inputUnusedByVersion, values []skew.Value) []skew.Value {
	v, c := r.version, r.call
	all, k, rows := &r.model.requests, &v.counters, int(batch.NumRows())
	k.once.Do(func() {
		k.slots, k.missing = make([]int, len(v.columns)), make([]prometheus.Counter, len(v.columns))
		for i := range v.columns {
			k.slots[i] = all.ColumnIndex(v.columns[i].name)
			if !v.columns[i].optional() || v.columns[i].joined {
				k.missing[i] = r.server.metrics.missing.WithLabelValues(r.model.name, v.columns[i].name)
			}
		}
	})
	values = values[:0]
	columns := batch.Columns()
	for i, p := range place {
		have := rows // a request that omits a source of the aggregates or a key has brought the columns that depend on it
		if p > 0 {
			have, columns = skew.Values(columns[0]), columns[1:]
		} else if v.columns[i].role == roleServed {
			continue
		} else if at := batch.Schema().FieldIndices(v.columns[i].name); len(at) > 0 { // the column was looked up
			have = skew.Values(batch.Column(at[0]))
		} else if role := v.columns[i].role; role != roleSource && role != roleKey {
			continue
		}
		if have < rows && k.missing[i] != nil {
			k.missing[i].Add(float64(rows - have))
		}
		values = append(values, skew.Value{Slot: k.slots[i], Rows: have})
	}
	for _, u := range unread {
		if t := &c.Inputs[u.input]; !t.ForLog {
			values = append(values, skew.Value{Slot: all.ColumnIndex(u.column), Rows: t.countRowsWithValues(rows)})
		}
	}
	for _, name := range c.Others {
		if column, ok := v.topicColumn(name, r.model.topic.lookup); ok {
			values = append(values, skew.Value{Slot: all.ColumnIndex(column), Rows: rows})
		}
	}
	all.Add(rows, values)
	if slices.ContainsFunc(r.derived, func(name string) bool { return predict.IsQuantileOutput(name) && v.isBuiltInNamedOutput(name) }) {
		all.AddQuantileRequest()
	}
	trySignal(r.server.counted)
	return values
}

// countRowsWithValues returns the number of a request's rows for which an unread input has a value. An input that cannot be
// decoded cheaply counts as complete.
func (t *Input) countRowsWithValues(rows int) int {
	if t.Shape == nil {
		return max(0, rows-t.Missing)
	}
	if t.checkShape(rows) != nil || t.elementCount() != int(t.Shape[0]) || t.Lengths != "" {
		return rows
	}
	d, v, err := t.decode()
	if err != nil {
		return rows
	}
	n, have := t.elementCount(), 0
	for i := range n {
		switch {
		case v.Nulls != nil && v.Nulls[i]:
		case d.kind == kindFloat && math.IsNaN(v.Floats[i]):
		case d.kind == kindBytes && v.Offsets[i] == v.Offsets[i+1]:
		default:
			have++
		}
	}
	return have * rows / n
}

// topicColumn returns the column of the model's topic that a name refers to. added finds the columns that the topic has
// gained since the version was made.
func (v *version) topicColumn(name string, added func(string) (string, bool)) (string, bool) {
	if column, _ := v.model.ColumnNames().Find(name); v.model.TopicHasColumn(column) {
		return column, true
	}
	return added(name)
}

// topicColumns holds the columns that a model's topic has now. Clients must be able to send a new column before a
// version that reads it takes over.
type topicColumns struct {
	mu    sync.Mutex
	read  time.Time
	names colname.Set
}

// Limits on reading the columns of a topic, which a request with an unknown input waits for.
const (
	topicEvery   = time.Second
	topicTimeout = 200 * time.Millisecond
)

func (t *topicColumns) lookup(name string) (string, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.names.Find(name)
}

// lookUpTopicColumn returns the column of the model's topic that a name refers to. It reads the topic's schema if the name is
// new.
func (s *Server) lookUpTopicColumn(ctx context.Context, m *servedModel, v *version, name string) (string, bool) {
	t := &m.topic
	t.mu.Lock()
	column, ok := t.names.Find(name)
	due := !ok && s.cfg.Source != nil && !s.standalone && time.Since(t.read) >= topicEvery
	if due {
		t.read = time.Now()
	}
	t.mu.Unlock()
	if !due {
		return column, ok
	}
	ctx, cancel := context.WithTimeout(ctx, topicTimeout)
	defer cancel()
	l, err := follow.Open(ctx, s.cfg.Source, v.model.Spec())
	if err != nil {
		return name, false
	}
	l.Topic.Close()
	var names []string
	for _, f := range l.Info.Schema.Fields() {
		names = append(names, f.Name)
	}
	t.mu.Lock()
	t.names = colname.NewSet(names...)
	t.mu.Unlock()
	return t.lookup(name)
}

// reportEvery is the shortest time between two reports on a model's requests.
const reportEvery = 500 * time.Millisecond

// ReportRequests calls f with the counts of each model that has had new requests, until ctx ends. If f fails, it is
// called again later.
func (s *Server) ReportRequests(ctx context.Context, f func(model string, r *skew.RequestColumnStats) error) {
	reported := map[*servedModel]int64{} // number of rows in the last report
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.counted:
		}
		s.mu.RLock()
		var changed []*servedModel
		for _, m := range s.models {
			if m.requests.Rows() != reported[m] {
				changed = append(changed, m)
			}
		}
		s.mu.RUnlock()
		for _, m := range changed {
			r := m.requests.Stats()
			r.At = time.Now()
			if v, err := m.acquireVersion(""); err == nil {
				r.Reads = slices.Compact(slices.Sorted(slices.Values(append(v.model.RequiredColumns(), v.model.TopicInputs()...))))
				v.release()
			}
			if f(m.name, r) == nil {
				reported[m] = r.Rows
			} else {
				trySignal(s.counted)
			}
		}
		retry.Sleep(ctx, reportEvery)
	}
}
