package snapshot

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/compute/sparse"
)

// contentHash returns the name prefix for v's blobs, an XXH3 hash of their contents. An unfinished version leaves blobs
// behind. A different version with the same number then uses different names, while a retry of the same version finds
// its own blobs.
func (v *VersionFiles) contentHash() string {
	h := xxh3.New()
	var buf [4096]byte
	sized := func(n int) {
		binary.LittleEndian.PutUint64(buf[:], uint64(n))
		h.Write(buf[:8])
	}
	values := func(v []float32) {
		sized(len(v))
		for c := range slices.Chunk(v, len(buf)/4) {
			putFloats(buf[:], c)
			h.Write(buf[:4*len(c)])
		}
	}
	for _, t := range v.Tables {
		sized(len(t.Name))
		h.WriteString(t.Name)
		sized(len(t.IDs))
		for _, id := range t.IDs {
			binary.LittleEndian.PutUint64(buf[:], id)
			h.Write(buf[:8])
		}
		values(t.Weights)
	}
	for _, t := range v.Tensors {
		sized(len(t.Name))
		h.WriteString(t.Name)
		values(t.Values)
	}
	for _, b := range [...][]byte{v.SchemaIPC, v.Transforms, v.Probes.Rows} {
		sized(len(b))
		h.Write(b)
	}
	values(v.Probes.Expected)
	return fmt.Sprintf("%016x-", h.Sum64())
}

// checkLayoutAndSizes returns an error if the layout is invalid or the sizes of v's tables and tensors do not match it.
func (v *VersionFiles) checkLayoutAndSizes(l Layout) error {
	if err := l.Validate(); err != nil {
		return err
	}
	for _, t := range v.Tables {
		if len(t.Weights) != len(t.IDs)*t.Dim {
			return tidemill.Invalid("table %q has %d ids and %d weights", "give each id as many weights as the table has dimensions", t.Name, len(t.IDs), len(t.Weights))
		}
	}
	for _, t := range v.Tensors {
		if len(t.Values) != t.Len() {
			return tidemill.Invalid("tensor %q has %d values", "give as many values as its shape requires", t.Name, len(t.Values))
		}
	}
	return nil
}

// WriteVersion stores v under models/MODEL/version/NNNNNNNNN. It writes the manifest last, and the version does not
// exist before that. The error wraps tidemill.ErrExists if the number is in use, and tidemill.ErrInvalid if v is
// invalid. A failed call can be retried. If v.Thin is set, WriteVersion records the stored layers in v, so that
// BuildThinVersion can reuse them for the next version.
func WriteVersion(ctx context.Context, b *blob.Bucket, v *VersionFiles) error {
	return writeVersion(ctx, b, v, func(*Layer, *sparse.Table) {})
}

