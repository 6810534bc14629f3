package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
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

// Limits of the request log.
const (
	maxQueuedLogBytes = 128 << 20               // size of the rows that wait, beyond which further requests are lost
	maxLogAppendBytes = rows.MaxAppend - 16<<10 // size of the rows of one append; the rest is for the message's own data
	logEvery          = 200 * time.Millisecond  // longest wait for further rows before an append
	logAppendTimeout  = 5 * time.Second         // for one append, and for all appends at shutdown
)

// loggedRow is a row of the topic. The rows of a request share their id.
type loggedRow struct {
	at, version, row                     int64
	model, request, prediction, features string
}

// size returns an upper bound on the bytes that the row takes in an append or in the queue.
func (r *loggedRow) size() int {
	const fixed = 96
	return fixed + len(r.model) + len(r.request) + len(r.prediction) + len(r.features)
}

// requestLog appends answered requests to a topic in the background, so that it does not delay responses. A row leaves the
// queue only when the topic has it, or when it is counted among the losses.
type requestLog struct {
	open   func(context.Context) (source.Topic, error) // creates the topic if it does not exist
	losses *requestLogLosses
	keys   string        // prefix of the idempotency keys
	full   chan struct{} // signals that the queue has enough rows for an append; capacity 1

	// Only the writing goroutine uses these fields.
	topic    source.Topic // nil after a failed append
	appended int64        // number of finished appends
	sent     int          // number of leading rows of the queue in the unfinished append, which a retry must repeat exactly

	mu    sync.Mutex
	queue []loggedRow // guarded by mu
	bytes int         // total size of queue; guarded by mu
}

func newRequestLog(open func(context.Context) (source.Topic, error), losses *requestLogLosses) *requestLog {
	return &requestLog{open: open, losses: losses, keys: source.RequestPrefix + "log-" + nonce(8), full: make(chan struct{}, 1)}
}

