package jobrecord

import (
	"bytes"
	"context"
	"log/slog"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/upgrade"
)

// Follow decodes the job records that a watch delivers, and sends each to all channels, until the watch or ctx ends.
//
// Unless the flag all is set, Follow skips a job's records until one of them mentions the given member. In a large
// cluster most jobs run on other nodes, and decoding every record on every node would be expensive. A parameter server
// needs all records, because it is asked to adopt a shard before the record mentions it.
func Follow(ctx context.Context, entries <-chan lease.Entry, member string, all bool, log *slog.Logger, to ...chan<- tidemill.Assignment) {
	name := []byte(member) // Member ids are valid in lease keys, so they contain no character that JSON would escape.
	named := map[string]bool{}
	for {
		var e lease.Entry
		select {
		case <-ctx.Done():
			return
		case next, ok := <-entries:
			e = next
			if !ok {
				return
			}
		}
		if e.Deleted || e.Key == "" {
			continue
		}
		if !all && !named[e.Key] && !bytes.Contains(e.Value, name) {
			continue
		}
		a, format, err := decodeWithFormat(e.Value)
		if err != nil {
			log.Error("a job record cannot be read", "key", e.Key, "err", err)
			continue
		}
		if upgrade.IsTrainedByOtherRules(format, &a) {
			continue
		}
		named[e.Key] = true
		if tidemill.JobOver(a.State) {
			delete(named, e.Key)
		}
		for _, c := range to {
			select {
			case c <- a:
			case <-ctx.Done():
				return
			}
		}
	}
}
