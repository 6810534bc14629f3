package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

const (
	largePartitions = 4
	feedEvery       = 100 * time.Millisecond
)

// largeModelProducer appends rows for the benchmark Large. It also asks the serving replica how many of those rows its model has
// learned.
type largeModelProducer struct {
	fleet  *fleet
	clicks workload.Clicks
	topic  source.Topic
	store  *blob.Bucket
	body   []byte // body of the prediction request to the replica
	close  func() // stops the stream; it may be called twice
	stop   func() // cancels the goroutine that start has launched

	running sync.WaitGroup

	mu    sync.Mutex
	ends  []int64     // the number of rows after each append
	times []time.Time // the time of each append
	err   error
}

func newLargeModelProducer(ctx context.Context, f *fleet, seed uint64) (*largeModelProducer, error) {
	l := &largeModelProducer{fleet: f, clicks: workload.Clicks{Seed: seed}, stop: func() {}}
	var inputs []string
	for _, c := range l.clicks.Schema().Fields()[2:] {
		value := `"datatype": "INT64", "data": [1]`
		if c.Type.ID() == arrow.STRING {
			value = `"datatype": "BYTES", "data": ["0"]`
		}
		inputs = append(inputs, fmt.Sprintf(`{"name": %q, "shape": [1], %s}`, c.Name, value))
	}
	l.body = fmt.Appendf(nil, `{"parameters": {"freshness": true}, "inputs": [%s]}`, strings.Join(inputs, ", "))
	topic, closeTopic, err := f.openTopic(ctx, l.clicks.Schema(), largePartitions)
	if err != nil {
		return nil, err
	}
	if l.store, err = snapshot.OpenBucketWithAccess(ctx, "file://"+f.storeDir(), snapshot.ReadAccess); err != nil {
		closeTopic()
		return nil, err
	}
	l.topic, l.close = topic, sync.OnceFunc(func() {
		l.stop()
		l.running.Wait()
		closeTopic()
		_ = l.store.Close() // the store was only read, so a close error does not matter
	})
	return l, nil
}

// appendedRows returns the number of rows in the topic.
func (l *largeModelProducer) appendedRows() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.ends) == 0 {
		return 0
	}
	return l.ends[len(l.ends)-1]
}

// append appends a batch to the next partition, and releases it.
func (l *largeModelProducer) append(ctx context.Context, rec arrow.RecordBatch) error {
	defer rec.Release()
	end, k := l.appendedRows()+rec.NumRows(), len(l.ends) // l.ends is read without the lock, because only this goroutine changes it
	if _, err := l.topic.Append(ctx, k%largePartitions, rec, fmt.Sprintf("large/%d", k+1)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ends, l.times = append(l.ends, end), append(l.times, time.Now())
	return nil
}

// appendRowsWithNewIDs appends click rows in which every categorical value is new, so that each value adds a parameter row.
func (l *largeModelProducer) appendRowsWithNewIDs(ctx context.Context, rows int64) error {
	for first := int64(0); first < rows; first = l.appendedRows() {
		rec := l.clicks.Batch(first, int(min(2048, rows-first)))
		b := array.NewStringBuilder(memory.DefaultAllocator)
		for i := range rec.NumRows() {
			b.Append("u" + strconv.FormatInt(first+i, 36)) // all columns can share this value, because each hashes it to a different id
		}
		unique, columns := b.NewArray(), slices.Clone(rec.Columns())
		for i := len(columns) - workload.Categories; i < len(columns); i++ {
			columns[i] = unique
		}
		err := l.append(ctx, array.NewRecordBatch(rec.Schema(), columns, rec.NumRows()))
		rec.Release()
		unique.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// start appends rate clicks per second until the feed is closed.
func (l *largeModelProducer) start(ctx context.Context, rate int) {
	ctx, l.stop = context.WithCancel(ctx)
	first, began := l.appendedRows(), time.Now()
	l.running.Go(func() {
		for retry.Sleep(ctx, feedEvery) {
			next := l.appendedRows()
			due := first + int64(time.Since(began).Seconds()*float64(rate)) - next
			if due == 0 {
				continue
			}
			if err := l.append(ctx, l.clicks.Batch(next, int(due))); err != nil {
				l.mu.Lock()
				l.err = err
				l.mu.Unlock()
				return
			}
		}
	})
}

// fatalError returns the error that ended the stream, or nil.
func (l *largeModelProducer) fatalError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// oldestUnlearnedAge returns how long ago the oldest row that the model has not learned was appended. The argument known is the number
// of rows that the model has learned. oldestUnlearnedAge returns 0 if the model has learned all rows.
func (l *largeModelProducer) oldestUnlearnedAge(known int64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i, _ := slices.BinarySearch(l.ends, known+1); i < len(l.times) {
		return time.Since(l.times[i])
	}
	return 0
}

// queryReplica asks the replica for a prediction. It returns the number of rows that the answering version was trained on, without and with
// its live updates. Both are 0 if there is no answer.
func (l *largeModelProducer) queryReplica(ctx context.Context) (stored, known int64) {
	_, info, _ := l.fleet.nodesWithRole(node.RoleServing)[0].process()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+info.HTTP+"/v2/models/"+topicName+"/infer", bytes.NewReader(l.body))
	if err != nil {
		return 0, 0
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, 0
	}
	defer resp.Body.Close()
	var answer struct {
		Version    int64 `json:"model_version,string"`
		Parameters struct{ Cut string }
	}
	if json.NewDecoder(resp.Body).Decode(&answer) != nil {
		return 0, 0
	}
	v, err := registry.ReadVersionMetadata(ctx, l.store, topicName, answer.Version)
	if err != nil {
		return 0, 0
	}
	for offset := range strings.SplitSeq(answer.Parameters.Cut, ",") {
		n, _ := strconv.ParseInt(offset, 10, 64) // without live updates the answer lists no offsets, and n is 0
		known += n
	}
	return v.Cut.Rows(), max(known, v.Cut.Rows())
}
