package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/worker/pipe"
)

// waitingLeader is a Leader that runs no job. It calls the function in its field waits when a command begins to wait
// for a change.
type waitingLeader struct {
	Leader
	waits func()
}

func (l waitingLeader) Changed() <-chan struct{} {
	l.waits()
	return nil
}

func (waitingLeader) Idle(context.Context, string, time.Duration) bool { return true }
func (waitingLeader) TakeUp(context.Context, string, uint64)           {}

// interrupting is a stream that cancels a command at its n-th call, and tracks the holds on its topics.
type interrupting struct {
	source.Stream
	cancel func()

	mu    sync.Mutex
	left  int // number of calls until the command is cancelled; negative afterwards
	holds map[string]bool
}

func (s *interrupting) called() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.left--; s.left == 0 {
		s.cancel()
	}
}

func (s *interrupting) Open(ctx context.Context, name string) (source.Topic, error) {
	defer s.called()
	t, err := s.Stream.Open(ctx, name)
	return &interruptingTopic{t, s, name}, err
}

func (s *interrupting) Create(ctx context.Context, name string, partitions int, schema *arrow.Schema) (source.Topic, error) {
	defer s.called()
	return s.Stream.Create(ctx, name, partitions, schema)
}

type interruptingTopic struct {
	source.Topic
	s    *interrupting
	name string
}

func (t *interruptingTopic) Reader(ctx context.Context, partition int, offset int64) (source.Reader, error) {
	defer t.s.called()
	return t.Topic.Reader(ctx, partition, offset)
}

func (t *interruptingTopic) Retain(ctx context.Context, holder string, cut tidemill.Cut) error {
	defer t.s.called()
	err := t.Topic.Retain(ctx, holder, cut)
	key := holder + " on " + t.name
	if err == nil {
		t.s.mu.Lock()
		defer t.s.mu.Unlock()
		delete(t.s.holds, key)
		if cut != nil {
			t.s.holds[key] = true
		}
	}
	return err
}

// A submission is cancelled at each of its calls to the stream in turn. It must stop and leave nothing behind.
func TestCancelledSubmissionLeavesNothing(t *testing.T) {
	const late = `CREATE MODEL m AS SELECT x, EXISTS (SELECT 1 FROM labels l WHERE l.id = events.id AND l.ts BETWEEN events.ts AND events.ts + INTERVAL '1' DAY) AS label FROM events`
	for name, s := range map[string]jobs.Submission{
		"inferred features": {YAML: []byte("model: m\nstream: {topic: events}\nlabel: {column: y}\n")},
		"pipe":              {YAML: []byte("INSERT INTO copy SELECT * FROM events")},
		"late labels":       {YAML: []byte(late)},
		"waits for a pipe":  {YAML: []byte(late), UntilEnd: true}, // no process runs the pipe, so only cancellation ends this submit
	} {
		t.Run(name, func(t *testing.T) {
			for n := 1; ; n++ {
				if !cancelAt(t, &s, n) {
					if n < 3 {
						t.Errorf("only %d calls were tried", n)
					}
					return
				}
			}
		})
	}
}

// cancelAt submits s to a new service, and reports whether the n-th call to the stream was reached and cancelled it.
func cancelAt(t *testing.T, s *jobs.Submission, n int) bool {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	topics := mem.New(mem.Config{})
	defer topics.Close()
	rows := "id,ts,x,y\n"
	for i := range 50 {
		rows += fmt.Sprintf("%d,2026-01-01T00:%02d:00Z,%d.5,%d\n", i, i, i%7, i%2)
	}
	for _, topic := range []string{"events", "labels"} {
		if _, err := produce.Run(ctx, topics, produce.Config{Topic: topic, Stdin: strings.NewReader(rows), ID: topic, Read: file.Options{Format: file.CSV}}); err != nil {
			t.Fatal(err)
		}
	}
	stream := &interrupting{Stream: topics, cancel: cancel, left: n, holds: map[string]bool{}}
	records, sessions, bucket, log := newStore(t), newStore(t), memblob.OpenBucket(nil), slog.New(slog.DiscardHandler)
	defer bucket.Close()
	pipes := pipe.New(pipe.Config{Records: records, Sessions: sessions, Bucket: bucket, Source: stream, Logger: log})
	svc := New(Config{Records: records, Sessions: sessions, Bucket: bucket, Source: stream, Logger: log, Pipes: pipes, Leader: waitingLeader{waits: cancel}})

	_, err := svc.Accept(ctx, s)
	reached := stream.left <= 0
	if err == nil && !reached {
		return false
	}
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("cancelled at call %d: %v", n, err)
	}
	left, _ := records.List(t.Context(), "")
	names, _ := topics.Topics(t.Context())
	if len(left) > 0 || len(stream.holds) > 0 || !slices.Equal(names, []string{"events", "labels"}) {
		t.Fatalf("cancelled at call %d, it left %d records, holds %v and topics %v", n, len(left), stream.holds, names)
	}
	return reached
}

func newStore(t *testing.T) lease.Store {
	store, err := lease.NewMem(lease.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return store
}
