package nats_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// A retry is recognized after its rows were purged: by a process that saw only earlier requests, and after a restart.
func TestRetriesAfterAPurge(t *testing.T) {
	for name, c := range map[string]struct {
		stream nats.Config
		topic  produce.Config
		purge  func(t *testing.T, s *nats.Stream) error
	}{
		"by age": {compact, produce.Config{Partitions: 3}, func(t *testing.T, s *nats.Stream) error {
			return s.DropExpiredRows(t.Context(), time.Now().Add(2*time.Hour))
		}},
		"for space": {nats.Config{}, produce.Config{}, func(t *testing.T, s *nats.Stream) error {
			_, err := s.DropRowsToFreeSpace(t.Context(), 1<<30, false)
			return err
		}},
		"at the start": {compact, produce.Config{}, func(t *testing.T, s *nats.Stream) error {
			_, err := s.DropRowsToFreeSpace(t.Context(), 1<<30, true)
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := broker.Config{Dir: t.TempDir(), Unsynced: true}
			b := start(t, dir)
			one, other, purger := stream(t, connect(t, b), c.stream), stream(t, connect(t, b), c.stream), stream(t, connect(t, b), c.stream)
			sendEvents(t, c.topic, 0, 10, one, other)
			for _, to := range []int{100, 400} {
				sendEvents(t, c.topic, 10, to, one)
				if err := errors.Join(purger.SetKeep(t.Context(), "t", source.Keep{Age: time.Hour, Room: true}), c.purge(t, purger)); err != nil {
					t.Fatal(err)
				}
				if messages, _ := messagesAndBytes(t, one); messages > 3 {
					t.Fatalf("%d messages are left", messages)
				}
			}
			if added := sendEvents(t, c.topic, 0, 410, other); added != 10 {
				t.Errorf("another process stored %d events", added)
			}
			if err := errors.Join(one.Close(), other.Close(), purger.Close(), b.Close()); err != nil {
				t.Fatal(err)
			}
			nc := connect(t, start(t, dir))
			s := stream(t, nc, c.stream)
			if added := sendEvents(t, c.topic, 0, 420, s); added != 10 {
				t.Errorf("%d events were stored after a restart", added)
			}
			if _, err := request(t.Context(), s, c.topic, "50", `{"id":-1}`); !errors.Is(err, tidemill.ErrExists) {
				t.Errorf("a different request under a purged key: %v", err)
			}
			js, _ := log(t, nc)
			kv, err := js.KeyValue(t.Context(), nats.TopicsBucket)
			// Close waits for the background writes of the partitions' ends, which could otherwise follow the deletion.
			if err = errors.Join(err, s.Close(), stream(t, nc, c.stream).Delete(t.Context(), "t")); err != nil {
				t.Fatal(err)
			}
			if keys, err := kv.Keys(t.Context()); !errors.Is(err, jetstream.ErrNoKeysFound) {
				t.Errorf("the deleted topic has left %v, %v", keys, err)
			}
		})
	}
}

// In a small bucket, the newest keys replace older ones, and leave space for the other entries.
func TestSavedKeysLeaveSpaceInTheBucket(t *testing.T) {
	const limit, requests = 200 << 10, 9000
	nc := connect(t, start(t, broker.Config{Unsynced: true}))
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	kv, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: nats.TopicsBucket, MaxBytes: limit})
	if err != nil {
		t.Fatal(err)
	}
	s := stream(t, nc, compact)
	sendEvents(t, produce.Config{}, 0, requests, s)
	if err := errors.Join(s.SetKeep(t.Context(), "t", source.Keep{Age: time.Hour}), s.DropExpiredRows(t.Context(), time.Now().Add(2*time.Hour))); err != nil {
		t.Fatal(err)
	}
	if status, err := kv.Status(t.Context()); err != nil || status.Bytes() > limit*6/10 {
		t.Errorf("%+v, %v", status, err)
	}
	if res, err := request(t.Context(), stream(t, nc, compact), produce.Config{}, fmt.Sprint(requests-500), fmt.Sprintf(`{"id":%d}`, requests-500)); err != nil || res.Skipped != 1 {
		t.Errorf("%+v, %v", res, err)
	}
}