// startRequestLog starts the request log. The log ends with down, and thus after the last request has been answered.
func (n *Node) startRequestLog(ctx context.Context, down *closers) (*requestLog, error) {
	l := newRequestLog(n.openRequestTopic, openRequestLogLosses(n.cfg.DataDir, n.log))
	err := n.registry.Register(l.losses.counter)
	if err == nil {
		l.topic, err = l.open(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("the topic %q for requests: %w", n.cfg.RequestLog, err)
	}
	n.unlogged.Store(l.losses)
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	var writer sync.WaitGroup
	writer.Go(func() { l.run(ctx) })
	down.add(func() {
		stop()
		writer.Wait()
	})
	return l, nil
}

func (n *Node) openRequestTopic(ctx context.Context) (source.Topic, error) {
	_, unknown := n.topics.Open(ctx, n.cfg.RequestLog)
	topic, err := n.stream.Create(ctx, n.cfg.RequestLog, 1, requestSchema)
	if err == nil && errors.Is(unknown, tidemill.ErrNotFound) {
		// It is possible that no job ever reads the request log, so let its rows be dropped when training data needs
		// the space.
		if err := n.topics.SetKeep(ctx, n.cfg.RequestLog, source.Keep{Room: true}); err != nil {
			n.log.Warn("could not set the retention of the request log; it keeps all rows", "topic", n.cfg.RequestLog, "err", err)
		}
	}
	return topic, err
}

// add queues all rows of a request, or none if the queue is full.
func (l *requestLog) add(s serving.Sampled) {
	l.losses.noteModel(s.Model)
	all, size, id := make([]loggedRow, 0, len(s.Features)), 0, strings.ToValidUTF8(s.ID, "\uFFFD")
	for i, features := range s.Features {
		r := loggedRow{
			at: s.At.UnixMilli(), version: s.Version, row: s.FirstRow + int64(i),
			model: s.Model, request: id, prediction: predictionAsJSON(&s.Answer, i), features: features,
		}
		if r.size() > maxLogAppendBytes {
			r.features = "null"
			l.losses.add(s.Model, 1, fmt.Sprintf("it had more than %d KiB; such a row is logged without its features, if it fits then", maxLogAppendBytes>>10))
		}
		if r.size() <= maxLogAppendBytes {
			all, size = append(all, r), size+r.size()
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes+size > maxQueuedLogBytes {
		l.losses.add(s.Model, len(all), "the queue was full")
		return
	}
	l.queue = append(l.queue, all...)
	if l.bytes += size; l.bytes >= maxLogAppendBytes {
		select {
		case l.full <- struct{}{}:
		default:
		}
	}
}

func predictionAsJSON(a *serving.Answer, row int) string {
	values := a.Values[row*a.Outputs : (row+1)*a.Outputs]
	var v any = values
	if a.Offset != 0 {
		v = a.Offset + float64(values[0])
	} else if a.Outputs == 1 {
		v = values[0]
	}
	text, _ := json.Marshal(v) // an answer's predictions are finite
	return string(text)
}

// run writes the queued rows until ctx ends, and then tries once more to write the rest.
func (l *requestLog) run(ctx context.Context) {
	tick := time.NewTicker(logEvery)
	defer tick.Stop()
	wait := retry.Backoff{First: logEvery, Most: time.Second}
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-l.full:
		case <-tick.C:
		}
		err := l.appendQueuedRows(ctx)
		if ctx.Err() != nil {
			break
		}
		l.losses.setFailure(err)
		if err != nil {
			wait.Wait(ctx)
		} else {
			wait.Reset()
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), logAppendTimeout)
	defer cancel()
	if err := l.appendQueuedRows(last); err != nil {
		l.dequeue(len(l.waitingRows()), "the node stopped while the topic could not be written: "+err.Error())
	} else if l.topic != nil {
		l.topic.Close()
	}
	l.losses.close()
}

// appendQueuedRows appends the rows that wait now, in as many appends as they need.
func (l *requestLog) appendQueuedRows(ctx context.Context) error {
	l.losses.save()
	for waiting := l.waitingRows(); len(waiting) > 0; {
		if l.sent == 0 {
			l.sent = rowsOfOneAppend(waiting)
		}
		if err := l.appendRows(ctx, waiting[:l.sent]); err != nil {
			return err
		}
		l.dequeue(l.sent, "")
		waiting, l.sent = waiting[l.sent:], 0
		l.appended++
	}
	return nil
}

// rowsOfOneAppend returns the number of leading rows that fit into an append.
func rowsOfOneAppend(all []loggedRow) int {
	size := 0
	for i := range all {
		if size += all[i].size(); size > maxLogAppendBytes {
			return i
		}
	}
	return len(all)
}

func (l *requestLog) waitingRows() []loggedRow {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queue
}

// dequeue removes the first n rows from the queue. They count as lost unless the reason is empty.
func (l *requestLog) dequeue(n int, whyLost string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range n {
		l.bytes -= l.queue[i].size()
		if whyLost != "" {
			l.losses.add(l.queue[i].model, 1, whyLost)
		}
	}
	clear(l.queue[:n])
	l.queue = l.queue[n:]
}

// appendRows appends rows under the next key. After a failure it opens the topic again, which may have been deleted.
func (l *requestLog) appendRows(ctx context.Context, all []loggedRow) (err error) {
	ctx, cancel := context.WithTimeout(ctx, logAppendTimeout)
	defer cancel()
	if l.topic == nil {
		topic, err := l.open(ctx)
		if err != nil {
			return err
		}
		l.topic = topic
	}
	rec := loggedRowsToBatch(all)
	defer rec.Release()
	if _, err = l.topic.Append(ctx, 0, rec, l.keys+"/"+strconv.FormatInt(l.appended+1, 10)); err != nil {
		l.topic.Close()
		l.topic = nil
	}
	return err
}

// loggedRowsToBatch returns rows in requestSchema. The caller releases them.
func loggedRowsToBatch(all []loggedRow) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, requestSchema)
	defer b.Release()
	for i := range all {
		r := &all[i]
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(r.at))
		b.Field(1).(*array.StringBuilder).Append(r.model)
		b.Field(2).(*array.Int64Builder).Append(r.version)
		if r.request == "" {
			b.Field(3).AppendNull()
		} else {
			b.Field(3).(*array.StringBuilder).Append(r.request)
		}
		b.Field(4).(*array.Int64Builder).Append(r.row)
		b.Field(5).(*array.StringBuilder).Append(r.prediction)
		b.Field(6).(*array.StringBuilder).Append(r.features)
	}
	return b.NewRecordBatch()
}
