package snapshot

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/compute/sparse"
)

// This file writes and reads the tables of thin versions. A thin version stores each table as a stack of layers, and
// shares the files of the older layers with earlier versions.

// Layer describes one stored layer of a table.
type Layer struct {
	Table   string `json:"table"`
	Version int64  `json:"version"` // number of the version that wrote the layer
	// Values is the storage format of the layer's weights; it is empty for float32.
	Values string `json:"values,omitempty"`
	// Blobs lists the layer's files, of KindTable and KindRemoved. Files of the same kind are in id order.
	Blobs []Blob `json:"blobs"`
}

// layerFileBytes limits the size of a layer's file, and thus the memory needed to read or verify it.
const layerFileBytes = 32 << 20

// LayerPrefix returns the prefix of the layer files of a model. Each name continues with the number of the version that wrote the file.
func LayerPrefix(model string) string { return "models/" + model + "/layer/" }

// cacheKey returns a string that identifies the layer. It also identifies the layers below, because they are the same in
// every version that contains this layer.
func (l *Layer) cacheKey() string { return l.Blobs[0].Name + l.Blobs[0].SHA256 }

// checkLayers rejects layers that are inconsistent with the manifest's format or tables.
func (v *VersionManifest) checkLayers() error {
	if len(v.Layers) > 0 && (v.Format != ThinFormat || slices.ContainsFunc(v.Blobs, func(b Blob) bool { return b.Kind == KindTable })) {
		return fmt.Errorf("manifest is %w: it has layers, but is not a thin version", tidemill.ErrCorrupt)
	}
	for _, l := range v.Layers {
		table := slices.IndexFunc(v.Tables, func(t tidemill.TableSpec) bool { return t.Name == l.Table })
		format, known := quant.Parse(l.Values)
		if table < 0 || !known || len(l.Blobs) == 0 {
			return fmt.Errorf("manifest is %w: a layer of table %q has values %q in %d files", tidemill.ErrCorrupt, TruncateText(l.Table), TruncateText(l.Values), len(l.Blobs))
		}
		for _, info := range l.Blobs {
			rowBytes := int64(8)
			if info.Kind == KindTable {
				rowBytes += 4 * int64(format.Words(v.Tables[table].Dim))
			}
			// The stored size bounds the memory that is allocated for the rows.
			if info.Kind != KindTable && info.Kind != KindRemoved || info.Rows < 1 || info.Rows > info.Bytes/rowBytes || info.Bytes > 2*layerFileBytes+rowBytes {
				return fmt.Errorf("manifest is %w: a layer's file of kind %q has %d rows in %d bytes", tidemill.ErrCorrupt, TruncateText(info.Kind), info.Rows, info.Bytes)
			}
		}
	}
	return nil
}

// writeLayers writes the layers of v that are not yet stored. It returns a description of every layer. tops[i] is the
// sparse.Table that has layers[i] as its top layer.
func (v *VersionFiles) writeLayers(ctx context.Context, b *blob.Bucket) (layers []Layer, tops []*sparse.Table, err error) {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(openFiles)
	to := newBucketAndHasher(b)
	for i, t := range v.Tables {
		for _, top := range t.Stack.Layers() {
			l, stored := v.stored[top]
			if !stored {
				l = v.startLayer(gctx, g, to, i, top.Top())
			}
			layers, tops = append(layers, l), append(tops, top)
		}
	}
	if err := g.Wait(); err != nil {
		return nil, nil, err
	}
	to.sums.finish()
	return layers, tops, nil
}

