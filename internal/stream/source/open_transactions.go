package source

import (
	"context"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// A TransactionalTopic is a Topic whose Info.Next stops at the first open transaction, although acknowledged rows may follow.
type TransactionalTopic interface {
	// WrittenEnd returns the end of each partition, including open transactions and the rows behind them.
	WrittenEnd(ctx context.Context) (tidemill.Cut, error)
}

// AwaitCommitted returns the topic's Info once all rows that had been acknowledged at the call can be read. Use it before concluding
// anything from the absence of a row. While a transaction is in the way, it calls waiting, which may be nil.
func AwaitCommitted(ctx context.Context, topic Topic, waiting func()) (Info, error) {
	var written tidemill.Cut
	if t, ok := topic.(TransactionalTopic); ok {
		var err error
		if written, err = t.WrittenEnd(ctx); err != nil {
			return Info{}, err
		}
	}
	for wait := (retry.Backoff{First: 10 * time.Millisecond, Most: 500 * time.Millisecond}); ; {
		info, err := topic.Info(ctx)
		if err != nil || info.Next.Max(written).Rows() == info.Next.Rows() {
			return info, err
		}
		if waiting != nil {
			waiting()
		}
		if !wait.Wait(ctx) {
			return Info{}, ctx.Err()
		}
	}
}
