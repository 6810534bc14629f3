package delta

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
)

// Delta is what changed of a model's parameters between two cuts of its job. Nothing changes it once it is joined.
type Delta struct {
	Facts
	Tables     []Table   // in layout order, without those that are not served
	Blocks     []Block   // all blocks of all dense tensors
	Transforms []byte    // what the feature transforms, or the engine, have learned; whole
	Expected   []float32 // answers to the probe rows of the versions; added by the judge
}

// Facts say what a Delta is of.
type Facts struct {
	Job     string `json:"job,omitempty"`
	Lineage string `json:"lineage,omitempty"`
	// Classes is the number of classes of a job that can add some, and otherwise 0.
	Classes int `json:"classes,omitempty"`
	// Generation of the job. States of two generations have nothing to do with each other, unless they are committed.
	Generation uint64 `json:"generation"`
	// From and Cut are the offsets between which rows were trained, by the job's partitions.
	From     tidemill.Cut `json:"from,omitempty"`
	Cut      tidemill.Cut `json:"cut"`
	Examples int64        `json:"examples"`
	// Watermark: every event up to then is included, Unix milliseconds; 0: not known. Made is when the state was captured.
	Watermark int64 `json:"watermark_ms,omitempty"`
	Made      int64 `json:"made_ms"`
	// Newest are the newest event times by partition, from the server that knows them.
	Newest []int64 `json:"newest_ms,omitempty"`
}

// Fits reports whether the delta can update a version with that lineage and number of classes.
func (f *Facts) Fits(lineage string, classes int) bool {
	return f.Lineage == lineage && (f.Classes == 0 || f.Classes == classes)
}

// Table is what changed of a sparse table.
type Table struct {
	Dim     int
	IDs     []uint64  // ascending once joined
	Weights []float32 // [len(IDs) × Dim]
	Gone    []uint64  // ids whose rows went and did not come back; likewise
	// Held is how many rows each shard has, of a table that has a bound; nil: it has none.
	Held []int64
}

// Block is one block of a dense tensor.
type Block struct {
	Tensor, Block int
	Values        []float32
}

// Bytes is about how much memory d takes.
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

// Rows is how many rows of tables d has.
func (d *Delta) Rows() (n int) {
	for _, t := range d.Tables {
		n += len(t.IDs) + len(t.Gone)
	}
	return n
}

// Join makes one Delta of what several parameter servers have given for the same cut.
func Join(parts []*Delta) (*Delta, error) {
	if len(parts) == 0 {
		return nil, tidemill.Invalid("a delta without parts", "")
	}
	out := &Delta{Facts: parts[0].Facts, Tables: make([]Table, len(parts[0].Tables))}
	for _, p := range parts {
		if len(p.Tables) != len(out.Tables) || !slices.Equal(p.Cut, out.Cut) || p.Generation != out.Generation || p.Examples != out.Examples {
			return nil, fmt.Errorf("delta: parts of %v after %d examples and of %v after %d: %w", out.Cut, out.Examples, p.Cut, p.Examples, tidemill.ErrConflict)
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
			if o.Dim = t.Dim; len(t.Weights) != len(t.IDs)*t.Dim {
				return nil, fmt.Errorf("delta: %d weights for %d rows of %d: %w", len(t.Weights), len(t.IDs), t.Dim, tidemill.ErrCorrupt)
			}
			o.IDs, o.Weights, o.Gone = append(o.IDs, t.IDs...), append(o.Weights, t.Weights...), append(o.Gone, t.Gone...)
			for s, n := range t.Held {
				if o.Held == nil {
					o.Held = make([]int64, len(t.Held))
				}
				o.Held[s] += n
			}
		}
	}
	for i := range out.Tables {
		out.Tables[i].sort()
	}
	return out, nil
}

