package snapshot

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
)

// groupBytes is the minimum size of a table's blob, except for the last one. It is small enough that several blobs can
// be written concurrently and that a few shards can be rewritten without the others. It is large enough that a small
// job has one file per table.
const groupBytes = 16 << 20

// rowsPerRecordBatch returns the number of rows of width floats in one record batch: 65536, or fewer if they would exceed 4 MiB.
func rowsPerRecordBatch(width int) int { return max(1, min(1<<16, (4<<20)/(4*width))) }

// tableWritePlan describes how one table of a part is written.
type tableWritePlan struct {
	kept   []Blob         // blobs of older snapshots that are still needed
	pieces []*plannedBlob // new blobs to write
	sums   []Digest       // digest of each shard's rows, indexed by the shard's position in the part
}

// plannedBlob is one new blob of a table.
type plannedBlob struct {
	table  int
	blob   Blob
	shards []shardWritePlan
}

type shardWritePlan struct {
	at      int // position of the shard in the part
	image   FrozenShard
	whole   bool
	rewrite []uint64 // sorted ids of unchanged rows that a layer merge rewrites
}

// blobs returns the blobs that a restore of the table needs, sorted by name.
func (p *tableWritePlan) blobs() []Blob {
	out := p.kept
	for _, q := range p.pieces {
		if q.blob.Rows > 0 {
			out = append(out, q.blob)
		}
	}
	slices.SortFunc(out, func(a, b Blob) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// planTableWrite decides which rows of a table are written, and into which blobs. rewrite is the result of planLayerMerge.
func planTableWrite(t TableLayout, table int, prefix string, shards []FrozenShard, rewrite map[int][]uint64) tableWritePlan {
	p := tableWritePlan{sums: make([]Digest, len(shards))}
	var in []CompactionStats
	var at []int
	for i, s := range shards {
		if s.Tables == nil {
			continue
		}
		c := CompactionStats{Shard: s.Shard, Base: s.Tables[table].Base}
		if r := s.Tables[table].Rows; r != nil {
			c.Rows, c.Changed = int64(r.Len()), int64(min(r.Len(), r.CountChanged()+len(rewrite[s.Shard])))
		}
		in, at = append(in, c), append(at, i)
	}
	row := storedRowSize(t)
	whole := limits.Compact(row, in)
	var open, removed *plannedBlob
	var size, total int64
	written := make([]int64, len(in)) // number of bytes to write for each shard
	for k, c := range in {
		written[k] = c.Changed * row
		if whole[k] {
			written[k] = c.Rows * row
		}
		total += written[k]
	}
	for k, c := range in {
		s := shards[at[k]]
		if !whole[k] {
			p.kept = AppendReusedBlobs(p.kept, c.Base, s.Shard)
			if len(s.Tables[table].Removed) > 0 {
				if removed == nil {
					removed = &plannedBlob{table: table, blob: Blob{Name: prefix + deletedRowsBlobSuffix(table, t.Name), Kind: KindRemoved, Table: t.Name}}
				}
				removed.shards = append(removed.shards, shardWritePlan{at: at[k], image: s})
			}
		}
		if open == nil {
			open = &plannedBlob{table: table, blob: Blob{Name: prefix + tableBlobSuffix(table, t.Name, s.Shard), Kind: KindTable, Table: t.Name}}
			p.pieces = append(p.pieces, open)
		}
		open.shards = append(open.shards, shardWritePlan{at[k], s, whole[k], rewrite[s.Shard]})
		if size += written[k]; size >= bytesPerFile(total, groupBytes) {
			open, size = nil, 0
		}
	}
	if removed != nil {
		p.pieces = append(p.pieces, removed)
	}
	return p
}

// AppendReusedBlobs adds the blobs of a shard's base to kept, listing the shard in each of them, and returns the extended
// slice.
func AppendReusedBlobs(kept, base []Blob, shard int) []Blob {
	for _, b := range base {
		i := slices.IndexFunc(kept, func(k Blob) bool { return k.Name == b.Name })
		if i < 0 {
			k := b
			k.Shards, k.ShardRows = nil, nil
			kept, i = append(kept, k), len(kept)
		}
		kept[i].Shards = append(kept[i].Shards, shard)
		if n, ok := b.shardRowCount(shard); ok {
			kept[i].ShardRows = append(kept[i].ShardRows, n)
		}
	}
	return kept
}

// shardRowCount returns the number of a shard's rows in the file, and whether that number was recorded.
func (b *Blob) shardRowCount(shard int) (int64, bool) {
	i, ok := slices.BinarySearch(b.Shards, shard)
	if !ok || len(b.ShardRows) != len(b.Shards) {
		return 0, false
	}
	return b.ShardRows[i], true
}

// write writes one new blob of a table, and stores the digest of each of its shards in sums.
func (p *plannedBlob) write(ctx context.Context, to bucketAndHasher, t TableLayout, sums []Digest, memory rowWriters) error {
	if p.blob.Kind == KindRemoved {
		out := newArrowBlobWriter(ctx, to, deletedRowsSchema(t.Name), &p.blob)
		return out.close(p.writeDeletedIDs(out))
	}
	out := newArrowBlobWriter(ctx, to, tableSchema(t), &p.blob)
	return out.close(p.writeTableRows(out, t, sums, memory))
}

func (p *plannedBlob) writeTableRows(out *arrowBlobWriter, t TableLayout, sums []Digest, memory rowWriters) (err error) {
	w := <-memory
	defer func() { memory <- w }()
	w.startBlob(out, t)
	for _, s := range p.shards {
		if sums[s.at], err = w.writeShard(s, p.table); err != nil {
			return err
		}
	}
	return nil
}

// writeDeletedIDs writes the ids of the table's deleted rows to out.
func (p *plannedBlob) writeDeletedIDs(out *arrowBlobWriter) error {
	for _, s := range p.shards {
		// A row can be created and deleted several times between two snapshots, so remove duplicates.
		ids := slices.Compact(slices.Sorted(slices.Values(s.image.Tables[p.table].Removed)))
		for chunk := range slices.Chunk(ids, 1<<16) {
			shard := make([]uint16, len(chunk))
			for i := range shard {
				shard[i] = uint16(s.image.Shard)
			}
			if err := out.writeBatch(s.image.Shard, uint16Array(shard), uint64Array(chunk)); err != nil {
				return err
			}
		}
	}
	return nil
}

// rowWriters is the pool of rowWriter values for one part. Their buffers are reused from piece to piece.
type rowWriters chan *rowWriter

func newRowWriters() rowWriters {
	all := make(rowWriters, writers())
	for range cap(all) {
		all <- new(rowWriter)
	}
	return all
}

// rowWriter writes rows of a table to a blob. Its memory is used again for the next shard.
type rowWriter struct {
	out        *arrowBlobWriter
	t          TableLayout
	hash       uint64 // hash of the table's name
	order      []sparse.IDAndPosition
	spare      []sparse.IDAndPosition
	rows       []float32
	rowNumbers []uint32
	buf        []byte // scratch buffer for rowDigest
	cols       tableColumns
}

func (w *rowWriter) startBlob(out *arrowBlobWriter, t TableLayout) {
	w.out, w.t, w.hash, w.cols.t = out, t, tidemill.Hash(t.Name), t
	w.buf = slices.Grow(w.buf[:0], rowDigestBufferSize(t.Width()))
}

// RowsPerCopyBatch returns the number of rows of width floats to copy from an image at a time: at most 4,096, and few enough to
// fit in the CPU cache. Each copy takes the lock that training takes for each batch. With smaller copies, the writers
// and training would contend for the lock, and every handoff would wait for a goroutine to wake up.
func RowsPerCopyBatch(width int) int { return max(64, min(4096, (512<<10)/(4*width))) }

// writeShard writes either all rows of one shard or only the changed ones, sorted by id. It returns the digest of all the
// shard's rows.
func (w *rowWriter) writeShard(s shardWritePlan, table int) (sum Digest, err error) {
	img := s.image.Tables[table]
	if img.Rows == nil {
		return img.Clean, nil
	}
	known := len(img.Base) > 0 // if an earlier snapshot stores the unchanged rows, only the changed rows need to be hashed
	if known {
		sum = img.Clean
	}
	n := img.Rows.Len()
	if !s.whole {
		n = img.Rows.CountChanged()
	}
	w.order = slices.Grow(w.order[:0], n)
	merges := !s.whole && len(s.rewrite) > 0
	for row, id := range img.Rows.List(!s.whole && !merges) {
		if merges && !img.Rows.Changed(row) {
			if _, again := slices.BinarySearch(s.rewrite, id); !again {
				continue
			}
		}
		w.order = append(w.order, sparse.IDAndPosition{ID: id, Row: row})
	}
	if w.order, w.spare, err = sortRows(w.order, w.spare, w.t.Name); err != nil {
		return Digest{}, fmt.Errorf("shard %d: %w", s.image.Shard, err)
	}
	width, limit, copied := w.t.Width(), rowsPerRecordBatch(w.t.Width()), RowsPerCopyBatch(w.t.Width())
	for batch := range slices.Chunk(w.order, limit) {
		w.cols.reset(len(batch))
		for part := range slices.Chunk(batch, copied) {
			w.rowNumbers = w.rowNumbers[:0]
			for _, o := range part {
				w.rowNumbers = append(w.rowNumbers, o.Row)
			}
			w.rows = slices.Grow(w.rows[:0], len(part)*width)[:len(part)*width]
			img.Rows.Copy(w.rows, w.rowNumbers)
			for i, o := range part {
				row := w.rows[i*width : (i+1)*width]
				if !known || !s.whole && !merges || img.Rows.Changed(o.Row) {
					sum.Add(rowDigest(w.buf[:rowDigestBufferSize(width)], w.hash, o.ID, row))
				}
				w.cols.add(s.image.Shard, o.ID, row)
			}
		}
		if err := w.out.writeBatch(s.image.Shard, w.cols.arrays()...); err != nil {
			return Digest{}, err
		}
	}
	img.Rows.Done(sum)
	return sum, nil
}

// sortRows sorts a table's rows by id, using spare as scratch memory, and returns both slices. If an id occurs twice,
// the error wraps tidemill.ErrInvalid.
func sortRows(order, spare []sparse.IDAndPosition, table string) (sorted, scratch []sparse.IDAndPosition, err error) {
	order, spare = sparse.SortByID(order, spare)
	for i := 1; i < len(order); i++ {
		if order[i].ID == order[i-1].ID {
			return order, spare, tidemill.Invalid("id %d is in table %q twice", "give each row once", order[i].ID, table)
		}
	}
	return order, spare, nil
}

// tableColumns are the columns of one batch of a table, reused for the next.
type tableColumns struct {
	t       TableLayout
	shard   []uint16
	id, at  []uint64
	weight  []float32
	state   []float32
	average []float32
	uses    []uint32
}

// reset empties the columns and reserves capacity for n rows.
func (c *tableColumns) reset(n int) {
	c.shard, c.id = slices.Grow(c.shard[:0], n), slices.Grow(c.id[:0], n)
	c.weight, c.state = slices.Grow(c.weight[:0], n*c.t.Dim), slices.Grow(c.state[:0], n*c.t.State)
	c.average, c.at, c.uses = c.average[:0], c.at[:0], c.uses[:0]
	if c.t.Average {
		c.average, c.at = slices.Grow(c.average, n*c.t.Dim), slices.Grow(c.at, n)
	}
}

func (c *tableColumns) add(shard int, id uint64, row []float32) {
	c.shard, c.id = append(c.shard, uint16(shard)), append(c.id, id)
	c.weight = append(c.weight, c.t.Weight(row)...)
	c.state = append(c.state, c.t.StateOf(row)...)
	if c.t.Average {
		c.average = append(c.average, c.t.AverageOf(row)...)
		c.at = append(c.at, c.t.At(row))
	}
	if c.t.Uses {
		c.uses = append(c.uses, c.t.UsesOf(row))
	}
}

func (c *tableColumns) arrays() []arrow.Array {
	out := []arrow.Array{uint16Array(c.shard), uint64Array(c.id), vectorArray(c.t.Dim, c.weight)}
	if c.t.State > 0 {
		out = append(out, vectorArray(c.t.State, c.state))
	}
	if c.t.Average {
		out = append(out, vectorArray(c.t.Dim, c.average), uint64Array(c.at))
	}
	if c.t.Uses {
		out = append(out, uint32Array(c.uses))
	}
	return out
}
