package snapshot

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
)

// StateSink receives the state that ReadParts or ReadShards reads. ReadParts calls it from a single goroutine. A Sink must
// not keep any slice after a call returns, except the data passed to Aux, which it owns. An error from a method stops
// the read and is returned unchanged.
type StateSink interface {
	// Rows receives rows of one shard of a table. table is the index in the layout, ids are in ascending order, and
	// rows has the shape [len(ids) × Width].
	Rows(shard, table int, ids []uint64, rows []float32) error
	Block(shard int, b Block) error
	Aux(shard int, name string, data []byte) error
}

const (
	readers = 4
	// aheadBytes is the maximum number of bytes that are prefetched.
	aheadBytes = 64 << 20
)

// ReadParts delivers to sink the state of the shards for which want returns true, or of all shards if want is nil. It
// does not read blobs without such shards. If several blobs hold a row, the last one wins. Rows arrive ordered by
// table, shard and id.
//
// Each blob is fetched once, and its size and checksum are verified before any of its values are delivered. If a blob
// is missing, damaged or does not fit the layout, the error names it and wraps tidemill.ErrCorrupt. After an error,
// sink has incomplete state.
//
// ReadParts holds up to 64 MiB of prefetched blobs in memory, plus the current table's blobs for the shards being read.
// Beyond 128 MiB, large blobs of tables lie in mapped files, and only one record batch of each is decoded at a time.
func ReadParts(ctx context.Context, b *blob.Bucket, parts []Part, l Layout, want func(shard int) bool, sink StateSink) error {
	return readParts(ctx, b, parts, l, want, sink, 1)
}

// ReadShards is like ReadParts, for a sink whose shards are independent. It calls Rows for different shards
// concurrently, from up to GOMAXPROCS goroutines, so shards arrive in any order.
func ReadShards(ctx context.Context, b *blob.Bucket, parts []Part, l Layout, want func(shard int) bool, sink StateSink) error {
	return readParts(ctx, b, parts, l, want, sink, runtime.GOMAXPROCS(0))
}

// readParts delivers the state of the wanted shards to sink, reading up to n shards concurrently. It implements
// ReadParts and ReadShards.
func readParts(ctx context.Context, b *blob.Bucket, parts []Part, l Layout, want func(shard int) bool, sink StateSink, n int) error {
	if err := l.Validate(); err != nil {
		return err
	}
	if want == nil {
		want = func(int) bool { return true }
	}
	wanted, err := blobsForWantedShards(parts, want)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	s := newPrefetcher(b, wanted, aheadBytes)
	var ahead errgroup.Group
	ahead.Go(func() error { return s.fetchAhead(ctx) })
	defer func() {
		stop()
		_ = ahead.Wait() // a fetch error has already been returned to the reader of that blob
	}()
	return deliverBlobsToSink(ctx, s, l, want, sink, n)
}

// deliverBlobsToSink delivers each table, reading n shards at a time, and then the dense and aux blobs.
func deliverBlobsToSink(ctx context.Context, s *prefetcher, l Layout, want func(shard int) bool, sink StateSink, n int) error {
	wanted := s.blobs
	tables := make([][]*tableBlobLayer, len(l.Tables))
	for i, info := range wanted {
		if !info.holdsRows() {
			continue
		}
		table := slices.IndexFunc(l.Tables, func(t TableLayout) bool { return t.Name == info.Table })
		if table < 0 {
			return CorruptError(info.Name, "it holds table %q, which the layout lacks", TruncateText(info.Table))
		}
		tables[table] = append(tables[table], newTableBlobLayer(info, func(ctx context.Context) (fetchedBlob, error) { return s.takeBlob(ctx, i) }))
	}
	for table, layers := range tables {
		r := tableReader{t: l.Tables[table], table: table, layers: layers, sink: sink}
		if err := r.read(ctx, want, n); err != nil {
			return err
		}
	}
	for i, info := range wanted {
		if info.holdsRows() {
			continue
		}
		got, err := s.takeBlob(ctx, i)
		if err != nil {
			return err
		}
		if err := decodeBlobToSink(ctx, info, got.data, l, want, sink); err != nil {
			return err
		}
	}
	return nil
}

// blobsForWantedShards returns the blobs that hold requested shards, in order. It returns tidemill.ErrCorrupt if two parts claim
// the same shard, or if a blob lists a shard that its part does not.
func blobsForWantedShards(parts []Part, want func(int) bool) ([]Blob, error) {
	var out []Blob
	owner := map[int]bool{}
	for _, p := range parts {
		mine := map[int]bool{}
		for _, s := range p.Shards {
			if owner[s] {
				return nil, fmt.Errorf("snapshot is %w: two parts hold shard %d", tidemill.ErrCorrupt, s)
			}
			owner[s], mine[s] = true, true
		}
		for _, info := range p.Blobs {
			for i, s := range info.Shards {
				if !mine[s] {
					return nil, CorruptError(info.Name, "it holds shard %d, which its part does not list", s)
				}
				if i > 0 && s <= info.Shards[i-1] {
					return nil, CorruptError(info.Name, "its shards are not ascending")
				}
			}
			if n := len(info.ShardRows); n != 0 && n != len(info.Shards) {
				return nil, CorruptError(info.Name, "it lists %d shards but %d row counts", len(info.Shards), n)
			}
			if slices.ContainsFunc(info.Shards, want) {
				out = append(out, info)
			}
		}
	}
	return out, nil
}

