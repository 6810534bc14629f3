//go:build !noasm

package kernel

// pickColumnsAt and spreadColumnsAt need only AVX2, so both vector levels use the same code.

func pickColumnsAt(dst, src []float32, c *Columns, rows int) {
	pickColumns256(&dst[0], &src[c.first], &c.vectors[0].pick[0], len(c.vectors), rows, 4*len(c.of), 4*c.width)
}

func spreadColumnsAt(dst, src []float32, c *Columns, rows int) {
	spreadColumns256(&dst[c.first], &src[0], &c.vectors[0].pick[0], len(c.vectors), rows, 4*c.width, 4*len(c.of))
}
