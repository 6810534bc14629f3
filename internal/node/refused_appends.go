package node

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// Limits on the values of the label topic, because senders choose them. Further topics are counted under "". Denied
// senders have the lower limit, so that they cannot use up the other.
const maxRefusedTopics, maxDeniedTopics = 1000, 100

// refusalMetrics counts the appends that this node has refused, as a whole or in part.
type refusalMetrics struct {
	appends, rows *prometheus.CounterVec
	recorder      *refusals.Recorder

	mu     sync.Mutex
	topics map[string]bool // the values of the label topic so far; guarded by mu
}

func newRefusalMetrics(reg prometheus.Registerer) *refusalMetrics {
	labels := []string{"topic", "cause"}
	m := &refusalMetrics{
		appends:  prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_refused_appends_total", Help: "Appends that this node refused, as a whole or in part."}, labels),
		rows:     prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidemill_refused_rows_total", Help: "Rows of refused appends that were read and not stored in their topic."}, labels),
		recorder: refusals.NewRecorder(),
		topics:   map[string]bool{},
	}
	reg.MustRegister(m.appends, m.rows)
	return m
}

// topicLabel returns the value of the label topic for a count.
func (m *refusalMetrics) topicLabel(c refusals.Count) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	limit := maxRefusedTopics
	if c.Cause == refusals.Denied {
		limit = maxDeniedTopics
	}
	if !m.topics[c.Topic] && len(m.topics) >= limit {
		return ""
	}
	m.topics[c.Topic] = true
	return c.Topic
}

// countRefusals adds counts to the metrics and to the stream's list, and logs them.
func (n *Node) countRefusals(counts ...refusals.Count) {
	m := n.metrics.refusals
	for _, c := range counts {
		if source.CheckName("topic", c.Topic) != nil {
			c.Topic = ""
		}
		topic := m.topicLabel(c)
		m.appends.WithLabelValues(topic, c.Cause).Inc()
		m.rows.WithLabelValues(topic, c.Cause).Add(float64(c.Rows))
		m.recorder.Add(c)
		if c.Cause != refusals.LeftOut {
			// The reason is left out, so that the log limits these lines to one a minute for each topic and cause.
			n.log.Warn("rows of an append were refused; tidemill topic shows the reason", "topic", topic, "cause", c.Cause)
		}
	}
}

// countFailedAppend counts an append that ended with err before its rows were counted. err may be nil.
func (n *Node) countFailedAppend(topic string, err error) {
	if c, ok := refusals.OfError(topic, err, 0, time.Now()); ok {
		n.countRefusals(c)
	}
}

// countRefusedRequest counts a request to appendRoute that was refused before its body was read. A request that only
// reads is no append.
func (n *Node) countRefusedRequest(r *http.Request, err error) {
	if !slices.Contains([]string{http.MethodGet, http.MethodHead, http.MethodOptions}, r.Method) {
		n.countFailedAppend(r.PathValue("topic"), err)
	}
}

// finishGRPCCall audits a finished call, and counts it if it is a refused append.
func (n *Node) finishGRPCCall(ctx context.Context, c rpc.FinishedCall) {
	n.auditGRPCCall(ctx, c)
	if c.Err == nil {
		return
	}
	switch c.Method {
	case topicsAPI + "Produce":
	case topicsAPI + "Append", topicsAPI + "Create", topicsAPI + "Evolve":
		if errors.Is(c.Err, tidemill.ErrConflict) || errors.Is(c.Err, tidemill.ErrExists) { // concurrent producers resolve these themselves
			return
		}
	default:
		return
	}
	var names auditRecord
	names.fillFromCommonFields(c.Request)
	names.fillByRequestType(c.Request, nil)
	n.countFailedAppend(names.topic, c.Err)
}

// startRefusalRecorder writes this node's counts to the stream, if the node's certificate allows that. The function stop
// writes the remaining counts.
func (n *Node) startRefusalRecorder(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	if store, ok := n.permissionCheckedStream().(refusals.Store); ok {
		running.Go(func() { n.metrics.refusals.recorder.Run(ctx, store, n.log) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}
