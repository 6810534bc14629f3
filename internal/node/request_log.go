package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/serving"
)

// requestSchema is the schema of the --log-requests topic. The topic has one row for each row of a request.
var requestSchema = arrow.NewSchema([]arrow.Field{
	{Name: "at", Type: &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "UTC"}},
	{Name: "model", Type: arrow.BinaryTypes.String},
	{Name: "version", Type: arrow.PrimitiveTypes.Int64}, // version 0 is the constant baseline
	{Name: "request", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "row", Type: arrow.PrimitiveTypes.Int64},
	{Name: "prediction", Type: arrow.BinaryTypes.String}, // the prediction as a JSON number, or as an array of numbers for several classes
	{Name: "features", Type: arrow.BinaryTypes.String},   // the row's features as a JSON object
}, nil)

// Limits on the sampled requests that wait to be written.
const (
	maxQueuedRequests = 1000 // maximum number of queued requests
	logEvery          = time.Second
)

// requestLog appends answered requests to a topic in the background, so that it does not delay responses.
type requestLog struct {
	n        *Node
	topic    source.Topic
	in       chan serving.Sampled
	unlogged prometheus.Counter
}

func (n *Node) openRequestLog(ctx context.Context) (*requestLog, error) {
	l := &requestLog{n: n, in: make(chan serving.Sampled, maxQueuedRequests)}
	l.unlogged = prometheus.NewCounter(prometheus.CounterOpts{Name: "tidemill_serving_unlogged_total", Help: "Sampled requests that could not be appended to the topic of --log-requests."})
	err := n.registry.Register(l.unlogged)
	_, unknown := n.topics.Open(ctx, n.cfg.RequestLog)
	if err == nil {
		l.topic, err = n.stream.Create(ctx, n.cfg.RequestLog, 1, requestSchema)
	}
	if err != nil {
		return nil, fmt.Errorf("the topic %q for requests: %w", n.cfg.RequestLog, err)
	}
	if errors.Is(unknown, tidemill.ErrNotFound) {
		// It is possible that no job ever reads the request log, so let its rows be dropped when training data needs
		// the space.
		if err := n.topics.SetKeep(ctx, n.cfg.RequestLog, source.Keep{Room: true}); err != nil {
			n.log.Warn("could not set the retention of the request log; it keeps all rows", "topic", n.cfg.RequestLog, "err", err)
		}
	}
	return l, nil
}

// add queues a request, or drops it if the queue is full.
func (l *requestLog) add(s serving.Sampled) {
	select {
	case l.in <- s:
	default:
		l.unlogged.Inc()
	}
}

// run writes the queued requests about once a second, until ctx ends.
func (l *requestLog) run(ctx context.Context) error {
	defer l.topic.Close()
	tick := time.NewTicker(logEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			l.write(context.WithoutCancel(ctx))
			return nil
		case <-tick.C:
			l.write(ctx)
		}
	}
}

func (l *requestLog) write(ctx context.Context) {
	b := array.NewRecordBuilder(memory.DefaultAllocator, requestSchema)
	defer b.Release()
	requests := len(l.in)
	for range requests {
		appendRequestLogRows(b, <-l.in)
	}
	if requests == 0 {
		return
	}
	rec := b.NewRecordBatch()
	defer rec.Release()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if _, err := l.topic.Append(ctx, 0, rec, ""); err != nil {
		l.unlogged.Add(float64(requests))
		l.n.log.Warn("requests are not logged", "requests", requests, "err", err)
	}
}

func appendRequestLogRows(b *array.RecordBuilder, s serving.Sampled) {
	for i, features := range s.Features {
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(s.At.UnixMilli()))
		b.Field(1).(*array.StringBuilder).Append(s.Model)
		b.Field(2).(*array.Int64Builder).Append(s.Version)
		if s.ID == "" {
			b.Field(3).AppendNull()
		} else {
			b.Field(3).(*array.StringBuilder).Append(s.ID)
		}
		b.Field(4).(*array.Int64Builder).Append(int64(i))
		values := s.Values[i*s.Outputs : (i+1)*s.Outputs]
		text, err := json.Marshal(values)
		if s.Offset != 0 {
			text, err = json.Marshal(s.Offset + float64(values[0]))
		} else if s.Outputs == 1 {
			text, err = json.Marshal(values[0])
		}
		if err != nil { // encoding should not fail, because predictions are finite
			text = []byte("null")
		}
		b.Field(5).(*array.StringBuilder).Append(string(text))
		b.Field(6).(*array.StringBuilder).Append(features)
	}
}
