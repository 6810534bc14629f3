package ps

import (
	"iter"
	"math/bits"
	"slices"
)

// # Incremental snapshots
//
//   - Rows are copied on write (ps/copy_on_write_table.go).
//   - A dirty bit marks each changed row (ps/changed_rows.go). The marked rows go into a new Arrow file, and the manifest also lists the
//     older files. A restore merges these layers.
//   - Each request names the last committed snapshot, so a failed attempt or a lost message does no harm.
//   - The digest is updated incrementally. A restore checks each shard's digest against the manifest, so a bug in the marking stops the job
//     before it trains on wrong state.
//   - Compaction (compaction_rule.go) rewrites a shard when its changes approach its live size. A restore reads at most twice the live
//     data.

// rowSet is a set of row numbers, typically the rows of a table that were inserted or changed since some point in time.
// The zero value is the empty set. It grows with the table and uses one bit per row.
//
// The method take swaps the set for an empty one, under the job's lock. The returned set no longer changes.
type rowSet struct {
	words []uint64
	n     int
}

// add inserts row into d and reports whether it was absent before.
func (d *rowSet) add(row int) bool {
	w, bit := row>>6, uint64(1)<<(row&63)
	if w >= len(d.words) {
		// Tables grow one row at a time, so grow the set by at least a quarter.
		d.words = append(d.words, make([]uint64, max(w+1-len(d.words), len(d.words)/4))...)
	}
	if d.words[w]&bit != 0 {
		return false
	}
	d.words[w] |= bit
	d.n++
	return true
}

// has reports whether row is in d.
func (d *rowSet) has(row int) bool {
	w := row >> 6
	return w < len(d.words) && d.words[w]&(1<<(row&63)) != 0
}

// remove takes row out of d.
func (d *rowSet) remove(row int) {
	if d.has(row) {
		d.words[row>>6] &^= 1 << (row & 63)
		d.n--
	}
}

// minus takes the rows of o out of d.
func (d *rowSet) minus(o *rowSet) {
	for i := range min(len(d.words), len(o.words)) {
		d.n -= bits.OnesCount64(d.words[i] & o.words[i])
		d.words[i] &^= o.words[i]
	}
}

// clone returns a copy of d.
func (d *rowSet) clone() rowSet { return rowSet{slices.Clone(d.words), d.n} }

// len returns the number of rows in d.
func (d *rowSet) len() int { return d.n }

// merge puts the rows of o into d.
func (d *rowSet) merge(o *rowSet) {
	if len(o.words) > len(d.words) {
		d.words = append(d.words, make([]uint64, len(o.words)-len(d.words))...)
	}
	for i, w := range o.words {
		d.n += bits.OnesCount64(w &^ d.words[i])
		d.words[i] |= w
	}
}

// drain returns the rows of d and leaves d empty. It allocates nothing: d grows again as rows
// are added.
func (d *rowSet) drain() *rowSet {
	t := *d
	*d = rowSet{}
	return &t
}

// rows yields the rows of d in ascending order.
func (d *rowSet) rows() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, w := range d.words {
			for ; w != 0; w &= w - 1 {
				if !yield(i<<6 + bits.TrailingZeros64(w)) {
					return
				}
			}
		}
	}
}

// changeSet records the insertions, updates and removals in a table since some point in time. A table updates every
// changes value that was passed to track, so several observers can watch it independently.
type changeSet struct {
	rows rowSet   // rows that were inserted or updated and still exist
	gone []uint64 // ids of removed rows, in order of removal; they may have been inserted again
	lost bool     // more than maxGone rows were removed, so the record is incomplete
}

// maxGone limits the number of removed ids that are recorded for a shard copy. The limit is needed because the owner is
// not notified when a copy is abandoned.
const maxGone = 1 << 20

func (c *changeSet) recordRemoval(row int, id uint64) {
	c.rows.remove(row)
	if c.lost = c.lost || len(c.gone) == maxGone; c.lost {
		c.gone = nil
		return
	}
	c.gone = append(c.gone, id)
}

// len returns the number of changed rows plus the number of removed ids.
func (c *changeSet) len() int { return c.rows.len() + len(c.gone) }

// drain returns the changes and leaves c empty.
func (c *changeSet) drain() *changeSet {
	t := *c
	*c = changeSet{}
	return &t
}
