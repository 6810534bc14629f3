package predict

import (
	"errors"
	"fmt"
	"math/bits"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A table is a sparse table together with the rule for ids that have no row. It is immutable.
type table struct {
	rows  *sparse.Table
	spec  tidemill.TableSpec
	seed  uint64
	name  uint64 // the hash of the table's name
	full  []bool // whether each shard has reached the table's row limit; nil if there is no limit
	fades bool   // whether the table has the rule engine.DecayingCountRule, and thus no fallback rows
}

// newTable builds a table from f, layered on top of below, which may be nil.
func newTable(f *snapshot.Frozen, below *sparse.Table, s *tidemill.Spec, pause sparse.Pause) (*table, error) {
	t := &table{rows: f.Stack, spec: f.TableSpec, seed: s.Seed, name: tidemill.Hash(f.Name), fades: task.FadingRows.In(s)}
	if t.rows != nil {
		return t, nil
	}
	var err error
	if t.rows, err = below.Push(f.Rows().Run(), pause); errors.Is(err, sparse.ErrOrder) {
		var sorted snapshot.Frozen
		if sorted, err = f.Ascending(); err == nil {
			t.rows, err = below.Push(sorted.Rows().Run(), pause)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("table %q: %w", f.Name, err)
	}
	return t, nil
}

// markShardsAtRowLimit finds the shards that have reached the table's row limit. held is the number of rows in each shard, or nil
// to count them.
func (t *table) markShardsAtRowLimit(shards int, held []int64, pause sparse.Pause) {
	if t.spec.MaxRows == 0 {
		return
	}
	if len(held) != shards {
		held = t.rows.ShardRows(shards, pause)
	}
	t.full = make([]bool, shards)
	for s, rows := range held {
		t.full[s] = rows >= max(1, t.spec.MaxRows/int64(shards))
	}
}

// gather writes the rows of ids to dst [len(ids) × dim]. An id without a row gets its initial values or, if its shard is full, the
// shard's fallback row.
func (t *table) gather(dst []float32, ids []uint64) {
	dim := t.spec.Dim
	for len(ids) > 0 {
		n := min(sparse.Batch, len(ids))
		for missing := t.rows.Lookup(dst, ids[:n]); missing != 0; missing &= missing - 1 {
			i := bits.TrailingZeros64(missing)
			id, out := ids[i], dst[i*dim:][:dim]
			if t.full != nil {
				if s := tidemill.ShardOf(id, len(t.full)); t.full[s] {
					if t.fades {
						engine.WriteRowForUnadmittedID(out)
						continue
					}
					if id = sparse.FallbackRowID(s); t.rows.Lookup(out, []uint64{id}) == 0 {
						continue
					}
				}
			}
			t.spec.Init.Fill(out, t.seed, t.name, id, 0)
		}
		dst, ids = dst[n*dim:], ids[n:]
	}
}
