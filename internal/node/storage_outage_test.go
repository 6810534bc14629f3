package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// unresponsiveStore is a lease store whose stream stops responding at a given time.
type unresponsiveStore struct {
	lease.Store
	from time.Time
}

func (m unresponsiveStore) Incarnation(ctx context.Context) (string, error) {
	if time.Now().Before(m.from) {
		return "x", nil
	}
	<-ctx.Done()
	return "", ctx.Err()
}

// A read-only request fails a few seconds after the stream stops responding. A request that is merely slow does not
// fail.
func TestQuestionsOutliveNoStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memblob.OpenBucket(nil)
		defer b.Close()
		n := &Node{bucket: b, records: unresponsiveStore{from: time.Now().Add(30 * time.Second)}}
		request := func(takes time.Duration) (time.Duration, error) {
			began := time.Now()
			_, err := runUnlessStorageOutage(t.Context(), n, func(ctx context.Context) (int, error) {
				retry.Sleep(ctx, takes)
				return 0, ctx.Err()
			})
			return time.Since(began), err
		}
		if took, err := request(20 * time.Second); err != nil || took != 20*time.Second {
			t.Errorf("while all answer: %v after %v", err, took)
		}
		if took, err := request(time.Hour); !errors.Is(err, errNoStream) || !errors.Is(err, tidemill.ErrUnavailable) || took > 15*time.Second {
			t.Errorf("when the stream falls silent after 10 s: %v after %v", err, took)
		}
	})
}
