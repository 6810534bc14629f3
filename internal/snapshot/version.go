package snapshot

import (
	"slices"

	"github.com/tidemill/tidemill"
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
