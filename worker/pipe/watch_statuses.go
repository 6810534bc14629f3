package pipe

import (
	"context"
	"maps"
	"slices"

	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// WatchStatuses calls changed with the status of all pipes, sorted by name, at the start and after each change. It leaves out the
// pipes whose records this program cannot read. It returns when ctx ends, and does not need Run.
func (t *Pipes) WatchStatuses(ctx context.Context, changed func([]wire.PipeStatus)) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	recordChanges, err := t.cfg.Records.Watch(ctx, wire.PipePrefix)
	if err != nil {
		return err
	}
	leaseChanges, err := t.cfg.Sessions.Watch(ctx, wire.PipePrefix)
	if err != nil {
		return err
	}
	records, leases, statuses := map[string]*Record{}, map[string]*lease.Entry{}, map[string]wire.PipeStatus{}
	for pendingWatches := 2; ; {
		var e lease.Entry
		var open bool
		select {
		case e, open = <-recordChanges:
			delete(records, e.Key)
			if rec, err := decodeRecord(e.Value); err == nil && !e.Deleted {
				records[e.Key] = rec
			}
		case e, open = <-leaseChanges:
			delete(leases, e.Key)
			if e.Key != "" && !e.Deleted {
				leases[e.Key] = &e
			}
		}
		switch {
		case !open:
			return nil
		case e.Key == "":
			pendingWatches--
		case records[e.Key] == nil:
			delete(statuses, e.Key)
		default:
			statuses[e.Key] = statusOf(records[e.Key], leases[e.Key])
		}
		if pendingWatches > 0 {
			continue
		}
		all := make([]wire.PipeStatus, 0, len(statuses))
		for _, key := range slices.Sorted(maps.Keys(statuses)) {
			all = append(all, statuses[key])
		}
		changed(all)
	}
}
