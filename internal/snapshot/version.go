package snapshot

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quant"
	"github.com/tidemill/tidemill/internal/sparse"
)

// Formats of versions. Older programs do not read the higher ones.
const (
	versionFormat = 1
	splitFormat   = 2 // a table lies in several blobs
	ThinFormat    = 3 // tables are layers that versions share
)

// A table of a version lies in at most splitFiles blobs, of splitBytes or more. They are written and read at the
// same time, and, where the processor has no instructions for it, hashed together.
const (
	splitFiles = 8
	splitBytes = 4 << 20
)

// VersionFiles is a version of a model as serving loads it: weights only, immutable.
type VersionFiles struct {
	Version tidemill.Version
	Spec    tidemill.Spec
	// SchemaIPC is the topic's Arrow schema, an IPC stream without batches.
	SchemaIPC  []byte
	Tables     []Frozen       // in layout order
	Tensors    []FrozenTensor // in layout order
	Transforms []byte         // state of the feature transforms; empty when they learn nothing
	Probes     Probes
	// Graph is the graph file that Spec names, if it names one. The store has it under its own name;
	// WriteVersion does not write it.
	Graph []byte
	// Over is the number of an earlier version that replicas are likely to have, or 0: WriteVersion writes too what differs from it.
	Over int64
	// Beside is how the version was read, and is to be worked with; see ReadVersionBeside.
	Beside *Beside
	// Thin makes WriteVersion store the tables as layers. All their rows are then in Frozen.Stack.
	Thin bool

	stored map[*sparse.Table]Layer // the layers that the store has already
}

// Frozen is a sparse table of a version.
type Frozen struct {
	tidemill.TableSpec
	IDs     []uint64  // ascending once read; WriteVersion takes any order
	Weights []float32 // [len(IDs) × Dim]

	// Of what lies over another version, and never stored: ids of that one whose rows went, ascending, and how many rows each shard has,
	// where the table has a bound.
	Gone []uint64
	Held []int64

	// Stack, unless it is nil, holds the rows in place of IDs and Weights.
	Stack *sparse.Table
}

// Rows returns IDs, Weights and Gone as a layer.
func (t *Frozen) Rows() sparse.Rows {
	return sparse.Rows{Dim: t.Dim, IDs: t.IDs, Values: t.Weights, Gone: t.Gone}
}

// Flat returns v with all rows in IDs and Weights. It is not thin.
func (v *VersionFiles) Flat() *VersionFiles {
	flat := *v
	flat.Thin, flat.stored, flat.Tables = false, nil, slices.Clone(v.Tables)
	for i := range flat.Tables {
		if t := &flat.Tables[i]; t.Stack != nil {
			r := t.Stack.Flat(t.Dim)
			t.IDs, t.Weights, t.Stack = r.IDs, r.Values, nil
		}
	}
	return &flat
}

// FrozenTensor is a dense tensor of a version.
type FrozenTensor struct {
	tidemill.TensorSpec
	Values []float32 // [Len()]
}

// Probes are rows with the predictions that the version gave when it was made: whoever loads
// it must get the same ones. Both may be empty.
type Probes struct {
	Rows     []byte    // Arrow IPC stream of the topic's columns
	Expected []float32 // [rows × outputs]
}

// VersionManifest is the record that makes a version exist.
type VersionManifest struct {
	Format  int                   `json:"format"`
	Version tidemill.Version      `json:"version"`
	Spec    tidemill.Spec         `json:"spec"`
	Tables  []tidemill.TableSpec  `json:"tables"`
	Tensors []tidemill.TensorSpec `json:"tensors"`
	Blobs   []Blob                `json:"blobs"`
	Delta   *Delta                `json:"delta,omitempty"` // nil: none
	// Layers hold the tables of a thin version, by table and oldest first.
	Layers []Layer `json:"layers,omitempty"`
}

// Files returns the blobs that make up the version, including those that it shares with others.
func (v *VersionManifest) Files() []Blob {
	var files []Blob
	for _, l := range v.Layers {
		files = append(files, l.Blobs...)
	}
	return append(files, v.Blobs...)
}

// Weights returns how many bytes the version's parameters have.
func (v *VersionManifest) Weights() int64 { return v.bytesOf(KindTable, KindRemoved, KindDense) }

// TableBytes returns how many bytes the version's tables have.
func (v *VersionManifest) TableBytes() int64 { return v.bytesOf(KindTable, KindRemoved) }

func (v *VersionManifest) bytesOf(kinds ...string) (sum int64) {
	for _, b := range v.Files() {
		if slices.Contains(kinds, b.Kind) {
			sum += b.Bytes
		}
	}
	return sum
}