// startLayer starts goroutines in g that write a new layer. The blobs of the result are complete once g.Wait and
// to.sums.finish have returned.
func (v *VersionFiles) startLayer(ctx context.Context, g *errgroup.Group, to bucketAndHasher, table int, r sparse.Rows) Layer {
	spec := v.Tables[table].TableSpec
	l := Layer{Table: spec.Name, Version: v.Version.Number}
	if r.Format != quant.Float32 {
		l.Values = quant.FormatNames()[r.Format]
	}
	words := r.Words()
	rowBytes := int64(8 + 4*words)
	rowsPerFile := int(max(1, bytesPerFile(int64(len(r.IDs))*rowBytes, layerFileBytes)/rowBytes))
	// Two trainers may write the same layer, and divide it differently. Their files must then have different names.
	h := xxh3.NewSeed(uint64(rowsPerFile))
	h.Write(arrow.Uint64Traits.CastToBytes(r.IDs))
	h.Write(arrow.Float32Traits.CastToBytes(r.Values))
	h.Write(arrow.Uint64Traits.CastToBytes(r.Gone))
	prefix := fmt.Sprintf("%s%s-%016x-table-%02d-%s", LayerPrefix(v.Version.Model), Number(l.Version), h.Sum64(), table, sanitizeTableName(spec.Name))

	rows, gone := slices.Collect(slices.Chunk(r.IDs, rowsPerFile)), slices.Collect(slices.Chunk(r.Gone, layerFileBytes/8))
	l.Blobs = make([]Blob, len(rows)+len(gone))
	for k, ids := range rows {
		info := &l.Blobs[k]
		*info = Blob{Name: fmt.Sprintf("%s-%d.arrow", prefix, k), Kind: KindTable, Table: spec.Name}
		part := sparse.Rows{Dim: r.Dim, Format: r.Format, IDs: ids, Values: r.Values[k*rowsPerFile*words:][:len(ids)*words]}
		g.Go(func() error {
			out := newArrowBlobWriter(ctx, to, versionTableSchema(spec, r.Format), info)
			return out.close(writeRows(out, part))
		})
	}
	for k, ids := range gone {
		info := &l.Blobs[len(rows)+k]
		*info = Blob{Name: fmt.Sprintf("%s-removed-%d.arrow", prefix, k), Kind: KindRemoved, Table: spec.Name}
		g.Go(func() error {
			out := newArrowBlobWriter(ctx, to, layerDeletedIDsSchema(spec.Name), info)
			return out.close(out.writeBatch(-1, uint64Array(ids)))
		})
	}
	return l
}

// readLayer reads and verifies a layer, and returns the table that results from stacking it on the given lower layers.
func readLayer(ctx context.Context, b *blob.Bucket, spec tidemill.TableSpec, l *Layer, below *sparse.Table, pause func()) (*sparse.Table, error) {
	var rows, gone int
	begin := make([]int, len(l.Blobs))
	for i, info := range l.Blobs {
		n := &rows
		if info.Kind == KindRemoved {
			n = &gone
		}
		begin[i] = *n
		*n += int(info.Rows)
	}
	format, _ := quant.Parse(l.Values)
	mem := sparse.HeapAllocator{Pause: pause}
	r := sparse.NewRows(spec.Dim, format, rows, mem)
	r.Gone = make([]uint64, gone)
	err := forEachVerifiedBlob(ctx, b, l.Blobs, &Beside{Memory: new(Memory), Pause: pause}, func(i int, data []byte) error {
		if l.Blobs[i].Kind == KindRemoved {
			return decodeLayerDeletedIDs(r.Gone[begin[i]:][:l.Blobs[i].Rows], spec.Name, data)
		}
		return decodeRows(r, spec, l.Blobs[i], data, begin[i], mem)
	})
	if err != nil {
		return nil, err
	}
	top, err := below.Push(r, mem)
	if err != nil {
		return nil, CorruptError(l.Blobs[0].Name, "%v", err)
	}
	return top, nil
}

// decodeLayerDeletedIDs fills dst with the ids of a file of KindRemoved.
func decodeLayerDeletedIDs(dst []uint64, table string, data []byte) error {
	f, err := openArrowFile(data, layerDeletedIDsSchema(table))
	if err != nil {
		return err
	}
	n := 0
	for i := range f.numBatches() {
		err := f.read(i, func(rec arrow.RecordBatch) error {
			copy(dst[min(n, len(dst)):], rec.Column(0).(*array.Uint64).Uint64Values())
			n += int(rec.NumRows())
			return nil
		})
		if err != nil {
			return err
		}
	}
	if n != len(dst) {
		return fmt.Errorf("it has %d ids, but %d were written", n, len(dst))
	}
	return nil
}
