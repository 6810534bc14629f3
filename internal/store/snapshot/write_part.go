package snapshot

import (
	"context"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/cores"
)

// # Further entries of an aux file
//
//   - recent: the latest rows of a model with trees.
//   - progress: the state of progressive validation. It has format 1, or 2 if examples have weights other than 1. In format 2 the counts
//     are sums of weights, which older programs cannot read. Format 3 has incidents. Its label type is regression with baseline for a
//     forecast without one_series_scale, and likelihood with baseline for a recommender. Their sums of scores are those of the baseline's
//     losses.
//   - admission-TT: the counts of ids without a row, if table TT admits rows by count or by probability. It holds the number of sightings
//     since the counters were last halved and the number of declined sightings, 8 bytes each, followed by the counters.
//   - sweeps: a JSON list with {rows, earliest, watermark, swept} for each partition, which decides when pages expire (ps/sweep_pages.go).
//   - Other names belong to the parameter server.

// Kinds of blob.
const (
	KindTable      = "table"
	KindDense      = "dense"
	KindAux        = "aux"
	KindRemoved    = "removed"    // ids of a table's deleted rows
	KindTransforms = "transforms" // this kind and the following ones occur only in versions
	KindSchema     = "schema"
	KindProbes     = "probes"
	KindExpected   = "expected"
)

// Blob describes one stored file, with the size and checksums needed to verify it.
type Blob struct {
	Name   string `json:"name"` // full key of the blob in the store
	Kind   string `json:"kind"`
	Table  string `json:"table,omitempty"` // table name; set only for KindTable and KindRemoved
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"` // checksum in lower-case hexadecimal
	// XXH3 is the 128-bit XXH3 checksum as 32 hexadecimal digits, high word first. Restores verify it instead of
	// SHA256, because it is ten times faster. It is empty for files written by older programs.
	XXH3 string `json:"xxh3,omitempty"`
	Rows int64  `json:"rows,omitempty"`
	// Shards lists, in ascending order, the shards whose rows in the file are current. A file from an older snapshot
	// may also hold shards that have since been rewritten in full.
	Shards []int `json:"shards,omitempty"`
	// ShardRows holds the file's row count for each element of Shards. It is set only for tables.
	ShardRows []int64 `json:"shard_rows,omitempty"`
}

// Part is one parameter server's contribution to a snapshot.
type Part struct {
	Shards []int `json:"shards"` // shards whose complete state is in this part, in ascending order
	// Blobs lists the table blobs in layout order, then the dense blob, then the aux blob. Empty blobs are omitted. A
	// table's blobs are sorted by name, which puts older snapshots first. If several blobs hold the same row of a
	// shard, the last one wins.
	Blobs []Blob `json:"blobs"`
	// Digest covers the shards' rows, their blocks and the AuxTransforms entry.
	Digest Digest `json:"digest"`
	// Digests holds the digest of each element of Shards. Their sum is Digest.
	Digests []Digest `json:"digests,omitempty"`
}

// writers returns the number of blobs that may have unwritten rows in memory at the same time. They leave half of a large
// machine to training.
func writers() int { return min(max(4, cores.Count()/2), 16) }

// openFiles returns the number of blobs of a part that are written concurrently. Most of them are waiting for the disk
// at any time.
func openFiles() int { return 3 * writers() }

// WritePart writes the state of shards under prefix, and returns the Part for the manifest. Rows in a table's base are
// not written again, unless the shard has so many changes that it is rewritten in full (see CompactionLimits.Compact) or its
// layers are merged (see planLayerMerge). Tables are split into blobs of about groupBytes. All dense tensors go into one
// blob, and all aux entries into another.
//
// The same state gives the same bytes, whatever the order of rows and shards. Blobs are never overwritten. An existing
// blob with the same bytes counts as written, so a failed WritePart can be retried. Only a manifest refers to the
// blobs, so a failed WritePart leaves garbage but causes no damage.
//
// The error wraps tidemill.ErrInvalid if an image does not fit the layout, and tidemill.ErrExists if a blob exists with
// different bytes. WritePart uses a few megabytes per writer, memory for the ids of the shards being written, and at
// most 2*backlog bytes for data waiting to be hashed.
func WritePart(ctx context.Context, b *blob.Bucket, prefix string, l Layout, shards []FrozenShard) (Part, error) {
	if err := l.Validate(); err != nil {
		return Part{}, err
	}
	shards = slices.SortedFunc(slices.Values(shards), func(a, b FrozenShard) int { return a.Shard - b.Shard })
	part := Part{Shards: make([]int, len(shards)), Digests: make([]Digest, len(shards))}
	for i, s := range shards {
		if s.Shard < 0 || s.Shard > 1<<16-1 {
			return Part{}, tidemill.Invalid("shard %d", "shards are 0 to 65535", s.Shard)
		}
		if i > 0 && s.Shard == shards[i-1].Shard {
			return Part{}, tidemill.Invalid("shard %d is given twice", "give each shard once", s.Shard)
		}
		if n := len(s.Tables); n != 0 && n != len(l.Tables) {
			return Part{}, tidemill.Invalid("shard %d has %d tables, the layout %d", "give all tables, or none", s.Shard, n, len(l.Tables))
		}
		part.Shards[i], shards[i].Tables = s.Shard, slices.Clone(s.Tables) // cloned because planLayerMerge modifies the tables
	}

	// Each blob has its own result slot, so that the manifest does not depend on which goroutine finishes first.
	to := newBucketAndHasher(b)
	tables := make([]tableWritePlan, len(l.Tables))
	rest := make([]Blob, 2)
	dense, aux := make([]Digest, len(shards)), make([]Digest, len(shards))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(openFiles())
	g.Go(func() error {
		rest[0] = Blob{Name: prefix + "dense.arrow", Kind: KindDense}
		out := newArrowBlobWriter(gctx, to, denseSchema(), &rest[0])
		return out.close(writeDenseBlocks(out, l, shards, dense))
	})
	g.Go(func() error {
		rest[1] = Blob{Name: prefix + "aux.arrow", Kind: KindAux}
		out := newArrowBlobWriter(gctx, to, auxEntrySchema(), &rest[1])
		return out.close(writeAuxEntries(out, shards, aux))
	})
	memory := newRowWriters()
	for i, t := range l.Tables {
		tables[i] = planTableWrite(t, i, prefix, shards, planLayerMerge(gctx, b, t, i, shards))
		for _, p := range tables[i].pieces {
			g.Go(func() error { return p.write(gctx, to, t, tables[i].sums, memory) })
		}
	}
	if err := g.Wait(); err != nil {
		return Part{}, err
	}
	to.sums.finish()
	for i := range shards {
		sum := &part.Digests[i]
		sum.Add(dense[i])
		sum.Add(aux[i])
		for _, t := range tables {
			sum.Add(t.sums[i])
		}
		part.Digest.Add(*sum)
	}
	for _, t := range tables {
		part.Blobs = append(part.Blobs, t.blobs()...)
	}
	for _, blob := range rest {
		if blob.Rows > 0 {
			part.Blobs = append(part.Blobs, blob)
		}
	}
	return part, nil
}

