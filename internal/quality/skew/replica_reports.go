package skew

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
)

const (
	// reportLasts is how long a replica's last report counts. After that time without requests, a model has none.
	reportLasts = 24 * time.Hour
	// readEvery is the shortest time between two reads of all reports.
	readEvery = 500 * time.Millisecond
)

func reportKeyPrefix(model string) string {
	return wire.RequestsPrefix + strings.ReplaceAll(model, ".", "=") + "."
}

// PublishReplicaReport stores the report of one replica on a model's requests. The replica's name must be valid in a key.
func PublishReplicaReport(ctx context.Context, sessions lease.Store, model, replica string, r *RequestColumnStats) error {
	value, err := json.Marshal(r)
	if err != nil {
		return err
	}
	store, key := sessions.Lasting(reportLasts), reportKeyPrefix(model)+replica
	e, err := store.Get(ctx, key)
	if errors.Is(err, tidemill.ErrNotFound) {
		_, err = store.Create(ctx, key, value)
	} else if err == nil {
		_, err = store.Update(ctx, key, value, e.Revision)
	}
	return err
}

// DeleteReports deletes all reports on a model's requests.
func DeleteReports(ctx context.Context, sessions lease.Store, model string) error {
	entries, err := sessions.List(ctx, reportKeyPrefix(model))
	for _, e := range entries {
		err = errors.Join(err, sessions.Delete(ctx, e.Key, e.Revision))
	}
	return err
}

// ReportReader reads the replicas' reports. It is safe for concurrent use.
type ReportReader struct {
	Sessions lease.Store

	mu      sync.Mutex
	read    time.Time
	entries []lease.Entry
}

// MergedReport returns the sum of the reports on a model, or nil if it has no requests. If the store cannot be read, the last
// reports that were read count.
func (r *ReportReader) MergedReport(ctx context.Context, model string) *RequestColumnStats {
	r.mu.Lock()
	if time.Since(r.read) >= readEvery {
		if entries, err := r.Sessions.List(ctx, wire.RequestsPrefix); err == nil {
			r.entries = entries
		}
		r.read = time.Now()
	}
	entries := r.entries
	r.mu.Unlock()
	var all []*RequestColumnStats
	prefix := reportKeyPrefix(model)
	for _, e := range entries {
		if report := new(RequestColumnStats); strings.HasPrefix(e.Key, prefix) && json.Unmarshal(e.Value, report) == nil {
			all = append(all, report)
		}
	}
	return mergeRequestStats(all)
}
