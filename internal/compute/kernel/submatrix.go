package kernel

// This file computes products on parts of larger matrices. They are meant for few rows or columns, so they do not pack
// their operands.

// AddProductTransAToColumns adds a product to n columns of a larger matrix: C[i,j] += Σₗ A[l,i]·B[l,j], with C [m × n], A [k × m] and B
// [k × n]. c starts at the first element of C, and its rows are ldc values apart. Elements are summed in the same order
// as in TN.
func (g *Gemm) AddProductTransAToColumns(c []float32, ldc int, a, b []float32, m, n, k int) {
	if m < 0 || n < 0 || k < 0 || ldc < n || m > 0 && len(c) < (m-1)*ldc+n || len(a) != k*m || len(b) != k*n {
		panic("kernel: AddProductTransAToColumns: slice lengths do not match the shapes")
	}
	if !g.usesGoLoops(m, n, k) {
		g.columnsTN(c, ldc, a, b, m, n, k)
		return
	}
	for l := range k {
		for i, v := range a[l*m : (l+1)*m] {
			g.level.Axpy(c[i*ldc:][:n], v, b[l*n:(l+1)*n])
		}
	}
}

// Part is a rectangular block of a matrix. Column must be a multiple of 32, so that the block starts at a panel
// boundary.
type Part struct{ Row, Rows, Column, Columns int }

// MultiplySubmatrix multiplies A with a block of B: C[i,j] = start[j] + Σₗ A[i,l]·B[Row+l,Column+j]. C is [m × Columns] with rows
// ldc values apart, A is [m × Rows], and start is [Columns], or nil for zeros. B must have the precision Float32.
// Elements are summed in the same order as in NT, beginning with start.
func (g *Gemm) MultiplySubmatrix(c []float32, ldc int, a []float32, b *Panels, m int, part Part, start []float32) {
	k, n := part.Rows, part.Columns
	if g.level != b.level || b.precision != Float32 {
		panic("kernel: PartNN: panels of another level or precision")
	}
	if part.Row < 0 || k < 0 || part.Row+k > b.k || part.Column < 0 || part.Column%32 != 0 || n < 0 || part.Column+n > b.n {
		panic("kernel: PartNN: no such part of panels of " + b.String())
	}
	if m < 0 || ldc < n || m > 0 && len(c) < (m-1)*ldc+n || len(a) != m*k || start != nil && len(start) != n {
		panic("kernel: PartNN: slice lengths do not match the shapes")
	}
	if !g.usesGoLoops(m, n, k) {
		g.partNN(c, ldc, a, b, m, part, start)
		return
	}
	for i := range m {
		row := c[i*ldc:][:n]
		g.level.start(row, start)
		for l, v := range a[i*k : (i+1)*k] {
			at := part.Row + l
			if !b.transposed {
				g.level.Axpy(row, v, b.v[at*b.n+part.Column:][:n])
				continue
			}
			for j := range row {
				row[j] += float32(v * b.v[(part.Column+j)*b.units+at])
			}
		}
	}
}
