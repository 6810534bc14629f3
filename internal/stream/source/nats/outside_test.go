package nats_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// log returns the JetStream stream of the first partition, for direct access.
func log(t *testing.T, nc *natsgo.Conn) (jetstream.JetStream, jetstream.Stream) {
	t.Helper()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	st, err := js.Stream(within(t, 20*time.Second), "TIDEMILL_t_0")
	if err != nil {
		t.Fatal(err)
	}
	return js, st
}

// TestEmptiedFromOutside checks that offsets and append keys survive when another program deletes a partition's
// messages.
func TestEmptiedFromOutside(t *testing.T) {
	b := start(t, broker.Config{})
	for name, empty := range map[string]func(js jetstream.JetStream, st jetstream.Stream) error{
		"purge": func(_ jetstream.JetStream, st jetstream.Stream) error { return st.Purge(t.Context()) },
		"delete the last": func(_ jetstream.JetStream, st jetstream.Stream) error {
			info, err := st.Info(t.Context())
			if err != nil {
				return err
			}
			return st.DeleteMsg(t.Context(), info.State.LastSeq)
		},
		"age": func(js jetstream.JetStream, st jetstream.Stream) error {
			cfg := st.CachedInfo().Config
			cfg.MaxAge = 100 * time.Millisecond
			if _, err := js.UpdateStream(t.Context(), cfg); err != nil {
				return err
			}
			for {
				if info, err := st.Info(t.Context()); err != nil || info.State.Msgs == 0 {
					return err
				}
				<-time.After(10 * time.Millisecond)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			nc, ctx := connect(t, b), within(t, 30*time.Second)
			s := stream(t, nc, nats.Config{})
			top := make1(t, s)
			defer func() {
				if err := s.Delete(ctx, "t"); err != nil {
					t.Error(err)
				}
			}()
			for i := range int64(3) {
				if _, err := top.Append(ctx, 0, ids(2*i, 2*i+1), fmt.Sprintf("file/%d", i)); err != nil {
					t.Fatal(err)
				}
			}
			if err := empty(log(t, nc)); err != nil {
				t.Fatal(err)
			}
			// Simulate another process, which has no cached state.
			other := make1(t, stream(t, connect(t, b), nats.Config{}))
			if info, err := other.Info(ctx); err != nil || info.Next[0] != 6 {
				t.Errorf("the topic holds [%v,%v): %v", info.First, info.Next, err)
			}
			if key, err := other.LastKey(ctx, 0, "file"); err != nil || key != "file/2" {
				t.Errorf("the last key is %q: %v", key, err)
			}
			if r, err := other.Append(ctx, 0, ids(9), "file/2"); err != nil || r != (tidemill.Range{First: 4, Next: 6}) {
				t.Errorf("a repeated key is at %v: %v", r, err)
			}
			for i, top := range []source.Topic{other, top} {
				if r, err := top.Append(ctx, 0, ids(6), ""); err != nil || r.First != int64(6+i) {
					t.Errorf("appended as %v: %v", r, err)
				}
			}
		})
	}
}

// TestEmptiedUnknown checks that no offset is reused after a log is emptied, even if its end was not stored in the
// bucket.
func TestEmptiedUnknown(t *testing.T) {
	b := start(t, broker.Config{})
	nc, ctx := connect(t, b), within(t, 30*time.Second)
	top := make1(t, stream(t, nc, nats.Config{}))
	if _, err := top.Append(ctx, 0, ids(1, 2, 3), ""); err != nil {
		t.Fatal(err)
	}
	js, st := log(t, nc)
	kv, err := js.KeyValue(ctx, nats.TopicsBucket)
	if err != nil {
		t.Fatal(err)
	}
	var noted string
	for noted == "" { // remove the stored end, to imitate a release that did not store it
		keys, err := kv.ListKeysFiltered(ctx, "e.>")
		if err != nil {
			t.Fatal(err)
		}
		for k := range keys.Keys() {
			noted = k
		}
	}
	if err := errors.Join(kv.Purge(ctx, noted), st.Purge(ctx)); err != nil {
		t.Fatal(err)
	}
	other := make1(t, stream(t, connect(t, b), nats.Config{}))
	r, err := other.Append(ctx, 0, ids(4), "")
	if err != nil || r.First < 3 {
		t.Errorf("appended as %v: %v", r, err)
	}
	if info, err := top.Info(ctx); err != nil || info.First[0] != r.First || info.Next[0] != r.Next {
		t.Errorf("the topic holds [%v,%v): %v", info.First, info.Next, err)
	}
}

// TestPurgedUnread checks that a reader returns an error if its next rows were purged, even if no row follows them.
func TestPurgedUnread(t *testing.T) {
	t.Parallel()
	b := start(t, broker.Config{})
	nc, ctx := connect(t, b), within(t, 30*time.Second)
	top := make1(t, stream(t, nc, nats.Config{PrefetchBytes: 4 << 20}))
	large := ids(make([]int64, 100_000)...)
	for range 8 {
		if _, err := top.Append(ctx, 0, large, ""); err != nil {
			t.Fatal(err)
		}
	}
	r, err := top.Reader(ctx, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := r.Next(ctx, 1); err != nil {
		t.Fatal(err)
	}
	_, st := log(t, nc)
	if err := st.Purge(ctx); err != nil {
		t.Fatal(err)
	}
	for {
		batch, err := r.Next(ctx, 100_000)
		if err != nil {
			if !errors.Is(err, tidemill.ErrNotFound) || !strings.Contains(err.Error(), "the first available offset is 800000") {
				t.Errorf("the reader ended at %d with: %v", r.Position(), err)
			}
			return
		}
		batch.Rows.Release()
	}
}

// TestMadeAgain checks that a reader of a deleted topic does not read from a new topic of the same name.
func TestMadeAgain(t *testing.T) {
	b := start(t, broker.Config{})
	ctx := within(t, 30*time.Second)
	top := make1(t, stream(t, connect(t, b), nats.Config{}))
	if _, err := top.Append(ctx, 0, ids(1, 2), ""); err != nil {
		t.Fatal(err)
	}
	r, err := top.Reader(ctx, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for range 2 {
		if _, err := r.Next(ctx, 1); err != nil {
			t.Fatal(err)
		}
	}
	s := stream(t, connect(t, b), nats.Config{})
	if err := s.Delete(ctx, "t"); err != nil {
		t.Fatal(err)
	}
	again := make1(t, s)
	for i := range int64(4) {
		if _, err := again.Append(ctx, 0, ids(100+i), ""); err != nil {
			t.Fatal(err)
		}
	}
	if batch, err := r.Next(ctx, 9); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("read %v of the next topic: %v", batch.Range, err)
	}
	if _, err := top.Reader(ctx, 0, 2); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("a reader of the former topic: %v", err)
	}
	if _, err := top.Append(ctx, 0, ids(7), ""); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("append to the former topic: %v", err)
	}
}
