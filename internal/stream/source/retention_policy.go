package source

import (
	"context"
	"time"
)

// Keep is a topic's retention policy. The zero value keeps all rows as long as storage is available.
type Keep struct {
	Age   time.Duration // rows older than this are deleted; 0 means no age limit
	Bytes int64         // size limit for all partitions together, above which the oldest rows are deleted; 0 means no limit
	Room  bool          // whether the oldest rows, even unread ones, are deleted when other topics need space
}

// StreamWithRetention is a Stream that supports a retention policy per topic. Regardless of the policy, rows are kept until every
// live job has trained on them.
type StreamWithRetention interface {
	SetKeep(ctx context.Context, topic string, k Keep) error
	Keep(ctx context.Context, topic string) (Keep, error)
}