// sort puts the rows in the order of their ids.
func (t *Table) sort() {
	slices.Sort(t.Gone)
	if slices.IsSorted(t.IDs) {
		return
	}
	type at struct {
		id  uint64
		row int
	}
	order := make([]at, len(t.IDs))
	for i, id := range t.IDs {
		order[i] = at{id, i}
	}
	slices.SortFunc(order, func(a, b at) int {
		if a.id < b.id {
			return -1
		}
		return 1
	})
	ids, weights := make([]uint64, len(t.IDs)), make([]float32, len(t.Weights))
	for i, o := range order {
		ids[i] = o.id
		copy(weights[i*t.Dim:(i+1)*t.Dim], t.Weights[o.row*t.Dim:])
	}
	t.IDs, t.Weights = ids, weights
}

// Follows reports whether d can be laid over the state at cut of a generation, 0 for a committed one.
func (d *Delta) Follows(generation uint64, cut tidemill.Cut) bool {
	return (generation == 0 || generation == d.Generation) && Between(d.From, cut, d.Cut)
}

// Between reports whether cut lies between two others in each partition. One that has joined since a cut is no part of it.
func Between(from, cut, to tidemill.Cut) bool {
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

// Then returns d with what next changed after it, which must follow d.
func (d *Delta) Then(next *Delta) (*Delta, error) {
	if !next.Follows(d.Generation, d.Cut) || len(next.Tables) != len(d.Tables) {
		return nil, fmt.Errorf("delta: what changed from %v to %v is no continuation of %v: %w", next.From, next.Cut, d.Cut, tidemill.ErrConflict)
	}
	out := *next
	out.From, out.Tables = d.From, make([]Table, len(d.Tables))
	for i := range out.Tables {
		out.Tables[i] = d.Tables[i].then(&next.Tables[i])
	}
	return &out, nil
}

// then merges the rows of t and next; those of next count where both have one.
func (t *Table) then(next *Table) Table {
	out := Table{Dim: t.Dim, Held: next.Held, IDs: make([]uint64, 0, len(t.IDs)+len(next.IDs)), Weights: make([]float32, 0, len(t.Weights)+len(next.Weights))}
	k, g := 0, 0
	for i, id := range t.IDs {
		for k < len(next.IDs) && next.IDs[k] < id {
			k = out.add(next, k)
		}
		for g < len(next.Gone) && next.Gone[g] < id {
			g++
		}
		if k < len(next.IDs) && next.IDs[k] == id || g < len(next.Gone) && next.Gone[g] == id {
			continue
		}
		out.add(t, i)
	}
	for k < len(next.IDs) {
		k = out.add(next, k)
	}
	out.Gone = Hidden(t.Gone, next.IDs, next.Gone)
	return out
}

func (t *Table) add(from *Table, row int) int {
	t.IDs = append(t.IDs, from.IDs[row])
	t.Weights = append(t.Weights, from.Weights[row*t.Dim:(row+1)*t.Dim]...)
	return row + 1
}

// Hidden returns the ids that are gone after some were, back have come, and more went. All are ascending.
func Hidden(gone, back, more []uint64) []uint64 {
	if len(gone) == 0 {
		return more
	}
	out := make([]uint64, 0, len(gone)+len(more))
	k := 0
	for _, id := range gone {
		for k < len(back) && back[k] < id {
			k++
		}
		if k == len(back) || back[k] != id {
			out = append(out, id)
		}
	}
	out = append(out, more...)
	slices.Sort(out)
	return slices.Compact(out)
}

// Wanted reports whether what is learned after a version may serve before it is a version itself: not where each version has to prove
// something first.
func Wanted(g *tidemill.GateSpec) bool { return g.Mode == tidemill.GateOff || g.Lined() }

// Bounds on the changes since the serving version that deltas carry, in bytes. Several copies of them exist at a time, and a replica
// that starts gets them as one message.
const (
	MaxBytes = 1 << 30
	// MaxThinBytes applies where the trainer makes a thin version as soon as half as much has changed.
	MaxThinBytes = 128 << 20
)
