package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill/internal/system/mapped"
)

// tableBlobLayer is one blob of a table. Its rows override those of earlier layers.
type tableBlobLayer struct {
	info  Blob
	fetch func(ctx context.Context) (fetchedBlob, error) // returns the blob's verified bytes

	// lock guards the fields below; a goroutine acquires it by sending. It is a channel rather than a mutex so that
	// testing/synctest sees waiting goroutines as blocked.
	lock         chan struct{}
	unreadShards int // number of requested shards in this layer that have not been read yet
	file         *arrowFileReader
	memory       *mapped.File // holds the bytes of file, unless they lie in the heap
	reuse        func()       // see fetchedBlob
	// batches maps each shard to the indexes of its record batches. It is nil until the file is open.
	batches map[int][]int
}

func newTableBlobLayer(info Blob, fetch func(ctx context.Context) (fetchedBlob, error)) *tableBlobLayer {
	return &tableBlobLayer{info: info, fetch: fetch, lock: make(chan struct{}, 1)}
}

// tableReader reads one table from its layers, oldest first.
type tableReader struct {
	t      TableLayout
	table  int // index of the table in Layout.Tables
	layers []*tableBlobLayer
	sink   StateSink
}

// read delivers the rows of the requested shards to the sink. It reads up to n shards concurrently.
func (r *tableReader) read(ctx context.Context, want func(int) bool, n int) error {
	counts := map[int][]*tableBlobLayer{}
	var shards []int
	for _, l := range r.layers {
		for _, s := range l.info.Shards {
			if !want(s) {
				continue
			}
			if counts[s] == nil {
				shards = append(shards, s)
			}
			counts[s] = append(counts[s], l)
			l.unreadShards++
		}
	}
	slices.Sort(shards)
	var next atomic.Int64
	some := func(ctx context.Context) error {
		m := shardReader{tableReader: r}
		for i := next.Add(1) - 1; i < int64(len(shards)); i = next.Add(1) - 1 {
			if err := mapped.Guard(func() error { return m.read(ctx, shards[i], counts[shards[i]]) }); err != nil {
				return err
			}
		}
		return nil
	}
	if n = min(n, len(shards)); n < 2 {
		return some(ctx)
	}
	g, ctx := errgroup.WithContext(ctx)
	for range n {
		g.Go(func() error { return some(ctx) })
	}
	return g.Wait()
}

// shardReader reads shards one after another, reusing its buffers.
type shardReader struct {
	*tableReader
	cursors []layerCursor // one for each file that holds the current shard, oldest first
	ids     []uint64      // ids of the merged rows that are waiting to be delivered
	rows    []float32
}

// shardLayerFile is a layer's open file, with the indexes of one shard's record batches.
type shardLayerFile struct {
	info    *Blob
	file    *arrowFileReader
	memory  *mapped.File // keeps the bytes of file mapped
	batches []int
}

// layerCursor is a position in the rows of one shard in one layer.
type layerCursor struct {
	shardLayerFile // the field batches lists the record batches that are not decoded yet

	page decodedTableBatch
	at   int // index of the current row in page; past its end if the layer has no more rows
}

func (c *layerCursor) done() bool { return c.at >= len(c.page.ids) }

// skip moves the cursor by n rows of its page, and decodes the next batch at the end of the page.
func (c *layerCursor) skip(n int, t TableLayout) error {
	c.at += n
	if !c.done() || len(c.batches) == 0 {
		return nil
	}
	earlier := c.page.ids
	if err := c.decode(&c.page, c.batches[0], t); err != nil {
		return err
	}
	c.batches, c.at = c.batches[1:], 0
	if len(earlier) > 0 && c.page.ids[0] <= earlier[len(earlier)-1] {
		return CorruptError(c.info.Name, "rows of shard %d are out of order", c.page.shard)
	}
	return nil
}

func (r *shardReader) read(ctx context.Context, shard int, layers []*tableBlobLayer) (err error) {
	r.cursors = slices.Grow(r.cursors[:0], len(layers))[:len(layers)] // earlier cursors keep their row buffers
	defer func() {
		for i := range r.cursors { // up to here, the cursors keep the files mapped
			r.cursors[i].shardLayerFile, r.cursors[i].page.ids, r.cursors[i].at = shardLayerFile{}, nil, 0
		}
	}()
	for i, l := range layers {
		c := &r.cursors[i]
		if c.shardLayerFile, err = l.open(ctx, r.t, shard); err != nil {
			return err
		}
		if err := c.skip(0, r.t); err != nil {
			return err
		}
	}
	if err := r.deliverShard(ctx, shard); err != nil {
		return err
	}
	for _, l := range layers {
		l.markShardRead()
	}
	return nil
}