// Written returns how many bytes were stored for this version alone.
func (v *VersionManifest) Written() (sum int64) {
	own := slices.Clone(v.Blobs)
	if v.Delta != nil {
		own = append(own, v.Delta.Blobs...)
	}
	for _, l := range v.Layers {
		if l.Version == v.Version.Number {
			own = append(own, l.Blobs...)
		}
	}
	for _, b := range own {
		sum += b.Bytes
	}
	return sum
}

// layout returns what v is made of, for checks.
func (v *VersionManifest) layout() Layout {
	var l Layout
	for _, t := range v.Tables {
		l.Tables = append(l.Tables, TableLayout{TableSpec: t})
	}
	for _, t := range v.Tensors {
		l.Tensors = append(l.Tensors, TensorLayout{TensorSpec: t})
	}
	return l
}

// content names the blobs of v: an XXH3 hash of all that goes into them. A version that was
// begun and never finished leaves blobs behind; another one that gets its number has other
// names, and the same one tried again finds its own.
func (v *VersionFiles) content() string {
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

// check reports what makes v impossible.
func (v *VersionFiles) check(l Layout) error {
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
			return tidemill.Invalid("tensor %q has %d values", "its shape wants another number", t.Name, len(t.Values))
		}
	}
	return nil
}

// WriteVersion stores v as models/MODEL/version/NNNNNNNNN, its manifest last: until that is
// there the version does not exist. A number that is taken wraps tidemill.ErrExists; an
// impossible v tidemill.ErrInvalid. It can be repeated after a failure. A thin v remembers its layers afterwards, for ExportThin.
func WriteVersion(ctx context.Context, b *blob.Bucket, v *VersionFiles) error {
	return writeVersion(ctx, b, v, func(*Layer, *sparse.Table) {})
}

