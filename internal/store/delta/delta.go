package delta

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
)

// Delta holds the model parameters that changed while a job trained from one set of partition offsets (a cut) to a
// later one. It is immutable once Join has returned it.
type Delta struct {
	Facts
	Tables     []Table   // changes of each served table, in layout order
	Blocks     []Block   // all blocks of all dense tensors
	Transforms []byte    // complete learned state of the feature transforms or the engine
	Expected   []float32 // predictions for the version's probe rows; added by the judge
}

// Facts is the metadata of a Delta: its job and the range of rows that it covers.
type Facts struct {
	Job     string `json:"job,omitempty"`
	Lineage string `json:"lineage,omitempty"`
	// Classes is the number of classes if the job can add classes, and otherwise 0.
	Classes int `json:"classes,omitempty"`
	// Generation rises each time the job restarts from its last snapshot. Uncommitted states of different generations
	// are unrelated.
	Generation uint64 `json:"generation"`
	// From and Cut are the offsets between which rows were trained, indexed by the job's partitions.
	From     tidemill.Cut `json:"from,omitempty"`
	Cut      tidemill.Cut `json:"cut"`
	Examples int64        `json:"examples"`
	// Watermark is the event time up to which all events are included, or 0 if unknown. Made is the time at which the
	// state was captured. Both are in Unix milliseconds.
	Watermark int64 `json:"watermark_ms,omitempty"`
	Made      int64 `json:"made_ms"`
	// Newest holds the newest event time of each partition. Only the parameter server that tracks these times sets it.
	Newest []int64 `json:"newest_ms,omitempty"`
}

// Fits reports whether the delta can update a version. The version must have the same lineage, which identifies the job
// that trained it, and the same number of classes.
func (f *Facts) Fits(lineage string, classes int) bool {
	return f.Lineage == lineage && (f.Classes == 0 || f.Classes == classes)
}

// Table holds the changes to one sparse table.
type Table struct {
	Dim     int
	IDs     []uint64  // ids of the changed rows; sorted by Join
	Weights []float32 // new weights, with shape [len(IDs) × Dim]
	Gone    []uint64  // ids of rows that were deleted and not created again; sorted by Join
	// Held is the row count of each shard if the table has a size limit, and otherwise nil.
	Held []int64
}

// Block is one block of a dense tensor.
type Block struct {
	Tensor, Block int
	Values        []float32
}

// Bytes returns the approximate memory size of d.
func (d *Delta) Bytes() int {
	n := len(d.Transforms) + 4*len(d.Expected)
	for _, t := range d.Tables {
		n += 8*len(t.IDs) + 4*len(t.Weights) + 8*len(t.Gone)
	}
	for _, b := range d.Blocks {
		n += 4 * len(b.Values)
	}
	return n
}

// Rows returns the number of changed and deleted table rows in d.
func (d *Delta) Rows() (n int) {
	for _, t := range d.Tables {
		n += len(t.IDs) + len(t.Gone)
	}
	return n
}

// Join combines the parts that several parameter servers returned for the same cut into one Delta. The result may share
// the memory of their dense tensors and transforms.
func Join(parts []*Delta) (*Delta, error) {
	if len(parts) == 0 {
		return nil, tidemill.Invalid("a delta without parts", "")
	}
	out := &Delta{Facts: parts[0].Facts, Tables: make([]Table, len(parts[0].Tables))}
	for _, p := range parts {
		if len(p.Tables) != len(out.Tables) || !slices.Equal(p.Cut, out.Cut) || p.Generation != out.Generation || p.Examples != out.Examples {
			return nil, fmt.Errorf("delta: one part is at cut %v after %d examples, but another at cut %v after %d: %w", out.Cut, out.Examples, p.Cut, p.Examples, tidemill.ErrConflict)
		}
		out.Made = min(out.Made, p.Made)
		out.Blocks = append(out.Blocks, p.Blocks...)
		if p.Newest != nil {
			out.Newest = p.Newest
		}
		if len(p.Transforms) > 0 {
			out.Transforms = p.Transforms
		}
		for i, t := range p.Tables {
			o := &out.Tables[i]
			o.Dim = t.Dim
			if len(t.Weights) != len(t.IDs)*t.Dim {
				return nil, fmt.Errorf("delta: %d weights for %d rows of dimension %d: %w", len(t.Weights), len(t.IDs), t.Dim, tidemill.ErrCorrupt)
			}
			o.Gone = append(o.Gone, t.Gone...)
			if more := len(t.Held) - len(o.Held); more > 0 {
				o.Held = append(o.Held, make([]int64, more)...)
			}
			for s, n := range t.Held {
				o.Held[s] += n
			}
		}
	}
	for i := range out.Tables {
		out.Tables[i].fillSorted(parts, i)
	}
	out.Blocks = mergeSmallBlocks(out.Blocks)
	return out, nil
}

