package sparse

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/quant"
)

// Rows are sorted rows of a table, and ids that are deleted from it.
type Rows struct {
	Dim    int
	Format quant.Format // format in which Values are packed
	IDs    []uint64     // row ids in ascending order
	Values []float32    // packed rows, Words() words per id
	Gone   []uint64     // the deleted ids, ascending; none of them is in IDs
}

// Words returns the number of 32-bit words of one packed row.
func (r *Rows) Words() int { return r.Format.Words(r.Dim) }

// Bytes returns the size of the ids and values.
func (r *Rows) Bytes() int64 { return 8*int64(len(r.IDs)+len(r.Gone)) + 4*int64(len(r.Values)) }

// packedRow returns the words of row i.
func (r *Rows) packedRow(i int) []float32 { return r.Values[i*r.Words():][:r.Words()] }

// Unpacked returns r with its values as float32. It shares the memory of r where it can.
func (r Rows) Unpacked() Rows {
	if r.Format == quant.Float32 {
		return r
	}
	values := make([]float32, len(r.IDs)*r.Dim)
	for i := range r.IDs {
		r.Format.Unpack(values[i*r.Dim:][:r.Dim], r.packedRow(i))
	}
	r.Format, r.Values = quant.Float32, values
	return r
}

// Packed converts the unpacked rows r to format f. It returns r itself if f saves no memory, or would change a bit of
// any weight.
func (r Rows) Packed(f quant.Format) Rows {
	words := f.Words(r.Dim)
	if words >= r.Dim {
		return r
	}
	values, back := make([]float32, len(r.IDs)*words), make([]float32, r.Dim)
	for i := range r.IDs {
		row := values[i*words:][:words]
		f.Pack(row, r.packedRow(i))
		f.Unpack(back, row)
		if !sameBits(back, r.packedRow(i)) {
			return r
		}
	}
	r.Format, r.Values = f, values
	return r
}

func sameBits(a, b []float32) bool {
	return slices.EqualFunc(a, b, func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) })
}
