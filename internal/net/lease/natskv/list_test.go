package natskv

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// TestListMissesNothing checks that an entry that is being renewed during List appears exactly once in every result.
func TestListMissesNothing(t *testing.T) {
	t.Parallel()
	srv, _ := startServer(t, t.TempDir(), -1)
	open := func() *Store {
		s, err := Open(t.Context(), connect(t, srv), "leases", Options{TTL: time.Minute, Memory: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		return s
	}
	const keys, lists = 6, 400
	writer, reader := open(), open()
	stop := make(chan struct{})
	var renewing sync.WaitGroup
	for i := range keys {
		key := fmt.Sprintf("members.m%d", i)
		rev, err := writer.Create(t.Context(), key, []byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		renewing.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if rev, err = writer.Update(t.Context(), key, []byte("x"), rev); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range lists {
		all, err := reader.List(t.Context(), "members.")
		if err != nil {
			t.Fatal(err)
		}
		if len(all) != keys {
			t.Errorf("a list has %d entries of %d: %v", len(all), keys, all)
			break
		}
	}
	close(stop)
	renewing.Wait()
}

// silentOnce is a JetStream client whose first lookup of a bucket blocks until its context ends.
type silentOnce struct {
	jetstream.JetStream
	asked bool
}

func (s *silentOnce) KeyValue(ctx context.Context, bucket string) (jetstream.KeyValue, error) {
	if !s.asked {
		s.asked = true
		<-ctx.Done()
	}
	return s.JetStream.KeyValue(ctx, bucket)
}

func TestListRepeatsAnUnansweredRequest(t *testing.T) {
	t.Parallel()
	srv, _ := startServer(t, t.TempDir(), -1)
	s := open(t, connect(t, srv), "SILENT", Options{})
	if _, err := s.Create(t.Context(), "members.a", []byte("a")); err != nil {
		t.Fatal(err)
	}
	s.js = &silentOnce{JetStream: s.js}
	if got, err := s.List(t.Context(), "members."); err != nil || len(got) != 1 {
		t.Fatalf("got %v, %v; want one entry", got, err)
	}
}
