package snapshot

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"golang.org/x/sync/errgroup"
)

// tableBlobLayer is one blob of a table. Its rows override those of earlier layers.
type tableBlobLayer struct {
	info  Blob
	fetch func(ctx context.Context) ([]byte, error) // returns the blob's verified bytes

	// lock guards the fields below; a goroutine acquires it by sending. It is a channel rather than a mutex so that
	// testing/synctest sees waiting goroutines as blocked.
	lock         chan struct{}
	unreadShards int // number of requested shards in this layer that have not been read yet
	file         *arrowFileReader
	// batches maps each shard to the indexes of its record batches. It is nil until the file is open.
	batches map[int][]int
}

func newTableBlobLayer(info Blob, fetch func(ctx context.Context) ([]byte, error)) *tableBlobLayer {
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
			if err := m.read(ctx, shards[i], counts[shards[i]]); err != nil {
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
	files []shardLayerFile    // files that hold the current shard, oldest first
	page  decodedTableBatch   // current batch of the lowest layer
	upper []decodedTableBatch // decoded batches of the upper layers, oldest first
	refs  []upperLayerRowRef
	ids   []uint64 // ids of the merged rows that are waiting to be delivered
	rows  []float32
}

// shardLayerFile is a layer's open file, with the indexes of one shard's record batches.
type shardLayerFile struct {
	info    *Blob
	file    *arrowFileReader
	batches []int
}

// upperLayerRowRef locates a row in shardReader.upper.
type upperLayerRowRef struct {
	id          uint64
	page, index int32
}

func (r *shardReader) read(ctx context.Context, shard int, layers []*tableBlobLayer) error {
	r.files = r.files[:0]
	for _, l := range layers {
		o, err := l.open(ctx, r.t, shard)
		if err != nil {
			return err
		}
		r.files = append(r.files, o)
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
		l.file, l.batches = nil, nil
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
	return shardLayerFile{&l.info, l.file, l.batches[shard]}, nil
}

// buildIndex fetches the file, finds the batches of each shard, and checks the row counts against the manifest.
func (l *tableBlobLayer) buildIndex(ctx context.Context, t TableLayout) error {
	data, err := l.fetch(ctx)
	if err != nil {
		return err
	}
	want := tableSchema(t)
	if l.info.Kind == KindRemoved {
		want = deletedRowsSchema(t.Name)
	}
	if l.file, err = openArrowFile(data, want); err != nil {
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

// deliverShard delivers one shard's rows from its files.
func (r *shardReader) deliverShard(ctx context.Context, shard int) error {
	if err := r.mergeUpperLayers(); err != nil {
		return err
	}
	low, t := r.files[0], r.t
	if low.info.Kind == KindRemoved {
		return CorruptError(low.info.Name, "it deletes rows of shard %d, but no earlier file has rows of that shard", shard)
	}
	width, limit := t.Width(), rowsPerRecordBatch(t.Width())
	r.ids, r.rows = r.ids[:0], r.rows[:0]
	flush := func() error {
		if len(r.ids) == 0 {
			return nil
		}
		err := r.sink.Rows(shard, r.table, r.ids, r.rows)
		r.ids, r.rows = r.ids[:0], r.rows[:0]
		return err
	}
	put := func(id uint64, row []float32) error {
		r.ids, r.rows = append(r.ids, id), append(r.rows, row...)
		if len(r.ids) == limit {
			return flush()
		}
		return nil
	}
	// upTo delivers the upper layers' rows up to and including id, or all of them if end is set. It reports whether an
	// upper layer has an entry for id.
	next := 0
	upTo := func(id uint64, end bool) (bool, error) {
		for ; next < len(r.refs) && (end || r.refs[next].id <= id); next++ {
			ref := r.refs[next]
			if rows := r.upper[ref.page].rows; rows != nil {
				if err := put(ref.id, rows[int(ref.index)*width:(int(ref.index)+1)*width]); err != nil {
					return false, err
				}
			}
			if !end && ref.id == id {
				next++
				return true, nil
			}
		}
		return false, nil
	}
	var last uint64
	for k, i := range low.batches {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := low.decode(&r.page, i, t); err != nil {
			return err
		}
		if k > 0 && r.page.ids[0] <= last {
			return CorruptError(low.info.Name, "rows of shard %d are out of order", shard)
		}
		last = r.page.ids[len(r.page.ids)-1]
		if len(r.refs) == 0 {
			if err := r.sink.Rows(shard, r.table, r.page.ids, r.page.rows); err != nil {
				return err
			}
			continue
		}
		for j, id := range r.page.ids {
			over, err := upTo(id, false)
			if err == nil && !over {
				err = put(id, r.page.rows[j*width:(j+1)*width])
			}
			if err != nil {
				return err
			}
		}
	}
	if _, err := upTo(0, true); err != nil {
		return err
	}
	return flush()
}

// mergeUpperLayers decodes the upper layers, and fills r.refs with the newest row for each id, sorted by id.
func (r *shardReader) mergeUpperLayers() error {
	r.refs = r.refs[:0]
	pages := 0
	for _, l := range r.files[1:] {
		for _, i := range l.batches {
			if pages == len(r.upper) {
				r.upper = append(r.upper, decodedTableBatch{})
			}
			p := &r.upper[pages]
			if err := l.decode(p, i, r.t); err != nil {
				return err
			}
			for k, id := range p.ids {
				r.refs = append(r.refs, upperLayerRowRef{id, int32(pages), int32(k)})
			}
			pages++
		}
	}
	slices.SortFunc(r.refs, func(a, b upperLayerRowRef) int {
		switch {
		case a.id != b.id && a.id < b.id:
			return -1
		case a.id != b.id:
			return 1
		}
		return int(b.page) - int(a.page)
	})
	r.refs = slices.CompactFunc(r.refs, func(a, b upperLayerRowRef) bool { return a.id == b.id })
	return nil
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