// Base returns the blobs that hold a table's rows in a shard, oldest first. Once a manifest with p is committed, they
// are the FrozenShardTable.Base for the next snapshot.
func (p *Part) Base(shard int, table string) []Blob {
	var out []Blob
	for _, b := range p.Blobs {
		if (b.Kind == KindTable || b.Kind == KindRemoved) && b.Table == table && slices.Contains(b.Shards, shard) {
			out = append(out, b)
		}
	}
	return out
}

// Rows estimates the number of rows that a table has in a shard, as the row count of its largest blob.
func (p *Part) Rows(shard int, table string) int {
	var most int64
	for _, b := range p.Blobs {
		if b.Kind == KindTable && b.Table == table {
			n, _ := b.shardRowCount(shard)
			most = max(most, n)
		}
	}
	return int(most)
}

// denseBatch is the number of blocks in one record batch.
const denseBatch = 64

// writeDenseBlocks writes the blocks of all shards, and adds them to each shard's entry in digests.
func writeDenseBlocks(out *arrowBlobWriter, l Layout, shards []FrozenShard, digests []Digest) error {
	type key struct{ tensor, block int }
	seen := map[key]bool{}
	for i, s := range shards {
		blocks := slices.SortedFunc(slices.Values(s.Blocks), func(a, b Block) int {
			if a.Tensor != b.Tensor {
				return a.Tensor - b.Tensor
			}
			return a.Block - b.Block
		})
		for _, k := range blocks {
			if err := l.checkBlob(k); err != nil {
				return tidemill.Invalid("shard %d: %v", "give blocks that match the layout", s.Shard, err)
			}
			if seen[key{k.Tensor, k.Block}] {
				return tidemill.Invalid("block %d of tensor %q is given twice", "give each block once", k.Block, l.Tensors[k.Tensor].Name)
			}
			seen[key{k.Tensor, k.Block}] = true
			digests[i].AddBlock(tidemill.Hash(l.Tensors[k.Tensor].Name), k)
		}
		for chunk := range slices.Chunk(blocks, denseBatch) {
			if err := out.writeBatch(s.Shard, denseColumns(l, s.Shard, chunk)...); err != nil {
				return err
			}
		}
	}
	return nil
}

func denseColumns(l Layout, shard int, blocks []Block) []arrow.Array {
	n := len(blocks)
	var (
		shards                 = make([]uint16, n)
		names                  = make([][]byte, n)
		block                  = make([]int32, n)
		first                  = make([]int64, n)
		at                     = make([]uint64, n)
		weight, state, average = make([][]float32, n), make([][]float32, n), make([][]float32, n)
	)
	for i, k := range blocks {
		shards[i], names[i] = uint16(shard), []byte(l.Tensors[k.Tensor].Name)
		block[i], first[i], at[i] = int32(k.Block), int64(l.Tensors[k.Tensor].BlockStart(k.Block)), k.At
		weight[i], state[i], average[i] = k.Weight, k.State, k.Average
	}
	return []arrow.Array{uint16Array(shards), textArray(arrow.BinaryTypes.String, names...), int32Array(block), int64Array(first),
		floatListArray(weight), floatListArray(state), floatListArray(average), uint64Array(at)}
}

// writeAuxEntries writes the aux entries, one per record batch. The 2 GiB limit of an Arrow binary column then applies to each
// entry, not to their total.
func writeAuxEntries(out *arrowBlobWriter, shards []FrozenShard, digests []Digest) error {
	for i, s := range shards {
		for _, name := range slices.Sorted(maps.Keys(s.Aux)) {
			data := s.Aux[name]
			if name == "" || len(name) > 256 || !utf8.ValidString(name) || int64(len(data)) > maxAux {
				return tidemill.Invalid("aux %q of shard %d has %d bytes", "name it with 1 to 256 bytes of UTF-8 and keep it below 1 GiB", TruncateText(name), s.Shard, len(data))
			}
			if name == AuxTransforms {
				digests[i].AddAux(name, data)
			}
			err := out.writeBatch(s.Shard, uint16Array([]uint16{uint16(s.Shard)}),
				textArray(arrow.BinaryTypes.String, []byte(name)), textArray(arrow.BinaryTypes.Binary, data))
			if err != nil {
				return err
			}
		}
	}
	return nil
}

const maxAux = 1 << 30
