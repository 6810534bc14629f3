package nats

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/tidemill/tidemill/internal/stream/source"
)

func TestIndexForgetsOldKeys(t *testing.T) {
	const step, n = 1000, 3 * requestWindow / 1000
	prefix := func(i int) string { return fmt.Sprint(source.RequestPrefix, i) }
	for limit, held := range map[int]int{requestWindow: requestWindow/step + 1, 30: 30} {
		var x requestKeyIndex
		for i := range n {
			message := slices.Values([]storedAppend{{key: source.Key{Prefix: prefix(i), Number: int64(i)}}, {key: source.Key{Number: -1}}})
			x.add(uint64(1+i*step), message, limit)
			x.add(uint64(1+i*step), message, limit) // a second reader indexes the same message again
		}
		for i := range n {
			want := int64(i)
			if i < n-held {
				want = -1
			}
			if got := x.find(prefix(i)).number; got != want {
				t.Fatalf("limit %d: key %d of %d has number %d, want %d", limit, i, n, got, want)
			}
		}
		if len(x.keys) != held || len(x.newest) != held {
			t.Errorf("limit %d: %d keys and %d prefixes are held", limit, len(x.keys), len(x.newest))
		}
	}
}

// Callers that arrive during a read do not rely on it, and share the next one.
func TestSharedRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, reads, release := newSharedRead(), 0, make(chan struct{})
		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() {
				_ = s.do(t.Context(), func(context.Context) error {
					reads++
					<-release
					return nil
				})
			})
			synctest.Wait()
		}
		close(release)
		callers.Wait()
		if reads != 2 {
			t.Errorf("%d reads", reads)
		}
	})
}
