package source

import (
	"context"
	"time"
)

// An ExpiringTopic is a Topic of another system, which deletes rows by their age, regardless of Topic.Retain.
type ExpiringTopic interface {
	// Retention returns the age at which rows expire, or the largest Duration if they do not. known is false if the setting may not be
	// read.
	Retention(ctx context.Context) (d time.Duration, known bool, err error)
}
