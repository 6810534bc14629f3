package skew

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// rowIdentity recognizes a row of the job's topic among the events that replicas follow.
type rowIdentity struct {
	hash    uint64
	earlier int // number of earlier rows with the same hash
}

// rowIdentityAssigner numbers the rows of one log.
type rowIdentityAssigner struct {
	columns []string
	timed   bool // whether the time is part of the hash
	seen    map[uint64]int
	reader  feature.Reader
}

// newRowIdentityAssigner identifies rows by updates.id, or else by their time and the columns that the windows over events read.
func newRowIdentityAssigner(s *tidemill.Spec, plan *windowed.Plan) *rowIdentityAssigner {
	ids := &rowIdentityAssigner{seen: map[uint64]int{}, timed: !windowed.CountsFirstRecordOnly(s)}
	if !ids.timed {
		ids.columns = s.Updates.ID
		return ids
	}
	if _, others, err := plan.Split(); err == nil && others != nil {
		plan = others
	}
	for _, f := range plan.Needs() {
		ids.columns = append(ids.columns, f.Name)
	}
	return ids
}

// identifyNextRows returns the identities of the log's next rows, which have the given times.
func (ids *rowIdentityAssigner) identifyNextRows(rows arrow.RecordBatch, times []int64) []rowIdentity {
	all, keys := make([]rowIdentity, len(times)), make([]uint64, len(times))
	for _, name := range ids.columns {
		at := rows.Schema().FieldIndices(name)
		if len(at) == 0 || ids.reader.Keys(keys, 1, rows.Column(at[0])) != nil {
			continue
		}
		for i, key := range keys {
			all[i].hash = tidemill.Mix(all[i].hash ^ key)
		}
	}
	for i := range all {
		id := &all[i]
		if ids.timed {
			id.hash = tidemill.Mix(id.hash ^ uint64(times[i])) //nolint:gosec // only the bits matter
		}
		id.earlier = ids.seen[id.hash]
		ids.seen[id.hash]++
	}
	return all
}