// writeVersion is WriteVersion. It calls stored with each layer of a thin version before it writes the manifest.
func writeVersion(ctx context.Context, b *blob.Bucket, v *VersionFiles, stored func(l *Layer, top *sparse.Table)) error {
	if !v.Thin {
		v = v.Flat()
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
	if err := v.check(m.layout()); err != nil {
		return err
	}
	prefix := dir + v.content()

	type piece struct {
		Frozen
		blob string
	}
	var pieces []piece
	tables := make([]Frozen, len(v.Tables))
	for i, t := range v.Tables {
		if v.Thin {
			break
		}
		t, err := t.Ascending()
		if err != nil {
			return err
		}
		tables[i] = t
		n := min(max(1, len(t.IDs)*(8+4*t.Dim)/splitBytes), splitFiles)
		if n > 1 {
			m.Format = splitFormat
		}
		for k := range n {
			lo, hi := k*len(t.IDs)/n, (k+1)*len(t.IDs)/n
			pieces = append(pieces, piece{Frozen{TableSpec: t.TableSpec, IDs: t.IDs[lo:hi], Weights: t.Weights[lo*t.Dim : hi*t.Dim]}, prefix + versionBlob(i, k, t.Name)})
		}
	}
	whole := len(pieces)
	var tops []*sparse.Table
	if v.Thin {
		m.Format = ThinFormat
		if m.Layers, tops, err = v.writeLayers(ctx, b); err != nil {
			return err
		}
		for i, top := range tops {
			stored(&m.Layers[i], top)
		}
	} else if changed, err := v.changes(ctx, b, tables); err == nil { // else the version is whole all the same
		m.Delta = &Delta{Base: v.Over}
		for i, t := range changed {
			if len(t.IDs) > 0 {
				pieces = append(pieces, piece{t, prefix + "from-" + Number(v.Over) + "-" + versionBlob(i, 0, t.Name)})
			}
		}
	}
	// One slot per blob keeps their order.
	blobs := make([]Blob, len(pieces)+5)
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(openFiles)
	to := newTarget(b)
	for i, t := range pieces {
		g.Go(func() error {
			blobs[i] = Blob{Name: t.blob, Kind: KindTable, Table: t.Name}
			out := newArrowBlob(gctx, to, frozenTableSchema(t.TableSpec, quant.Float32), &blobs[i])
			return out.close(writeRows(out, t.Rows()))
		})
	}
	rest := blobs[len(pieces):]
	g.Go(func() error {
		rest[0] = Blob{Name: prefix + "tensors.arrow", Kind: KindDense}
		out := newArrowBlob(gctx, to, frozenTensorSchema(), &rest[0])
		return out.close(frozenTensors(out, v.Tensors))
	})
	g.Go(func() (err error) {
		rest[1] = Blob{Name: prefix + "expected.arrow", Kind: KindExpected}
		out := newArrowBlob(gctx, to, expectedSchema(), &rest[1])
		if len(v.Probes.Expected) > 0 {
			err = out.batch(-1, floats(v.Probes.Expected))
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
			rest[2+i], err = put(gctx, b, Blob{Name: prefix + f.name, Kind: f.kind}, f.data)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	to.sums.finish()
	for i, info := range blobs {
		switch {
		case i >= whole && i < len(pieces):
			m.Delta.Blobs = append(m.Delta.Blobs, info)
		case info.Bytes > 0:
			m.Blobs = append(m.Blobs, info)
		}
	}
	record, err := Seal(&m)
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

// Ascending returns t with its rows by ascending id; an id twice is an error.
func (t Frozen) Ascending() (Frozen, error) {
	for i := 1; i < len(t.IDs); i++ {
		if t.IDs[i] <= t.IDs[i-1] {
			return t.sorted()
		}
	}
	return t, nil
}

// sorted returns t with a sorted copy of its rows.
func (t Frozen) sorted() (Frozen, error) {
	order := make([]rowAt, len(t.IDs))
	for i, id := range t.IDs {
		order[i] = rowAt{id, uint32(i)}
	}
	order, _, err := sortRows(order, nil, t.Name)
	if err != nil {
		return t, err
	}
	ids, weights := make([]uint64, len(t.IDs)), make([]float32, len(t.Weights))
	for i, o := range order {
		ids[i] = o.id
		copy(weights[i*t.Dim:(i+1)*t.Dim], t.Weights[int(o.row)*t.Dim:])
	}
	t.IDs, t.Weights = ids, weights
	return t, nil
}

// writeRows writes the ids and values of r.
func writeRows(out *arrowBlob, r sparse.Rows) error {
	words, column := r.Words(), vectors
	if r.Format != quant.Float32 {
		column = packedVectors
	}
	for from, limit := 0, batchRows(words); from < len(r.IDs); from += limit {
		to := min(from+limit, len(r.IDs))
		if err := out.batch(-1, uint64s(r.IDs[from:to]), column(words, r.Values[from*words:to*words])); err != nil {
			return err
		}
	}
	return nil
}

// frozenTensors writes the values of all tensors, block by block as in a snapshot.
func frozenTensors(out *arrowBlob, tensors []FrozenTensor) error {
	for _, t := range tensors {
		for from := 0; from < t.Blocks(); from += denseBatch {
			n := min(denseBatch, t.Blocks()-from)
			names, block, first, weight := make([][]byte, n), make([]int32, n), make([]int64, n), make([][]float32, n)
			for i := range n {
				at := (from + i) * tidemill.BlockSize
				names[i], block[i], first[i] = []byte(t.Name), int32(from+i), int64(at)
				weight[i] = t.Values[at:min(at+tidemill.BlockSize, len(t.Values))]
			}
			if err := out.batch(-1, texts(arrow.BinaryTypes.String, names...), int32s(block), int64s(first), lists(weight)); err != nil {
				return err
			}
		}
	}
	return nil
}

// VersionBlobs returns the files of a version, with their checksums as its record says them.
func VersionBlobs(ctx context.Context, b *blob.Bucket, model string, version int64) ([]Blob, error) {
	m, err := ReadVersionManifest(ctx, b, model, version)
	if err != nil {
		return nil, err
	}
	return m.Files(), nil
}

// ReadVersion loads a version and verifies every byte of it. The layers of a thin one are merged. tidemill.ErrNotFound means that
// it does not exist, tidemill.ErrCorrupt names the blob that is missing or damaged.
func ReadVersion(ctx context.Context, b *blob.Bucket, model string, version int64) (*VersionFiles, error) {
	m, err := ReadVersionManifest(ctx, b, model, version)
	if err != nil {
		return nil, err
	}
	return ReadVersionBeside(ctx, b, m, nil)
}

// ReadVersionBeside is ReadVersion of a manifest, beside other work. The files are to be used until how is freed, and no longer.
func ReadVersionBeside(ctx context.Context, b *blob.Bucket, m *VersionManifest, how *Beside) (*VersionFiles, error) {
	if m.Format == ThinFormat {
		v, err := (*Cache)(nil).ReadFiles(ctx, b, m, nil)
		if err != nil {
			return nil, err
		}
		return v.Flat(), nil
	}
	v, err := readVersion(ctx, b, m, how)
	return v, retiredOr(ctx, b, m, err)
}

// ReadVersionManifest returns the record of a version; tidemill.ErrNotFound: there is none.
func ReadVersionManifest(ctx context.Context, b *blob.Bucket, model string, version int64) (*VersionManifest, error) {
	dir, err := VersionPrefix(model, version)
	if err != nil {
		return nil, err
	}
	name := dir + "manifest.json"
	record, err := readAll(ctx, b, name, maxRecord)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, fmt.Errorf("version %d of model %s: %w", version, model, tidemill.ErrNotFound)
	}
	if err != nil {
		return nil, err
	}
	m, err := decodeVersion(record)
	if err != nil {
		return nil, fmt.Errorf("blob %s: %w", name, err)
	}
	if m.Version.Model != model || m.Version.Number != version {
		return nil, Corrupt(name, "it says that it is version %d of %q", m.Version.Number, Clip(m.Version.Model))
	}
	return m, nil
}

// decodeVersion reads the manifest of a version.
func decodeVersion(record []byte) (*VersionManifest, error) {
	m := new(VersionManifest)
	if err := Unseal(record, m); err != nil {
		return nil, err
	}
	if m.Format < versionFormat || m.Format > ThinFormat {
		return nil, tidemill.Invalid("version has format %d, and this program reads formats up to %d", "use the program that wrote it, or a newer one", m.Format, ThinFormat)
	}
	if err := m.layout().Validate(); err != nil {
		return nil, fmt.Errorf("manifest is %w: %v", tidemill.ErrCorrupt, err)
	}
	if m.Delta != nil {
		if err := m.Delta.check(); err != nil {
			return nil, err
		}
	}
	for _, info := range m.Blobs {
		// Every row has at least 4 bytes: what is allocated for them is bounded by what is stored.
		if info.Bytes < 0 || info.Rows < 0 || info.Rows > info.Bytes/4 {
			return nil, fmt.Errorf("manifest is %w: %d rows in %d bytes", tidemill.ErrCorrupt, info.Rows, info.Bytes)
		}
	}
	if err := m.checkLayers(); err != nil {
		return nil, err
	}
	return m, nil
}

// RetiredName is the name, beside a version's manifest, of the record that its files are going, or gone.
const RetiredName = "retired.json"

// CheckNotRetired says of a version whose files are gone, or going, that it is retired: tidemill.ErrNotFound.
func CheckNotRetired(ctx context.Context, b *blob.Bucket, model string, n int64) error {
	dir, err := VersionPrefix(model, n)
	if err != nil {
		return err
	}
	retired, err := b.Exists(ctx, dir+RetiredName)
	if err == nil && retired {
		return fmt.Errorf("version %d of model %s is retired: its record and its decisions are kept, its files are not: %w", n, model, tidemill.ErrNotFound)
	}
	return StoreError("look for", dir+RetiredName, err)
}

// readVersion fetches, verifies and decodes the blobs of a version.
func readVersion(ctx context.Context, b *blob.Bucket, m *VersionManifest, how *Beside) (*VersionFiles, error) {
	v := &VersionFiles{Version: m.Version, Spec: m.Spec, Beside: how, Tables: make([]Frozen, len(m.Tables)), Tensors: make([]FrozenTensor, len(m.Tensors))}
	for i, t := range m.Tables {
		v.Tables[i].TableSpec = t
	}
	for i, t := range m.Tensors {
		v.Tensors[i].TensorSpec = t
	}
	begin, err := v.room(m.Blobs)
	if err != nil {
		return nil, err
	}
	if err := eachBlob(ctx, b, m.Blobs, how, func(i int, data []byte) error { return v.decode(m.Blobs[i], data, begin[i]) }); err != nil {
		return nil, err
	}
	for i, at := range begin {
		if info := m.Blobs[i]; at > 0 {
			if ids := v.Tables[v.table(info.Table)].IDs; ids[at-1] >= ids[at] {
				return nil, Corrupt(info.Name, "its ids do not follow those of the blob before")
			}
		}
	}
	for _, t := range v.Tensors {
		if len(t.Values) != t.Len() {
			return nil, fmt.Errorf("version %d of model %s is %w: tensor %q has %d of %d values", m.Version.Number, m.Version.Model, tidemill.ErrCorrupt, t.Name, len(t.Values), t.Len())
		}
	}
	return v, v.readGraph(ctx, b)
}

// eachBlob verifies each blob and calls decode with its position and bytes. An error of decode means that the blob is corrupt. The blobs
// are read several at a time, or one after the other if how pauses.
func eachBlob(ctx context.Context, b *blob.Bucket, blobs []Blob, how *Beside, decode func(i int, data []byte) error) error {
	use := func(i int, data []byte) error {
		if err := decode(i, data); err != nil {
			return Corrupt(blobs[i].Name, "%v", err)
		}
		return nil
	}
	if how != nil && how.Pause != nil {
		for i, info := range blobs {
			if err := how.with(ctx, b, info, func(data []byte) error { return use(i, data) }); err != nil {
				return err
			}
		}
		return nil
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i, info := range blobs {
		g.Go(func() error {
			data, err := fetch(ctx, b, info)
			if err != nil {
				return err
			}
			return use(i, data)
		})
	}
	return g.Wait()
}
