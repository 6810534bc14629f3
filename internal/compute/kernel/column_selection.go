package kernel

// Columns is a selection of columns in matrices of a given width. The zero value selects no columns.
type Columns struct {
	of    []int32 // indexes of the selected columns, in ascending order
	width int
	// vectors describes the same selection in SIMD vectors of eight columns, from the first selected column to the
	// last. It is empty if the width is not a multiple of eight.
	vectors []eightColumnSelection
	first   int // column at which the first vector starts
}

// An eightColumnSelection describes which of eight adjacent matrix columns, one SIMD vector's worth, are selected.
type eightColumnSelection struct {
	pick   [8]int32 // vector lane of each selected column, in order; unused entries are arbitrary
	spread [8]int32 // each lane's position among the selected columns; negative if it is not selected
	at     int64    // byte offset of this vector's first selected column within a row of selected columns
}

// Choose selects the columns with the given indexes, in matrices of the given width. The indexes must be ascending, and
// c retains the slice.
func (c *Columns) Choose(of []int32, width int) {
	c.of, c.width, c.vectors = of, width, c.vectors[:0]
	if len(of) == 0 || width%8 != 0 {
		return
	}
	c.first = int(of[0]) &^ 7
	for at, begin := 0, c.first; at < len(of); begin += 8 {
		v := eightColumnSelection{at: int64(4 * at)}
		n := int32(0)
		for i := range v.spread {
			v.spread[i] = -1
			if at < len(of) && int(of[at]) == begin+i {
				v.pick[n], v.spread[i] = int32(i), n
				at++
				n++
			}
		}
		c.vectors = append(c.vectors, v)
	}
}

// Len returns the number of columns.
func (c *Columns) Len() int { return len(c.of) }

// rows returns the number of rows in two matrices, one with only the selected columns and one with all columns. It
// panics if their lengths do not match c.
func (c *Columns) rows(op string, chosen, whole []float32) int {
	if len(c.of) == 0 {
		checkLen(op, len(chosen), 0)
		return 0
	}
	rows := len(chosen) / len(c.of)
	checkLen(op, len(chosen), rows*len(c.of))
	checkLen(op, len(whole), rows*c.width)
	return rows
}

// vectorOverrunRows returns the number of rows that a vector access can reach past the end of a row of selected columns. A
// vector overruns by at most seven values. The following rows overwrite any values that it writes there.
func (c *Columns) vectorOverrunRows() int { return (6 + max(1, len(c.of))) / max(1, len(c.of)) }

// PickColumns copies the selected columns of src [rows × width] to dst [rows × c.Len()].
func (l Level) PickColumns(dst, src []float32, c *Columns) {
	rows, n := c.rows("PickColumns", dst, src), len(c.of)
	if whole := rows - c.vectorOverrunRows(); l != Generic && whole > 0 && len(c.vectors) > 0 {
		pickColumnsAt(dst, src, c, whole)
		dst, src = dst[whole*n:], src[whole*c.width:]
	}
	for ; len(dst) > 0; dst, src = dst[n:], src[c.width:] {
		d := dst[:n]
		for i, column := range c.of {
			d[i] = src[column]
		}
	}
}

// SpreadColumns adds src [rows × c.Len()] to the selected columns of dst [rows × width]. It may rewrite neighbouring
// columns with their old values, so no other goroutine may modify these rows at the same time.
func (l Level) SpreadColumns(dst, src []float32, c *Columns) {
	whole, n := c.rows("SpreadColumns", src, dst), len(c.of)
	if cap(src)-len(src) < 7 {
		whole -= c.vectorOverrunRows()
	}
	if l != Generic && whole > 0 && len(c.vectors) > 0 {
		spreadColumnsAt(dst, src, c, whole)
		dst, src = dst[whole*c.width:], src[whole*n:]
	}
	for ; len(src) > 0; dst, src = dst[c.width:], src[n:] {
		for i, v := range src[:n] {
			dst[c.of[i]] += v
		}
	}
}
