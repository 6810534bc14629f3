package snapshot

import (
	"context"
	"slices"

	"gocloud.dev/blob"
)

// A large table that changes slowly reaches the limit on layers long before its changes reach its size. Writing it whole each time
// would cost far more than the changes did. Its newest layers are merged instead: the rows that they hold are written again, from memory.

// mergeFrom returns the position in a shard's base from which its blobs are merged: at least the newer half, and older ones of similar
// size. A merged layer is larger than the layers that follow it, so it is not merged again before there are many like it.
func mergeFrom(shard int, base []Blob) int {
	rows := func(i int) int64 {
		n, _ := base[i].rowsOf(shard)
		return n
	}
	from, sum := len(base), int64(0)
	for from > 1 && (from > len(base)/2 || rows(from-1)*int64(len(base)-from) <= 4*sum) {
		from--
		sum += rows(from)
	}
	return from
}

// mergeLayers prepares the merge of one table's layers, if a shard has reached the limit. It shortens the bases in shards, whose tables it
// may change, and returns the ids of the rows that have to be written again, by shard and ascending. All shards are merged at once,
// because they share their files. If a file cannot be read, nothing is merged, and the shards are written whole as they reach the limit.
func mergeLayers(ctx context.Context, b *blob.Bucket, t TableLayout, table int, shards []ShardImage) map[int][]uint64 {
	var live int64
	due := false
	for _, s := range shards {
		if s.Tables != nil && s.Tables[table].Rows != nil {
			live += int64(s.Tables[table].Rows.Len()) * rowBytes(t)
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
			from[s.Shard] = mergeFrom(s.Shard, base)
			files = KeepBlobs(files, base[from[s.Shard]:], s.Shard)
		}
	}
	rows, removed := map[int][]uint64{}, map[int][]uint64{}
	for _, info := range files {
		err := eachPage(ctx, b, info, t, func(p *tablePage) error {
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
