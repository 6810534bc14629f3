package nats_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// A producer outlives a stream that is replaced by its backup. It must neither leave a gap nor use offsets of the lost stream.
func TestProducerOutlivesARestore(t *testing.T) {
	ctx := within(t, time.Minute)
	address, live, backup := brokertest.FreeAddress(t), t.TempDir(), t.TempDir()
	var b *broker.Broker
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	start := func(dir string) {
		var err error
		b, err = broker.Start(broker.Config{Dir: dir, Listen: address})
		check(err)
	}
	add := func(top source.Topic, key string, v ...int64) tidemill.Range {
		t.Helper()
		r, err := top.Append(ctx, 0, ids(v...), key)
		check(err)
		return r
	}
	start(live)
	t.Cleanup(func() { _ = b.Close() })
	cfg := nats.Config{AttemptTimeout: 2 * time.Second}
	top := make1(t, stream(t, dial(t, b.URL()), cfg))
	add(top, "in/0..1", 0)
	check(b.Close())
	check(os.CopyFS(backup, os.DirFS(live)))
	start(live)
	add(top, "in/1..2", 1)
	add(top, "in/2..3", 2)
	check(b.Close())
	start(backup)

	// Give the restored log as many messages as the lost log had, but with more rows.
	other, err := stream(t, dial(t, b.URL()), cfg).Open(ctx, "t")
	check(err)
	add(other, "", 10, 11)
	add(other, "", 12, 13)
	if _, err := top.Append(ctx, 0, ids(3), "in/3..4"); !errors.Is(err, tidemill.ErrConflict) {
		t.Errorf("an append that follows lost rows: %v", err)
	}
	if key, err := other.LastKey(ctx, 0, "in"); key != "in/1" || err != nil {
		t.Errorf("the last key is %q, %v", key, err)
	}
	if r := add(top, "in/1..3", 1, 2); r != (tidemill.Range{First: 5, Next: 7}) {
		t.Errorf("the lost rows are appended again at %v", r)
	}
}

// A producer of an earlier release may store a key in the bucket of a restored stream that never had the key's rows.
func TestNotedKeyWithoutRows(t *testing.T) {
	ctx := within(t, time.Minute)
	b, err := broker.Start(broker.Config{Dir: t.TempDir(), Listen: brokertest.FreeAddress(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	nc := dial(t, b.URL())
	first := stream(t, nc, nats.Config{})
	if _, err := make1(t, first).Append(ctx, 0, ids(0), "in/0..1"); err != nil {
		t.Fatal(err)
	}
	first.Close() // Close waits until the key is stored in the bucket
	js, _ := jetstream.New(nc)
	kv, err := js.KeyValue(ctx, nats.TopicsBucket)
	if err != nil {
		t.Fatal(err)
	}
	keys, _ := kv.Keys(ctx)
	noted := 0
	for _, key := range keys {
		if strings.HasPrefix(key, "k.") {
			if _, err := kv.Put(ctx, key, []byte(`{"prefix":"in","number":9,"rows":{"first":8,"next":9}}`)); err != nil {
				t.Fatal(err)
			}
			noted++
		}
	}
	top, err := stream(t, nc, nats.Config{}).Open(ctx, "t")
	if err != nil || noted != 1 {
		t.Fatalf("%d keys are noted: %v", noted, err)
	}
	if key, err := top.LastKey(ctx, 0, "in"); key != "in/1" || err != nil {
		t.Errorf("the last key is %q, %v", key, err)
	}
}