// decodeBlobToSink decodes a single verified blob, without merging layers, and passes its contents to sink.
func decodeBlobToSink(ctx context.Context, info Blob, data []byte, l Layout, want func(int) bool, sink StateSink) error {
	var rows int64
	var err error
	switch info.Kind {
	case KindTable:
		table := slices.IndexFunc(l.Tables, func(t TableLayout) bool { return t.Name == info.Table })
		if table < 0 {
			return CorruptError(info.Name, "it holds table %q, which the layout lacks", TruncateText(info.Table))
		}
		layers := []*tableBlobLayer{newTableBlobLayer(info, func(context.Context) (fetchedBlob, error) { return fetchedBlob{data: data}, nil })}
		r := tableReader{t: l.Tables[table], table: table, layers: layers, sink: sink}
		return r.read(ctx, want, 1)
	case KindDense:
		rows, err = readDenseBlocks(ctx, info, data, l, want, sink)
	case KindAux:
		rows, err = readAuxEntries(ctx, info, data, want, sink)
	default:
		return CorruptError(info.Name, "unknown blob kind %q", TruncateText(info.Kind))
	}
	if err == nil && rows != info.Rows {
		return CorruptError(info.Name, "it has %d rows, but %d were written", rows, info.Rows)
	}
	return err
}

// readDenseBlocks delivers blocks and returns how many the file has.
func readDenseBlocks(ctx context.Context, info Blob, data []byte, l Layout, want func(int) bool, sink StateSink) (int64, error) {
	f, err := openArrowFile(data, denseSchema())
	if err != nil {
		return 0, CorruptError(info.Name, "%v", err)
	}
	position := map[string]int{}
	for i, t := range l.Tensors {
		position[t.Name] = i
	}
	var total int64
	var shards []uint16
	var blocks []Block
	for i := range f.numBatches() {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		err := f.read(i, func(rec arrow.RecordBatch) (err error) {
			shards = rec.Column(0).(*array.Uint16).Uint16Values()
			blocks, err = decodeTensorBlocks(blocks[:0], rec, l, position)
			return err
		})
		if err != nil {
			return 0, CorruptError(info.Name, "%v", err)
		}
		total += int64(len(blocks))
		for i, b := range blocks {
			s := int(shards[i])
			if !want(s) {
				continue
			}
			if !slices.Contains(info.Shards, s) {
				return 0, CorruptError(info.Name, "it holds shard %d, which its manifest entry does not list", s)
			}
			if err := sink.Block(s, b); err != nil {
				return 0, err
			}
		}
	}
	return total, nil
}

func decodeTensorBlocks(dst []Block, rec arrow.RecordBatch, l Layout, position map[string]int) ([]Block, error) {
	names := rec.Column(1).(*array.String)
	block := rec.Column(2).(*array.Int32).Int32Values()
	first := rec.Column(3).(*array.Int64).Int64Values()
	at := rec.Column(7).(*array.Uint64).Uint64Values()
	for i := range int(rec.NumRows()) {
		tensor, ok := position[names.Value(i)]
		if !ok {
			return nil, fmt.Errorf("it holds tensor %q, which the layout lacks", TruncateText(names.Value(i)))
		}
		b := Block{Tensor: tensor, Block: int(block[i]), At: at[i],
			Weight: listValuesAt(rec.Column(4), i), State: listValuesAt(rec.Column(5), i), Average: listValuesAt(rec.Column(6), i)}
		if err := l.checkBlob(b); err != nil {
			return nil, err
		}
		if first[i] != int64(l.Tensors[tensor].BlockStart(b.Block)) {
			return nil, fmt.Errorf("block %d of tensor %q begins at %d", b.Block, l.Tensors[tensor].Name, first[i])
		}
		dst = append(dst, b)
	}
	return dst, nil
}

// readAuxEntries delivers aux entries and returns the number of entries in the file.
func readAuxEntries(ctx context.Context, info Blob, data []byte, want func(int) bool, sink StateSink) (int64, error) {
	f, err := openArrowFile(data, auxEntrySchema())
	if err != nil {
		return 0, CorruptError(info.Name, "%v", err)
	}
	type entry struct {
		shard int
		name  string
		data  []byte
	}
	var total int64
	var entries []entry
	for i := range f.numBatches() {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		err := f.read(i, func(rec arrow.RecordBatch) error {
			shards, names, bytes := rec.Column(0).(*array.Uint16), rec.Column(1).(*array.String), rec.Column(2).(*array.Binary)
			entries = entries[:0]
			for i := range int(rec.NumRows()) {
				entries = append(entries, entry{int(shards.Value(i)), names.Value(i), bytes.Value(i)})
			}
			return nil
		})
		if err != nil {
			return 0, CorruptError(info.Name, "%v", err)
		}
		total += int64(len(entries))
		for _, e := range entries {
			if !want(e.shard) {
				continue
			}
			if !slices.Contains(info.Shards, e.shard) {
				return 0, CorruptError(info.Name, "it holds shard %d, which its manifest entry does not list", e.shard)
			}
			// Copy the entry, so that the sink does not keep the whole file in memory.
			if err := sink.Aux(e.shard, strings.Clone(e.name), slices.Clone(e.data)); err != nil {
				return 0, err
			}
		}
	}
	return total, nil
}
