package snapshot

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
)

// # Members that docs/format/version.md leaves out
//
// Programs up to 9552c59 may write the member delta, {base, blobs}. Its files are named C…-from-BASE-table-TT-NAME.arrow, and repeat the
// rows that changed since version base. A reader may ignore them, and this program does.
//
// Two kinds of version come from outside the model's job. An import has an empty job and the lineage import; an import of an exported model
// keeps its digest. A copy of a rival's version has copy_of, its number in the rival's own model; job, lineage and spec are the rival's.
// The rival's job record names the model in rival_of. Both fields are absent otherwise, and a program that does not know copy_of serves the
// copy like any version.

// versionFormat is the format of the version manifests that this package writes. It reads all earlier ones too.
const versionFormat = 4

// A version's table is split into at most splitFiles blobs of at least splitBytes each. The blobs are written and read
// concurrently. On a CPU without SHA instructions they are also hashed together.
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
	Tables     []Frozen       // sparse tables, in layout order
	Tensors    []FrozenTensor // dense tensors, in layout order
	Transforms []byte         // state of the feature transforms; empty if they have no learned state
	Probes     Probes
	// Graph holds the graph file that Spec refers to, if any. That file is stored separately, so WriteVersion does not
	// write it.
	Graph []byte
	// Pause throttled the load of the version, and is for later work on it too. It may be nil.
	Pause sparse.Pause
	// Thin makes WriteVersion store the tables as layers. All their rows are then in Frozen.Stack.
	Thin bool

	stored map[*sparse.Table]Layer // layers that are already in the store
}

// Frozen is a sparse table of a version.
type Frozen struct {
	tidemill.TableSpec
	IDs     []uint64  // row ids; sorted after reading, but WriteVersion accepts any order
	Weights []float32 // weights, with shape [len(IDs) × Dim]

	// Gone and Held are set only if the table is an update on top of another version, and are never stored. Gone lists
	// the ids deleted from that version, in ascending order. Held is the row count of each shard, if the table has a
	// size limit.
	Gone []uint64
	Held []int64

	// Stack, unless it is nil, holds the rows in place of IDs and Weights.
	Stack *sparse.Table
}

// Rows returns the table's IDs, Weights and Gone fields as one sparse.Rows value.
func (t *Frozen) Rows() sparse.Rows {
	return sparse.Rows{Dim: t.Dim, IDs: t.IDs, Values: t.Weights, Gone: t.Gone}
}

// Flat returns a copy of v whose tables are not stacks of layers, but have all their rows in IDs and Weights.
func (v *VersionFiles) Flat() (*VersionFiles, error) {
	flat := *v
	flat.Thin, flat.stored, flat.Tables = false, nil, slices.Clone(v.Tables)
	for i := range flat.Tables {
		if t := &flat.Tables[i]; t.Stack != nil {
			r, err := t.Stack.Flat(t.Dim)
			if err != nil {
				return nil, err
			}
			t.IDs, t.Weights, t.Stack = r.IDs, r.Values, nil
		}
	}
	return &flat, nil
}

// Detach makes WriteVersion store all layers of v again, so that a copy of v does not depend on the files that v was read from.
func (v *VersionFiles) Detach() { v.stored = nil }

// FrozenTensor is a dense tensor of a version.
type FrozenTensor struct {
	tidemill.TensorSpec
	Values []float32 // all Len() values of the tensor
}

// Probes holds sample rows and the predictions that the version made for them when it was created. A process that loads
// the version must reproduce these predictions. Both fields may be empty.
type Probes struct {
	Rows     []byte    // Arrow IPC stream of the topic's columns
	Expected []float32 // predictions, with shape [rows × outputs]
}

// VersionManifest is the record that commits a version: the version exists once its manifest does.
type VersionManifest struct {
	Format  int                   `json:"format"`
	Version tidemill.Version      `json:"version"`
	Spec    tidemill.Spec         `json:"spec"`
	Tables  []tidemill.TableSpec  `json:"tables"`
	Tensors []tidemill.TensorSpec `json:"tensors"`
	Blobs   []Blob                `json:"blobs"`
	// Thin is true if the version's tables are stored as Layers that versions share. These are ordered by table, and then oldest first.
	Thin   bool    `json:"thin,omitempty"`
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

// Weights returns the stored size of the version's parameters, in bytes.
func (v *VersionManifest) Weights() int64 {
	return v.bytesOfBlobKinds(KindTable, KindRemoved, KindDense)
}

// TableBytes returns the stored size of the version's tables, in bytes.
func (v *VersionManifest) TableBytes() int64 { return v.bytesOfBlobKinds(KindTable, KindRemoved) }

func (v *VersionManifest) bytesOfBlobKinds(kinds ...string) (sum int64) {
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

// layout returns the version's tables and tensors as a Layout, for validation.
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