// writeVersion implements WriteVersion. If v.Thin is set, it calls the given function with each stored layer before it
// writes the manifest.
func writeVersion(ctx context.Context, b *blob.Bucket, v *VersionFiles, stored func(l *Layer, top *sparse.Table)) (err error) {
	if !v.Thin {
		if v, err = v.Flat(); err != nil {
			return err
		}
	}
	dir, err := VersionPrefix(v.Version.Model, v.Version.Number)
	if err != nil {
		return err
	}
	m := VersionManifest{Format: versionFormat, Version: v.Version, Spec: v.Spec, Tables: []tidemill.TableSpec{}, Tensors: []tidemill.TensorSpec{}}
	m.Version.Created = m.Version.Created.Round(0).UTC()
	for _, t := range v.Tables {
		m.Tables = append(m.Tables, t.TableSpec)
	}
	for _, t := range v.Tensors {
		m.Tensors = append(m.Tensors, t.TensorSpec)
	}
	if err := v.checkLayoutAndSizes(m.layout()); err != nil {
		return err
	}
	prefix := dir + v.contentHash()

	type piece struct {
		Frozen
		blob string
	}
	var pieces []piece
	for i, t := range v.Tables {
		if v.Thin {
			break
		}
		t, err := t.Ascending()
		if err != nil {
			return err
		}
		n := min(max(1, len(t.IDs)*(8+4*t.Dim)/splitBytes), splitFiles)
		for k := range n {
			lo, hi := k*len(t.IDs)/n, (k+1)*len(t.IDs)/n
			pieces = append(pieces, piece{Frozen{TableSpec: t.TableSpec, IDs: t.IDs[lo:hi], Weights: t.Weights[lo*t.Dim : hi*t.Dim]}, prefix + versionBlobSuffix(i, k, t.Name)})
		}
	}
	var tops []*sparse.Table
	if v.Thin {
		m.Thin = true
		if m.Layers, tops, err = v.writeLayers(ctx, b); err != nil {
			return err
		}
		for i, top := range tops {
			stored(&m.Layers[i], top)
		}
	}
	// Each blob has its own result slot, so that their order is deterministic.
	blobs := make([]Blob, len(pieces)+5)
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(openFiles())
	to := newBucketAndHasher(b)
	for i, t := range pieces {
		g.Go(func() error {
			blobs[i] = Blob{Name: t.blob, Kind: KindTable, Table: t.Name}
			out := newArrowBlobWriter(gctx, to, versionTableSchema(t.TableSpec, quant.Float32), &blobs[i])
			return out.close(writeRows(out, t.Rows()))
		})
	}
	rest := blobs[len(pieces):]
	g.Go(func() error {
		rest[0] = Blob{Name: prefix + "tensors.arrow", Kind: KindDense}
		out := newArrowBlobWriter(gctx, to, versionTensorSchema(), &rest[0])
		return out.close(writeVersionTensors(out, v.Tensors))
	})
	g.Go(func() (err error) {
		rest[1] = Blob{Name: prefix + "expected.arrow", Kind: KindExpected}
		out := newArrowBlobWriter(gctx, to, probePredictionsSchema(), &rest[1])
		if len(v.Probes.Expected) > 0 {
			err = out.writeBatch(-1, float32Array(v.Probes.Expected))
		}
		return out.close(err)
	})
	for i, f := range []struct {
		name, kind string
		data       []byte
	}{{"transforms.bin", KindTransforms, v.Transforms}, {"schema.arrow", KindSchema, v.SchemaIPC}, {"probes.arrow", KindProbes, v.Probes.Rows}} {
		if len(f.data) == 0 {
			continue
		}
		g.Go(func() (err error) {
			rest[2+i], err = createBlob(gctx, b, Blob{Name: prefix + f.name, Kind: f.kind}, f.data)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	to.sums.finish()
	m.Blobs = slices.DeleteFunc(blobs, func(info Blob) bool { return info.Bytes == 0 })
	record, err := EncodeChecksummed(&m)
	if err != nil {
		return err
	}
	if err := Create(ctx, b, dir+"manifest.json", record); err != nil || !v.Thin {
		return err
	}
	v.stored = map[*sparse.Table]Layer{}
	for i, top := range tops {
		v.stored[top] = m.Layers[i]
	}
	return nil
}

// Ascending returns t with its rows sorted by id. A duplicate id is an error.
func (t Frozen) Ascending() (Frozen, error) {
	for i := 1; i < len(t.IDs); i++ {
		if t.IDs[i] <= t.IDs[i-1] {
			return t.sortedCopy()
		}
	}
	return t, nil
}

// sortedCopy returns t with a sorted copy of its rows.
func (t Frozen) sortedCopy() (Frozen, error) {
	order := make([]sparse.IDAndPosition, len(t.IDs))
	for i, id := range t.IDs {
		order[i] = sparse.IDAndPosition{ID: id, Row: uint32(i)}
	}
	order, _, err := sortRows(order, nil, t.Name)
	if err != nil {
		return t, err
	}
	ids, weights := make([]uint64, len(t.IDs)), make([]float32, len(t.Weights))
	for i, o := range order {
		ids[i] = o.ID
		copy(weights[i*t.Dim:(i+1)*t.Dim], t.Weights[int(o.Row)*t.Dim:])
	}
	t.IDs, t.Weights = ids, weights
	return t, nil
}

// writeRows writes the ids and values of r.
func writeRows(out *arrowBlobWriter, r sparse.Rows) error {
	words, column := r.Words(), vectorArray
	if r.Format != quant.Float32 {
		column = packedWeightsArray
	}
	for from, limit := 0, rowsPerRecordBatch(words); from < len(r.IDs); from += limit {
		to := min(from+limit, len(r.IDs))
		if err := out.writeBatch(-1, uint64Array(r.IDs[from:to]), column(words, r.Values[from*words:to*words])); err != nil {
			return err
		}
	}
	return nil
}

// writeVersionTensors writes the values of all tensors, block by block as in a snapshot.
func writeVersionTensors(out *arrowBlobWriter, tensors []FrozenTensor) error {
	for _, t := range tensors {
		for from := 0; from < t.Blocks(); from += denseBatch {
			n := min(denseBatch, t.Blocks()-from)
			names, block, first, weight := make([][]byte, n), make([]int32, n), make([]int64, n), make([][]float32, n)
			for i := range n {
				at := (from + i) * tidemill.BlockSize
				names[i], block[i], first[i] = []byte(t.Name), int32(from+i), int64(at)
				weight[i] = t.Values[at:min(at+tidemill.BlockSize, len(t.Values))]
			}
			if err := out.writeBatch(-1, textArray(arrow.BinaryTypes.String, names...), int32Array(block), int64Array(first), floatListArray(weight)); err != nil {
				return err
			}
		}
	}
	return nil
}
