package snapshot

import (
	"context"
	"slices"

	"gocloud.dev/blob"
)

// A large table that changes slowly reaches the limit on layers long before its changes add up to its size. Rewriting
// it in full each time would cost far more than writing the changes did. So its newest layers are merged instead: their
// rows are written again, from memory.

// firstBlobToMerge returns the index of the first blob in a shard's base to merge. The merge covers at least the newer half,
// plus older blobs of similar size. A merged layer is larger than the layers after it, so it is not merged again until
// many of its size exist.
func firstBlobToMerge(shard int, base []Blob) int {
	rows := func(i int) int64 {
		n, _ := base[i].shardRowCount(shard)
		return n
	}
	from, sum := len(base), int64(0)
	for from > 1 && (from > len(base)/2 || rows(from-1)*int64(len(base)-from) <= 4*sum) {
		from--
		sum += rows(from)
	}
	return from
}

// planLayerMerge prepares the merge of one table's layers if a shard has reached the limit on layers. It shortens the
// table's Base in each shard image, in place, and returns the sorted ids of the rows to rewrite for each shard. All
// shards are merged at once, because they share files. If a file cannot be read, nothing is merged, and each shard is
// rewritten in full when it reaches the limit.
func planLayerMerge(ctx context.Context, b *blob.Bucket, t TableLayout, table int, shards []FrozenShard) map[int][]uint64 {
	var live int64
	due := false
	for _, s := range shards {
		if s.Tables != nil && s.Tables[table].Rows != nil {
			live += int64(s.Tables[table].Rows.Len()) * storedRowSize(t)
			due = due || len(s.Tables[table].Base) >= limits.Layers
		}
	}
	if !due || live < limits.Merged {
		return nil
	}
	var files []Blob
	from := map[int]int{}
	for _, s := range shards {
		if s.Tables != nil && s.Tables[table].Rows != nil && len(s.Tables[table].Base) > limits.Layers/2 {
			base := s.Tables[table].Base
			from[s.Shard] = firstBlobToMerge(s.Shard, base)
			files = AppendReusedBlobs(files, base[from[s.Shard]:], s.Shard)
		}
	}
	rows, removed := map[int][]uint64{}, map[int][]uint64{}
	for _, info := range files {
		err := forEachTableBatch(ctx, b, info, t, new(blobBuffers), func(p *decodedTableBatch) error {
			ids := rows
			if p.rows == nil {
				ids = removed
			}
			ids[p.shard] = append(ids[p.shard], p.ids...)
			return nil
		})
		if err != nil {
			return nil
		}
	}
	for _, s := range shards {
		if n, merged := from[s.Shard]; merged {
			image := &s.Tables[table]
			image.Base, image.Removed = image.Base[:n], slices.Concat(image.Removed, removed[s.Shard])
			slices.Sort(rows[s.Shard])
			rows[s.Shard] = slices.Compact(rows[s.Shard])
		}
	}
	return rows
}
