package bench

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer/judge"
)

// servedModel is the name of the model that a allRolesNode trains.
const servedModel = "clicks"

// servingStartEvent records that a version or a live update began to serve.
type servingStartEvent struct {
	version int64
	cut     tidemill.Cut
	at      time.Time
}

// allRolesNode is one process in all roles with a job over clicks. It records the node's events.
type allRolesNode struct {
	n    *launch.InProcessNode
	feed *produce.IncrementalAppender
	over chan jobStateChange
	bare string // address of the bare gRPC server used for comparison

	mu      sync.Mutex
	live    []servingStartEvent // guarded by mu
	decided []tidemill.Decision // guarded by mu
	changed chan struct{}       // closed and replaced when an event or decision is recorded; guarded by mu
}

// withAllRolesNode runs a node with all roles and one job until f returns. It calls change to adjust the job's spec before
// submitting it.
func withAllRolesNode(ctx context.Context, dir string, clicks *workload.Clicks, partitions int, job ClicksJobConfig, change func(*tidemill.Spec), f func(ctx context.Context, s *allRolesNode) error) error {
	yaml, err := ClicksJob(job)
	if err != nil {
		return err
	}
	doc, err := spec.Parse(yaml, "job")
	if err != nil {
		return err
	}
	doc.Spec.Model = servedModel
	doc.Spec.Gate.Mode = tidemill.GateOff
	change(doc.Spec)
	s := &allRolesNode{over: make(chan jobStateChange, 1), changed: make(chan struct{})}
	live := func(_ string, version int64, cut tidemill.Cut, at time.Time) {
		s.recordEvent(func() { s.live = append(s.live, servingStartEvent{version, cut, at}) })
	}
	cfg := node.Config{
		DataDir: dir, Roles: node.DefaultRoles(), ServePoll: 50 * time.Millisecond,
		Judge:   judge.Events{Decided: func(d tidemill.Decision) { s.recordEvent(func() { s.decided = append(s.decided, d) }) }},
		Trainer: jobStateEventHandlers(s.over),
		Serving: serving.Events{OnLive: live, OnLearned: live},
	}
	return launch.WithRunningNode(ctx, cfg, func(ctx context.Context, n *launch.InProcessNode) error {
		feed, err := newClicksProducer(ctx, n, clicks, partitions)
		if err != nil {
			return err
		}
		defer feed.Close()
		s.n, s.feed = n, feed
		if err := n.Submit(ctx, doc); err != nil {
			return err
		}
		return f(ctx, s)
	})
}

func (s *allRolesNode) recordEvent(what func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	what()
	close(s.changed)
	s.changed = make(chan struct{})
}

// recordedEventsAndDecisions returns copies of the live events and decisions recorded so far.
func (s *allRolesNode) recordedEventsAndDecisions() ([]servingStartEvent, []tidemill.Decision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]servingStartEvent(nil), s.live...), append([]tidemill.Decision(nil), s.decided...)
}

// awaitModelReflectsOffset waits until the serving model reflects all rows below offset.
func (s *allRolesNode) awaitModelReflectsOffset(ctx context.Context, offset int64) error {
	for {
		s.mu.Lock()
		n, changed := len(s.live), s.changed
		there := n > 0 && s.live[n-1].cut.Rows() >= offset
		s.mu.Unlock()
		if there {
			return nil
		}
		select {
		case <-changed:
		case e := <-s.over:
			if e.state != tidemill.JobFinished {
				return fmt.Errorf("the job is %s: %s: %w", e.state, e.reason, tidemill.ErrUnavailable)
			}
		case <-ctx.Done():
			return fmt.Errorf("no version with %d rows was served: %w", offset, ctx.Err())
		}
	}
}

// fill appends rows [first, next), n at a time.
func (s *allRolesNode) fill(ctx context.Context, clicks *workload.Clicks, first, next int64, n int) error {
	return produceClickRange(ctx, s.feed, clicks, first, next, n)
}

// newClicksProducer creates the topic of clicks and returns a producer that distributes rows round-robin over its partitions.
// The caller closes the producer.
func newClicksProducer(ctx context.Context, n *launch.InProcessNode, clicks *workload.Clicks, partitions int) (*produce.IncrementalAppender, error) {
	feed, err := produce.NewIncrementalAppender(n.Stream(), produce.Config{Topic: topicName, Partitions: partitions}, "", "")
	if err != nil {
		return nil, err
	}
	if err := feed.Begin(ctx, clicks.Schema()); err != nil {
		feed.Close()
		return nil, err
	}
	return feed, nil
}

// produceClickRange produces rows [first, next) in writes of n rows.
func produceClickRange(ctx context.Context, feed *produce.IncrementalAppender, clicks *workload.Clicks, first, next int64, n int) error {
	for ; first < next; first += int64(n) {
		rec := clicks.Batch(first, int(min(int64(n), next-first)))
		err := feed.Put(ctx, rec)
		rec.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// clickRequestRows returns n rows of clicks in the form of a prediction request, without the label and the time. Missing
// values are filled in, because a request cannot contain nulls.
func clickRequestRows(clicks *workload.Clicks, first int64, n int) arrow.RecordBatch {
	schema := clicks.Schema()
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(schema.Fields()[2:], nil))
	defer b.Release()
	var row workload.Click
	for i := range int64(n) {
		clicks.Row(first+i, &row)
		for j, v := range row.Numbers {
			b.Field(j).(*array.Int64Builder).Append(max(0, v))
		}
		for j, rank := range row.Ranks {
			b.Field(workload.Numbers + j).(*array.StringBuilder).Append(clicks.Value(j, max(0, rank)))
		}
	}
	return b.NewRecordBatch()
}

// columnNames returns the names of rec's columns.
func columnNames(rec arrow.RecordBatch) []string {
	var out []string
	for _, f := range rec.Schema().Fields() {
		out = append(out, f.Name)
	}
	return out
}

// replaceLines replaces whole lines of text. The map's keys are line prefixes, and its values are the replacement
// lines.
func replaceLines(text string, by map[string]string) string {
	lines := strings.Split(text, "\n")
	for i, l := range lines {
		for prefix, line := range by {
			if strings.HasPrefix(l, prefix) {
				lines[i] = line
			}
		}
	}
	return strings.Join(lines, "\n")
}