// mergeSmallBlocks sorts all blocks of a job, and returns their values in blocks of tidemill.BlockSize. Parameter servers
// may hold smaller blocks, which the format of a delta does not have.
func mergeSmallBlocks(blocks []Block) []Block {
	slices.SortFunc(blocks, func(a, b Block) int { return cmp.Or(a.Tensor-b.Tensor, a.Block-b.Block) })
	var out []Block
	for _, b := range blocks {
		if n := len(out); n > 0 && out[n-1].Tensor == b.Tensor {
			last := &out[n-1]
			if len(last.Values) < tidemill.BlockSize { // the size of a small block divides tidemill.BlockSize
				last.Values = append(last.Values, b.Values...)
				continue
			}
			b.Block = last.Block + 1
		}
		b.Values = slices.Clip(b.Values) // appending must not write to the part's memory
		out = append(out, b)
	}
	return out
}

// fillSorted gives t the rows that the parts have of a table, in the order of their ids. It copies each row once.
func (t *Table) fillSorted(parts []*Delta, table int) {
	slices.Sort(t.Gone)
	rows := 0
	for _, p := range parts {
		rows += len(p.Tables[table].IDs)
	}
	if rows == 0 {
		return
	}
	order := make([]sparse.IDAndPosition, 0, rows) // a position counts the rows of all parts
	for _, p := range parts {
		for _, id := range p.Tables[table].IDs {
			order = append(order, sparse.IDAndPosition{ID: id, Row: uint32(len(order))})
		}
	}
	order, _ = sparse.SortByID(order, nil)
	t.IDs, t.Weights = make([]uint64, rows), make([]float32, rows*t.Dim)
	for i, o := range order {
		part, row := 0, int(o.Row)
		for ; row >= len(parts[part].Tables[table].IDs); part++ {
			row -= len(parts[part].Tables[table].IDs)
		}
		t.IDs[i] = o.ID
		copy(t.Weights[i*t.Dim:(i+1)*t.Dim], parts[part].Tables[table].Weights[row*t.Dim:])
	}
}

// Follows reports whether d can be applied to a model that was trained up to the offsets in cut, in the given
// generation of the job. Generation 0 stands for the state of a committed snapshot.
func (d *Delta) Follows(generation uint64, cut tidemill.Cut) bool {
	return (generation == 0 || generation == d.Generation) && IsCutBetween(d.From, cut, d.Cut)
}

// IsCutBetween reports whether from ≤ cut ≤ to in every partition. An earlier cut may lack partitions that were added later.
func IsCutBetween(from, cut, to tidemill.Cut) bool {
	if len(from) > len(cut) || len(cut) > len(to) {
		return false
	}
	for p, next := range cut {
		if p < len(from) && next < from[p] || next > to[p] {
			return false
		}
	}
	return true
}

// Then returns a delta that combines d with later ones, each of which must follow the one before. If several have a row,
// the last one wins. It copies each row at most once.
func (d *Delta) Then(later ...*Delta) (*Delta, error) {
	all := append([]*Delta{d}, later...)
	for i, next := range later {
		if before := all[i]; !next.Follows(before.Generation, before.Cut) || len(next.Tables) != len(d.Tables) {
			return nil, fmt.Errorf("delta: the changes from %v to %v do not continue cut %v: %w", next.From, next.Cut, before.Cut, tidemill.ErrConflict)
		}
	}
	last := all[len(all)-1]
	out := *last
	out.From, out.Tables = d.From, make([]Table, len(d.Tables))
	for i, first := range d.Tables {
		runs := make([]sparse.Run, len(all))
		for k, one := range all {
			t := &one.Tables[i]
			runs[k] = sparse.Rows{Dim: t.Dim, IDs: t.IDs, Values: t.Weights, Gone: t.Gone}.Run()
		}
		r, err := sparse.MergeInHeap(first.Dim, runs)
		if err != nil {
			return nil, fmt.Errorf("delta: %w", err)
		}
		out.Tables[i] = Table{Dim: first.Dim, IDs: r.IDs, Weights: r.Values, Gone: r.Gone, Held: last.Tables[i].Held}
	}
	return &out, nil
}

// GateAllowsLiveUpdates reports whether a gate allows live updates between versions. A gate forbids them if each version has to pass a
// test before it serves.
func GateAllowsLiveUpdates(g *tidemill.GateSpec) bool { return g.Mode == tidemill.GateOff || g.Lined() }

// Size limits, in bytes, for the changes that deltas accumulate since the serving version. Several copies of them exist
// at a time, and a starting replica receives them in one message.
const (
	MaxBytes = 1 << 30
	// MaxThinBytes is the limit for jobs with thin versions, which share their unchanged table files with earlier
	// versions. The trainer creates such a version once the changes reach half of the limit.
	MaxThinBytes = 128 << 20
)
