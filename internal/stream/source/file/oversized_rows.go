package file

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// SplitAroundOversizedRows splits c around the rows that are too large to append. It passes each row whose encoded size exceeds limit
// bytes to the callback refuse, and each run of consecutive other rows to the callback fits, in order. It stops at the
// first error from either callback. A chunk is valid only during its callback.
func SplitAroundOversizedRows(name string, c Chunk, limit int, fits func(Chunk) error, refuse func(BadRow) error) error {
	n := c.Rows.NumRows()
	if n == 0 || rows.Size(c.Rows) <= limit {
		return fits(c)
	}
	for at := int64(0); at < n; {
		large, size, err := nextOversizedRow(c, at, n, limit)
		if err != nil {
			return err
		}
		if at == 0 && large == n {
			return fits(c)
		}
		if at < large {
			piece := c.slice(at, large)
			err := fits(piece)
			piece.Rows.Release()
			if err != nil {
				return err
			}
		}
		if large < n {
			bad := &tidemill.InputError{
				Place: tidemill.Place{File: name, Offset: -1}, What: fmt.Sprintf("row %d takes %d bytes, more than %d", c.First+large, size, limit),
				Remedy: "shorten its texts, or leave their column out by marking it as skip in a schema",
			}
			if err := refuse(BadRow{Index: c.First + large, Err: bad, Raw: rows.AppendJSON(nil, c.Rows, int(large))}); err != nil {
				return err
			}
		}
		at = large + 1
	}
	return nil
}

// checkLogRowSize refuses a line of a log whose row may be too large to append, so that it is skipped like other bad lines.
func checkLogRowSize(cells []cell) *recordError {
	const columnOverhead = 200 // upper bound of the bytes that a column adds to a message
	size := columnOverhead
	for i := range cells {
		if c := &cells[i]; !c.null {
			size += columnOverhead + len(c.s) + 8*(len(c.ints)+len(c.floats)+len(c.texts))
			for _, text := range c.texts {
				size += len(text)
			}
		}
	}
	if size > rows.MaxAppend {
		return &recordError{what: fmt.Sprintf("the line's values take more than %d bytes", rows.MaxAppend), remedy: "shorten or remove the line"}
	}
	return nil
}

// nextOversizedRow returns the first row in [lo, hi) that takes more than limit bytes, and its size. It returns hi if there is
// none.
func nextOversizedRow(c Chunk, lo, hi int64, limit int) (row int64, size int, err error) {
	part := c.Rows.NewSlice(lo, hi)
	defer part.Release()
	if rows.Size(part) <= limit {
		return hi, 0, nil
	}
	if hi-lo > 1 {
		mid := lo + (hi-lo)/2
		if row, size, err = nextOversizedRow(c, lo, mid, limit); err != nil || row < mid {
			return row, size, err
		}
		return nextOversizedRow(c, mid, hi, limit)
	}
	if size = rows.Size(part); size > 64*limit { // rows.Size may overestimate, but never by a factor of 64
		return lo, size, nil
	}
	b, err := rows.AppendIPCMessage(nil, part, memory.DefaultAllocator)
	if err != nil || len(b) <= limit {
		return hi, 0, err
	}
	return lo, len(b), nil
}

// slice returns the rows [from, to) of the chunk. The caller releases them.
func (c Chunk) slice(from, to int64) Chunk {
	out := Chunk{First: c.First + from, Rows: c.Rows.NewSlice(from, to)}
	if c.Sums != nil {
		out.Sums = c.Sums[from:to]
	}
	return out
}