// markShardRead notes that one shard has been read. After the last requested shard, it releases the file.
func (l *tableBlobLayer) markShardRead() {
	l.lock <- struct{}{}
	defer func() { <-l.lock }()
	if l.unreadShards--; l.unreadShards == 0 {
		if l.reuse != nil {
			l.reuse()
		}
		l.file, l.memory, l.reuse, l.batches = nil, nil, nil, nil
	}
}

// open returns the layer's file and the shard's batches in it. The first call fetches the file.
func (l *tableBlobLayer) open(ctx context.Context, t TableLayout, shard int) (shardLayerFile, error) {
	l.lock <- struct{}{}
	defer func() { <-l.lock }()
	if l.batches == nil {
		if err := l.buildIndex(ctx, t); err != nil {
			return shardLayerFile{}, err
		}
	}
	return shardLayerFile{&l.info, l.file, l.memory, l.batches[shard]}, nil
}

// buildIndex fetches the file, finds the batches of each shard, and checks the row counts against the manifest.
func (l *tableBlobLayer) buildIndex(ctx context.Context, t TableLayout) error {
	got, err := l.fetch(ctx)
	if err != nil {
		return err
	}
	l.memory, l.reuse = got.file, got.reuse
	want := tableSchema(t)
	if l.info.Kind == KindRemoved {
		want = deletedRowsSchema(t.Name)
	}
	if l.file, err = openArrowFile(got.data, want); err != nil {
		return CorruptError(l.info.Name, "%v", err)
	}
	batches := map[int][]int{}
	rows := map[int]int64{}
	var total int64
	for i := range l.file.numBatches() {
		if err := ctx.Err(); err != nil {
			return err
		}
		shard, n := 0, 0
		err := l.file.read(i, func(rec arrow.RecordBatch) error {
			if n = int(rec.NumRows()); n > 0 {
				shard = int(rec.Column(0).(*array.Uint16).Value(0))
			}
			return nil
		})
		if err != nil {
			return CorruptError(l.info.Name, "%v", err)
		}
		if n == 0 {
			continue
		}
		total += int64(n)
		rows[shard] += int64(n)
		batches[shard] = append(batches[shard], i)
	}
	if total != l.info.Rows {
		return CorruptError(l.info.Name, "it has %d rows, but %d were written", total, l.info.Rows)
	}
	for i, n := range l.info.ShardRows {
		if s := l.info.Shards[i]; rows[s] != n {
			return CorruptError(l.info.Name, "it has %d rows of shard %d, but %d were written", rows[s], s, n)
		}
	}
	l.batches = batches
	return nil
}

// decode reads one batch into p.
func (l *shardLayerFile) decode(p *decodedTableBatch, i int, t TableLayout) error {
	err := l.file.read(i, func(rec arrow.RecordBatch) error {
		if l.info.Kind == KindRemoved {
			return p.decodeDeletedIDs(rec)
		}
		return p.decode(rec, t)
	})
	if err != nil {
		return CorruptError(l.info.Name, "%v", err)
	}
	return nil
}

// deliverShard merges the rows of the cursors, and delivers them.
func (r *shardReader) deliverShard(ctx context.Context, shard int) error {
	if low := r.cursors[0].info; low.Kind == KindRemoved {
		return CorruptError(low.Name, "it deletes rows of shard %d, but no earlier file has rows of that shard", shard)
	}
	width, limit := r.t.Width(), rowsPerRecordBatch(r.t.Width())
	r.ids, r.rows = r.ids[:0], r.rows[:0]
	for {
		c, n := nextRows(r.cursors, limit-len(r.ids))
		if c == nil {
			return r.flush(ctx, shard)
		}
		ids := c.page.ids[c.at:][:n]
		var err error
		switch {
		case c.page.rows == nil: // the layer deletes these rows
		case n == len(c.page.ids) && len(r.ids) == 0: // a whole batch needs no copy
			err = cmp.Or(ctx.Err(), r.sink.Rows(shard, r.table, ids, c.page.rows))
		default:
			r.ids, r.rows = append(r.ids, ids...), append(r.rows, c.page.rows[c.at*width:][:n*width]...)
			if len(r.ids) == limit {
				err = r.flush(ctx, shard)
			}
		}
		if err != nil {
			return err
		}
		if err := r.skipRows(c, n); err != nil {
			return err
		}
	}
}

