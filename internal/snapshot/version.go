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
)

// versionFormat is the number of the format of versions, splitFormat that of versions with a table in several
// blobs, which older programs do not read.
const (
	versionFormat = 1
	splitFormat   = 2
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
}

// Weights returns how many bytes the version's parameters have.
func (v *VersionManifest) Weights() int64 {
	sum := int64(0)
	for _, b := range v.Blobs {
		if b.Kind == KindTable || b.Kind == KindDense {
			sum += b.Bytes
		}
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
// impossible v tidemill.ErrInvalid. It can be repeated after a failure.
func WriteVersion(ctx context.Context, b *blob.Bucket, v *VersionFiles) error {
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
	if changed, err := v.changes(ctx, b, tables); err == nil { // else the version is whole all the same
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
			out := newArrowBlob(gctx, to, frozenTableSchema(t.TableSpec), &blobs[i])
			return out.close(frozenTable(out, t.Frozen))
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
	return Create(ctx, b, dir+"manifest.json", record)
}

// Ascending returns t with its rows by ascending id; an id twice is an error.
func (t Frozen) Ascending() (Frozen, error) {
	for i := 1; i < len(t.IDs); i++ {
		if t.IDs[i] <= t.IDs[i-1] {
			t.IDs = slices.Clone(t.IDs)
			return t, t.sort(slices.Collect(slices.Chunk(t.Weights, chunkRows(t.Dim)*t.Dim)))
		}
	}
	return t, nil
}

// frozenTable writes the rows of t.
func frozenTable(out *arrowBlob, t Frozen) error {
	limit := batchRows(t.Dim)
	for from := 0; from < len(t.IDs); from += limit {
		to := min(from+limit, len(t.IDs))
		if err := out.batch(-1, uint64s(t.IDs[from:to]), vectors(t.Dim, t.Weights[from*t.Dim:to*t.Dim])); err != nil {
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
	return m.Blobs, nil
}

// ReadVersion loads a version and verifies every byte of it. tidemill.ErrNotFound means that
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
	v, err := readVersion(ctx, b, m, how)
	if errors.Is(err, tidemill.ErrCorrupt) {
		if rerr := CheckNotRetired(ctx, b, m.Version.Model, m.Version.Number); rerr != nil {
			return nil, rerr
		}
	}
	return v, err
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
	if m.Format != versionFormat && m.Format != splitFormat {
		return nil, tidemill.Invalid("version has format %d, and this program reads formats up to %d", "use the program that wrote it, or a newer one", m.Format, splitFormat)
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
	if err := v.readBlobs(ctx, b, m.Blobs, begin); err != nil {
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

// readBlobs reads the blobs into v, the rows of a table from begin on: several at a time, or one after the other beside other work.
func (v *VersionFiles) readBlobs(ctx context.Context, b *blob.Bucket, blobs []Blob, begin []int) error {
	decode := func(info Blob, data []byte, at int) error {
		if err := v.decode(info, data, at); err != nil {
			return Corrupt(info.Name, "%v", err)
		}
		return nil
	}
	if v.Beside != nil && v.Beside.Pause != nil {
		for i, info := range blobs {
			if err := v.Beside.with(ctx, b, info, func(data []byte) error { return decode(info, data, begin[i]) }); err != nil {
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
			return decode(info, data, begin[i])
		})
	}
	return g.Wait()
}
