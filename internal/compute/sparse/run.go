package sparse

import (
	"math/bits"
	"runtime"

	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/system/mapped"
)

// A Run is a list of embedding rows and of deleted ids, each sorted by id. The rows may be stored in a memory-mapped file.
//
// The file is unmapped once no Run refers to it, and any later access to its memory would crash the process. The rows are
// therefore accessible only during a call of [Run.Use].
type Run struct {
	rows Rows
	file *mapped.File // the file that stores rows.IDs and rows.Values; nil if they are on the heap
}

// Run returns a run that shares the memory of r. r must be on the heap, so it must not come from Run.Use.
func (r Rows) Run() Run { return Run{rows: r} }

// NewRun allocates a run of n rows with unspecified contents. A large run is stored in a mapped file if possible. If neither
// the disk nor the memory has space, the error wraps tidemill.ErrFull.
func NewRun(dim int, f quant.Format, n int) (Run, error) {
	r := Run{rows: Rows{Dim: dim, Format: f}}
	words, file, err := mapped.Allocate(r.rows.wordsFor(n))
	if err != nil {
		return Run{}, err
	}
	r.file = file
	r.rows.divide(words, n)
	return r, nil
}

// wordsFor returns the number of 64-bit words that the ids and values of n rows need.
func (r *Rows) wordsFor(n int) int { return n + (n*r.Words()+1)/2 }

// divide makes r.IDs and r.Values views of one allocation: the first n words hold the ids of n rows, and the rest their weights.
func (r *Rows) divide(words []uint64, n int) {
	if n > 0 {
		r.IDs, r.Values = words[:n:n], asUint32s[float32](words[n:])[:n*r.Words()]
	}
}

// Use calls f with the rows of r. f must not keep the rows, and only the creator of the run may change them.
//
// If a disk error occurs while f accesses the mapped file, Use returns mapped.ErrDisk. Use catches such errors only in the calling
// goroutine, so every other goroutine that reads the rows must call Use itself.
func (r Run) Use(f func(Rows) error) error {
	defer runtime.KeepAlive(r.file)
	return mapped.Guard(func() error { return f(r.rows) })
}

// WithGone returns a copy of r that lists the given ids as deleted. They must be in ascending order.
func (r Run) WithGone(gone []uint64) Run {
	r.rows.Gone = gone
	return r
}

// Dim returns the number of weights of a row.
func (r Run) Dim() int { return r.rows.Dim }

// Format returns the format in which the weights are packed.
func (r Run) Format() quant.Format { return r.rows.Format }

// Len returns the number of rows.
func (r Run) Len() int { return len(r.rows.IDs) }

// Gone returns the deleted ids, which are always on the heap. The caller must not change them.
func (r Run) Gone() []uint64 { return r.rows.Gone }

// Entries returns the number of rows and deleted ids.
func (r Run) Entries() int { return len(r.rows.IDs) + len(r.rows.Gone) }

// Bytes returns the size of the ids and values.
func (r Run) Bytes() int64 { return r.rows.Bytes() }

// differing returns the entries of r that would change the table t: the rows that are missing from t or have other weights there, and the
// deletions of ids that t contains. It reads t once, in ascending order of id. If all rows of r differ, the result shares the memory of r.
// growth is the number of rows that t would gain.
func (r Run) differing(t *Table) (out Run, growth int, err error) {
	if t == nil {
		return r.WithGone(nil), r.Len(), nil
	}
	out = r
	err = r.Use(func(in Rows) error {
		differs, n, added := in.findDiffering(t)
		if n < len(in.IDs) {
			if out, err = NewRun(in.Dim, in.Format, n); err != nil {
				return err
			}
			out.rows.fillWithChosen(&in, differs)
		}
		out.rows.Gone = nil
		for _, id := range in.Gone {
			if t.Has(id) {
				out.rows.Gone = append(out.rows.Gone, id)
			}
		}
		growth = added - len(out.rows.Gone)
		return nil
	})
	return out, growth, err
}

// findDiffering returns a bitmap of the rows of r that are missing from t or have different weights there, and the number of
// those rows. added is the number of the missing ones.
func (r *Rows) findDiffering(t *Table) (differs []uint64, n, added int) {
	old, own := make([]float32, Batch*r.Dim), make([]float32, r.Dim)
	for first := 0; first < len(r.IDs); first += Batch {
		ids := r.IDs[first:min(first+Batch, len(r.IDs))]
		set := t.lookup(old, ids, false) // no prefetch: the operating system reads ahead, because the ids ascend
		added += bits.OnesCount64(set)
		for present := ^set & (1<<len(ids) - 1); present != 0; present &= present - 1 {
			i := bits.TrailingZeros64(present)
			r.Format.Unpack(own, r.packedRow(first+i))
			if !sameBits(own, old[i*r.Dim:][:r.Dim]) {
				set |= 1 << i
			}
		}
		differs, n = append(differs, set), n+bits.OnesCount64(set)
	}
	return differs, n, added
}

// fillWithChosen replaces the rows of r with those rows of from whose bit is set in chosen. r must have space for them.
func (r *Rows) fillWithChosen(from *Rows, chosen []uint64) {
	r.IDs, r.Values = r.IDs[:0], r.Values[:0]
	for i, id := range from.IDs {
		if chosen[i/Batch]>>(i%Batch)&1 != 0 {
			r.IDs = append(r.IDs, id)
			r.Values = append(r.Values, from.packedRow(i)...)
		}
	}
}

// Pause throttles background work. Long loops call it after about a tenth of a millisecond of work, and it may sleep. With
// a nil Pause they run at full speed.
type Pause func()

// Rest calls p, unless it is nil.
func (p Pause) Rest() {
	if p != nil {
		p()
	}
}

// restRows is the number of rows between two calls of Pause.Rest.
const restRows = 1 << 14
