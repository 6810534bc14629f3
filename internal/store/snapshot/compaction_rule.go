package snapshot

// Every snapshot writes only the rows that changed. Older blobs stay in use until a restore would have to read too much
// data. The shard is then rewritten in full, and no longer needs its older blobs.

// storedRowSize returns the size of one row of the table in a file.
func storedRowSize(t TableLayout) int64 { return 4*int64(t.Width()) + 10 }

// CompactionStats describes one shard of one table, so that CompactionLimits.Compact can decide whether to rewrite it in full.
type CompactionStats struct {
	Shard         int
	Rows, Changed int64
	Base          []Blob
}

// CompactionLimits are the thresholds at which unchanged rows are rewritten.
type CompactionLimits struct {
	// Layers limits the number of blobs that hold one shard of a table. Shard s may have Layers + s mod Spread blobs,
	// so that the shards do not all reach the limit at once.
	Layers, Spread int
	// Slack is the number of bytes by which a table's files may exceed twice the size of its current rows. It allows
	// for the fixed overhead of each file.
	Slack int64
	// Small is the size in bytes of a table's current rows below which the table is always written in full, because an
	// extra file would cost more.
	Small int64
	// Merged is a threshold on the size of a table's current rows, in bytes. A table of at least this size has its
	// newest layers merged (see planLayerMerge) instead of being rewritten in full.
	Merged int64
}

// limits holds the CompactionLimits that WritePart uses.
var limits = CompactionLimits{Layers: 48, Spread: 16, Slack: 256 << 10, Small: 64 << 10, Merged: 16 << 20}

// Compact decides which shards of a table are written in full. rowBytes is the size of a row. It selects:
//   - shards without a base;
//   - shards whose changes since the last full write reach a fraction of their live size. The fraction is between a
//     half and one and differs by shard, so that they are not all due in the same snapshot;
//   - shards with too many layers;
//   - all shards, if the table is small, or if a restore would otherwise read more than twice the live size, counting
//     every retained blob in full.
func (l CompactionLimits) Compact(rowBytes int64, shards []CompactionStats) []bool {
	whole := make([]bool, len(shards))
	var live int64
	for i, c := range shards {
		size := c.Rows * rowBytes
		live += size
		changes := c.Changed * rowBytes
		for k := 1; k < len(c.Base); k++ {
			b := &c.Base[k]
			if n, ok := b.shardRowCount(c.Shard); ok && b.Rows > 0 {
				changes += int64(float64(b.Bytes) * float64(n) / float64(b.Rows))
			} else {
				changes += b.Bytes / int64(max(1, len(b.Shards)))
			}
		}
		whole[i] = len(c.Base) == 0 || float64(changes) >= compactionThreshold(c.Shard)*float64(size) ||
			len(c.Base) >= l.Layers+c.Shard%l.Spread
	}
	var read int64
	counted := map[string]bool{}
	for i, c := range shards {
		if whole[i] {
			read += c.Rows * rowBytes
			continue
		}
		read += c.Changed * rowBytes
		for k := range c.Base {
			if b := &c.Base[k]; !counted[b.Name] {
				counted[b.Name] = true
				read += b.Bytes
			}
		}
	}
	if live < l.Small || read > 2*live+l.Slack {
		for i := range whole {
			whole[i] = true
		}
	}
	return whole
}

// compactionThreshold returns the fraction of changed data at which a shard is rewritten in full. Multiples of the golden ratio
// modulo 1 spread the shards evenly over [0.5, 1).
func compactionThreshold(shard int) float64 {
	return 0.5 + 0.5*float64(uint32(shard)*2654435769)/(1<<32)
}