// nextRows returns the newest cursor with the lowest id, or nil if all are done. It also returns how many of its rows, and at
// most limit, come before the next id of another cursor.
func nextRows(cursors []layerCursor, limit int) (first *layerCursor, n int) {
	var lowest, second uint64 = math.MaxUint64, math.MaxUint64
	for i := range cursors {
		c := &cursors[i]
		if c.done() {
			continue
		}
		if id := c.page.ids[c.at]; id <= lowest {
			first, lowest, second = c, id, lowest
		} else {
			second = min(second, id)
		}
	}
	if first == nil {
		return nil, 0
	}
	ids := first.page.ids[first.at:]
	for n = 1; n < min(limit, len(ids)) && ids[n] < second; {
		n++
	}
	return first, n
}

// skipRows moves a cursor by n rows, and the older cursors past the row that the first of them replaces.
func (r *shardReader) skipRows(newest *layerCursor, n int) error {
	id := newest.page.ids[newest.at]
	for i := 0; &r.cursors[i] != newest; i++ {
		if c := &r.cursors[i]; !c.done() && c.page.ids[c.at] == id {
			if err := c.skip(1, r.t); err != nil {
				return err
			}
		}
	}
	return newest.skip(n, r.t)
}

// flush delivers the merged rows that are waiting.
func (r *shardReader) flush(ctx context.Context, shard int) error {
	if err := ctx.Err(); err != nil || len(r.ids) == 0 {
		return err
	}
	err := r.sink.Rows(shard, r.table, r.ids, r.rows)
	r.ids, r.rows = r.ids[:0], r.rows[:0]
	return err
}

// decodedTableBatch is one decoded record batch of a table. Its buffer is reused for the next batch. rows is nil if the batch
// lists deleted rows.
type decodedTableBatch struct {
	shard int
	ids   []uint64
	rows  []float32
	spare []float32 // row buffer, kept for reuse while the page lists deleted rows and therefore has no values
}

// decodeDeletedIDs decodes a batch that lists deleted rows.
func (p *decodedTableBatch) decodeDeletedIDs(rec arrow.RecordBatch) error {
	if p.rows != nil {
		p.spare, p.rows = p.rows, nil
	}
	return p.decodeKeys(rec)
}

// decodeKeys decodes the shard and id columns of a batch, which must not be empty.
func (p *decodedTableBatch) decodeKeys(rec arrow.RecordBatch) error {
	n := int(rec.NumRows())
	shards := rec.Column(0).(*array.Uint16).Uint16Values()
	p.ids = rec.Column(1).(*array.Uint64).Uint64Values()
	p.shard = int(shards[0])
	for i := 1; i < n; i++ {
		if shards[i] != shards[0] || p.ids[i] <= p.ids[i-1] {
			return fmt.Errorf("%w: a batch holds rows of two shards, or out of order", errShape)
		}
	}
	return nil
}

func (p *decodedTableBatch) decode(rec arrow.RecordBatch, t TableLayout) error {
	if err := p.decodeKeys(rec); err != nil {
		return err
	}
	n := len(p.ids)
	weight := vectorValues(rec.Column(2), t.Dim)
	var state, average []float32
	var at []uint64
	column := 3
	if t.State > 0 {
		state = vectorValues(rec.Column(column), t.State)
		column++
	}
	if t.Average {
		average = vectorValues(rec.Column(column), t.Dim)
		at = rec.Column(column + 1).(*array.Uint64).Uint64Values()
		column += 2
	}
	var uses []uint32
	if t.Uses {
		uses = rec.Column(column).(*array.Uint32).Uint32Values()
	}
	width := t.Width()
	if p.rows == nil {
		p.rows, p.spare = p.spare, nil
	}
	p.rows = slices.Grow(p.rows[:0], n*width)[:n*width]
	for i := range n {
		row := p.rows[i*width : (i+1)*width]
		copy(t.Weight(row), weight[i*t.Dim:(i+1)*t.Dim])
		copy(t.StateOf(row), state[i*t.State:(i+1)*t.State])
		if t.Average {
			copy(t.AverageOf(row), average[i*t.Dim:(i+1)*t.Dim])
			t.PutAt(row, at[i])
		}
		if t.Uses {
			t.PutUses(row, uses[i])
		}
	}
	return nil
}
