package nats_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// Request keys are deduplicated across processes and after a restart. They use a bounded number of subjects and no
// bucket entries.
func TestRequestKeys(t *testing.T) {
	const requests = 400
	key := func(i int) string { return fmt.Sprintf("%s%d/0..1", source.RequestPrefix, i) }
	appendAll := func(tops ...source.Topic) {
		t.Helper()
		for i := range requests {
			row := ids(int64(i))
			for k := range tops {
				if at, err := tops[(i/7+k)%len(tops)].Append(t.Context(), 0, row, key(i)); err != nil || at.First != int64(i) {
					t.Fatalf("request %d is at %v, %v", i, at, err)
				}
			}
			row.Release()
		}
	}
	cfg := broker.Config{Dir: t.TempDir()}
	b, err := broker.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	one, other := stream(t, connect(t, b), nats.Config{}), stream(t, connect(t, b), nats.Config{})
	appendAll(make1(t, one), make1(t, other))
	if err := errors.Join(one.Close(), other.Close(), b.Close()); err != nil {
		t.Fatal(err)
	}

	nc := connect(t, start(t, cfg))
	s := stream(t, nc, nats.Config{})
	top := make1(t, s)
	appendAll(top)
	prefix := source.RequestPrefix + "0"
	if _, err := top.Append(t.Context(), 0, ids(-1), prefix+"/1..5"); err != nil {
		t.Fatal(err)
	}
	if _, err := top.Append(t.Context(), 0, ids(-1), prefix+"/1..3"); !errors.Is(err, tidemill.ErrConflict) {
		t.Errorf("a key below the last one: %v", err)
	}
	if last, err := top.LastKey(t.Context(), 0, prefix); err != nil || last != prefix+"/5" {
		t.Errorf("the last key is %q, %v", last, err)
	}
	js, st := log(t, nc)
	if info, err := st.Info(t.Context()); err != nil || info.State.Msgs != requests+1 || info.State.NumSubjects > 256 {
		t.Errorf("%+v, %v", info, err)
	}

	info, err := top.Info(t.Context())
	if err == nil {
		err = errors.Join(s.SetKeep(t.Context(), info.Name, source.Keep{Age: time.Hour}), s.DropExpiredRows(t.Context(), time.Now().Add(2*time.Hour)))
	}
	if err != nil {
		t.Fatal(err)
	}
	if info, err = top.Info(t.Context()); err != nil || info.First[0] == 0 {
		t.Fatalf("no row was dropped: %v, %v", info.First, err)
	}
	bucket, err := js.Stream(t.Context(), "KV_"+nats.TopicsBucket)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := bucket.Info(t.Context(), jetstream.WithSubjectFilter("$KV."+nats.TopicsBucket+".k.>")); err != nil || len(info.State.Subjects) > 0 {
		t.Errorf("the bucket has keys of requests: %+v, %v", info, err)
	}
}

// A process that loads the keys while another one appends on new subjects misses none.
func TestKeysAreLoadedDuringAppends(t *testing.T) {
	b := start(t, broker.Config{Unsynced: true})
	writer := make1(t, stream(t, connect(t, b), nats.Config{}))
	const requests = 600
	prefix := func(i int) string { return fmt.Sprint(source.RequestPrefix, i) }
	var appended atomic.Int64
	done := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < requests && err == nil; i++ {
			_, err = writer.Append(t.Context(), 0, ids(int64(i)), prefix(i)+"/1")
			appended.Add(1)
		}
		appended.Store(requests)
		done <- err
	}()
	var loaders []source.Topic
	for appended.Load() < requests && len(loaders) < 8 {
		top := make1(t, stream(t, connect(t, b), nats.Config{}))
		if _, err := top.LastKey(t.Context(), 0, prefix(0)); err != nil {
			t.Fatal(err)
		}
		loaders = append(loaders, top)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for _, top := range loaders {
		for i := range requests {
			if key, err := top.LastKey(t.Context(), 0, prefix(i)); key == "" || err != nil {
				t.Fatalf("request %d is not found: %v", i, err)
			}
		}
	}
}
