package snapshot

import (
	"cmp"
	"context"
	"errors"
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
	"github.com/tidemill/tidemill/internal/system/mapped"
)

// This file writes and reads the tables of thin versions. A thin version stores each table as a stack of layers, and
// shares the files of the older layers with earlier versions.
//
// # Thin versions
//
// A version adds one layer per table. The trainer reads only those files of the snapshot that were written since the previous version
// (changed_rows.go), and drops the rows whose weights are unchanged. The manifest lists all layers, so no reader follows a chain.
//
// Layers are merged (sparse/merge_policy.go) into new files, so a crash leaves only unused ones.
//
// Shared files are checked again. One damaged file would spoil all later versions.
//
// Rejected:
//   - One cumulative layer. It would be rewritten for each version.
//   - A new base whenever the layers reach a quarter of it. A growing table would be copied again and again, although its layers waste
//     nothing.
//
// Limits. With optimizer.average every weight changes with every example, so such tables are written whole each time. Earlier champions
// that share a damaged file cannot stand in for the champion.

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
	if len(v.Layers) > 0 && (!v.Thin || slices.ContainsFunc(v.Blobs, func(b Blob) bool { return b.Kind == KindTable })) {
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

// tableLayers returns the layers in which a version's tables are loaded. If the version stores its tables whole, each is one
// layer, unless they are too small to be shared.
func (v *VersionManifest) tableLayers() []Layer {
	if v.Thin || v.TableBytes() < LargeTables {
		return v.Layers
	}
	var layers []Layer
	for _, t := range v.Tables {
		blobs := slices.DeleteFunc(slices.Clone(v.Blobs), func(b Blob) bool { return b.Kind != KindTable || b.Table != t.Name })
		if len(blobs) > 0 {
			layers = append(layers, Layer{Table: t.Name, Version: v.Version.Number, Blobs: blobs})
		}
	}
	return layers
}

// bytes returns the size of the layer's files.
func (l *Layer) bytes() (n int64) {
	for _, info := range l.Blobs {
		n += info.Bytes
	}
	return n
}

// writeLayers writes the layers of v that are not yet stored. It returns a description of every layer. tops[i] is the
// sparse.Table that has layers[i] as its top layer.
func (v *VersionFiles) writeLayers(ctx context.Context, b *blob.Bucket) (layers []Layer, tops []*sparse.Table, err error) {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(openFiles())
	to := newBucketAndHasher(b)
	for i, t := range v.Tables {
		for _, top := range t.Stack.Layers() {
			l, stored := v.stored[top]
			if !stored && err == nil {
				l, err = v.startLayer(gctx, g, to, i, top.Top())
			}
			layers, tops = append(layers, l), append(tops, top)
		}
	}
	if err := cmp.Or(g.Wait(), err); err != nil {
		return nil, nil, err
	}
	to.sums.finish()
	return layers, tops, nil
}

// startLayer starts goroutines in g that write a new layer. The blobs of the result are complete once g.Wait and
// to.sums.finish have returned.
func (v *VersionFiles) startLayer(ctx context.Context, g *errgroup.Group, to bucketAndHasher, table int, run sparse.Run) (Layer, error) {
	spec, format := v.Tables[table].TableSpec, run.Format()
	l := Layer{Table: spec.Name, Version: v.Version.Number}
	if format != quant.Float32 {
		l.Values = quant.FormatNames()[format]
	}
	words := format.Words(spec.Dim)
	rowBytes := int64(8 + 4*words)
	rowsPerFile := int(max(1, bytesPerFile(int64(run.Len())*rowBytes, layerFileBytes)/rowBytes))
	// Two trainers may write the same layer, and divide it differently. Their files must then have different names.
	h := xxh3.NewSeed(uint64(rowsPerFile))
	err := run.Use(func(r sparse.Rows) error {
		h.Write(arrow.Uint64Traits.CastToBytes(r.IDs))
		h.Write(arrow.Float32Traits.CastToBytes(r.Values))
		h.Write(arrow.Uint64Traits.CastToBytes(r.Gone))
		return nil
	})
	if err != nil {
		return l, err
	}
	prefix := fmt.Sprintf("%s%s-%016x-table-%02d-%s", LayerPrefix(v.Version.Model), Number(l.Version), h.Sum64(), table, sanitizeTableName(spec.Name))

	rowFiles, gone := (run.Len()+rowsPerFile-1)/rowsPerFile, slices.Collect(slices.Chunk(run.Gone(), layerFileBytes/8))
	l.Blobs = make([]Blob, rowFiles+len(gone))
	for k := range rowFiles {
		info := &l.Blobs[k]
		*info = Blob{Name: fmt.Sprintf("%s-%d.arrow", prefix, k), Kind: KindTable, Table: spec.Name}
		first, end := k*rowsPerFile, min((k+1)*rowsPerFile, run.Len())
		g.Go(func() error {
			out := newArrowBlobWriter(ctx, to, versionTableSchema(spec, format), info)
			return out.close(run.Use(func(r sparse.Rows) error {
				r.IDs, r.Values = r.IDs[first:end], r.Values[first*words:end*words]
				return writeRows(out, r)
			}))
		})
	}
	for k, ids := range gone {
		info := &l.Blobs[rowFiles+k]
		*info = Blob{Name: fmt.Sprintf("%s-removed-%d.arrow", prefix, k), Kind: KindRemoved, Table: spec.Name}
		g.Go(func() error {
			out := newArrowBlobWriter(ctx, to, layerDeletedIDsSchema(spec.Name), info)
			return out.close(out.writeBatch(-1, uint64Array(ids)))
		})
	}
	return l, nil
}

// readLayer reads and verifies a layer, and returns the table that results from stacking it on the given lower layers.
func readLayer(ctx context.Context, b *blob.Bucket, spec tidemill.TableSpec, l *Layer, below *sparse.Table, pause sparse.Pause) (*sparse.Table, error) {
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
	run, err := sparse.NewRun(spec.Dim, format, rows)
	if err != nil {
		return nil, err
	}
	run = run.WithGone(make([]uint64, gone))
	err = forEachVerifiedBlob(ctx, b, l.Blobs, pause, func(i int, data []byte) error {
		if l.Blobs[i].Kind == KindRemoved {
			return decodeLayerDeletedIDs(run.Gone()[begin[i]:][:l.Blobs[i].Rows], spec.Name, data)
		}
		return run.Use(func(r sparse.Rows) error { return decodeRows(r, spec, l.Blobs[i], data, begin[i], pause) })
	})
	if err != nil {
		return nil, err
	}
	top, err := below.Push(run, pause)
	if err != nil && !errors.Is(err, tidemill.ErrFull) && !errors.Is(err, mapped.ErrDisk) {
		return nil, CorruptError(l.Blobs[0].Name, "%v", err)
	}
	return top, err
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
