package kernel

// Gemm multiplies matrices at one instruction level. It owns buffers for packing operands, so only one goroutine at a
// time may use it.
//
// A dense layer y = x·W with W [in × out] needs three products: NN(y, x, W) for the forward pass, TN(dW, x, dy) for the
// gradient of W, and NT(dx, dy, W) for the gradient of x.
//
// All matrices are row-major and contiguous. Each element of C starts from its old value and is summed in ascending
// order of l, the index of the shared dimension. AVX2 and AVX512 fuse each multiplication with its addition, and give
// the same bits. The exception is NN with a single column, where they add the result of Dot. A row of C therefore has
// the same bits in a batch of any size.
type Gemm struct {
	level Level
	b     []float32 // packed panels of B
	a     []float32 // packed tile of Aᵀ
	half  []float32 // rows of A, rounded to bfloat16
	zeros []float32 // row of zeros, the initial value of C if there is no bias
}

// NewGemm returns a Gemm for an instruction level, which must be one of SupportedLevels.
func NewGemm(l Level) *Gemm { return &Gemm{level: l} }

// matrix is an operand: element (i, j) is at v[i·rs + j·cs].
type matrix struct {
	v      []float32
	rs, cs int
}

func checkGemmShapes(op string, m, n, k, c, a, b int) {
	if m < 0 || n < 0 || k < 0 || c != m*n || a != m*k || b != k*n {
		panic("kernel: " + op + ": slice lengths do not match the shapes")
	}
}

// usesGoLoops reports whether a product uses the plain Go loops: if the level is Generic, or the product is empty.
func (g *Gemm) usesGoLoops(m, n, k int) bool {
	return g.level == Generic || m == 0 || n == 0 || k == 0
}

// AddProduct adds a product: C[i,j] += Σₗ A[i,l]·B[l,j], with C [m × n], A [m × k], B [k × n].
func (g *Gemm) AddProduct(c, a, b []float32, m, n, k int) {
	checkGemmShapes("NN", m, n, k, len(c), len(a), len(b))
	switch {
	case g.usesGoLoops(m, n, k):
		gemmNN(c, a, b, m, n, k)
	case n == 1:
		dotsAt(g.level, c, a, b)
	default:
		g.multiply(c, matrix{a, k, 1}, matrix{b, n, 1}, m, n, k)
	}
}

// AddProductTransA adds a product: C[i,j] += Σₗ A[l,i]·B[l,j], with C [m × n], A [k × m], B [k × n].
func (g *Gemm) AddProductTransA(c, a, b []float32, m, n, k int) {
	checkGemmShapes("TN", m, n, k, len(c), len(a), len(b))
	switch {
	case g.usesGoLoops(m, n, k):
		gemmTN(c, a, b, m, n, k)
	case n == 1:
		g.multiply(c, matrix{b, k, 1}, matrix{a, m, 1}, 1, m, k) // compute Cᵀ = Bᵀ·A, which has the same sums
	default:
		g.multiply(c, matrix{a, 1, m}, matrix{b, n, 1}, m, n, k)
	}
}

// AddProductTransB adds a product: C[i,j] += Σₗ A[i,l]·B[j,l], with C [m × n], A [m × k], B [n × k].
func (g *Gemm) AddProductTransB(c, a, b []float32, m, n, k int) {
	checkGemmShapes("NT", m, n, k, len(c), len(a), len(b))
	switch {
	case g.usesGoLoops(m, n, k):
		gemmNT(c, a, b, m, n, k)
	case k == 1:
		for i, v := range a {
			g.level.Axpy(c[i*n:(i+1)*n], v, b)
		}
	case m == 1:
		g.turnedRow(c, a, b, n, k)
	default:
		g.multiply(c, matrix{a, k, 1}, matrix{b, 1, k}, m, n, k)
	}
}

// gemmNN is Gemm.AddProduct in plain Go: C[i,j] += Σₗ A[i,l]·B[l,j], with C [m × n], A [m × k], B [k × n].
func gemmNN(c, a, b []float32, m, n, k int) {
	if n == 1 { // B is a column vector, so each row is one sequential sum
		for i := range m {
			row := a[i*k : (i+1)*k]
			s := c[i]
			for l, v := range row {
				s += float32(v * b[l])
			}
			c[i] = s
		}
		return
	}
	for i := range m {
		dst := c[i*n : (i+1)*n]
		row := a[i*k : (i+1)*k]
		l := 0
		for ; l+4 <= k; l += 4 {
			axpy4(dst, row[l], row[l+1], row[l+2], row[l+3], b[l*n:(l+4)*n], n)
		}
		for ; l < k; l++ {
			Generic.Axpy(dst, row[l], b[l*n:(l+1)*n])
		}
	}
}

// gemmTN is Gemm.AddProductTransA in plain Go: C[i,j] += Σₗ A[l,i]·B[l,j], with C [m × n], A [k × m], B [k × n].
func gemmTN(c, a, b []float32, m, n, k int) {
	l := 0
	for ; l+4 <= k; l += 4 {
		four := b[l*n : (l+4)*n]
		a0, a1, a2, a3 := a[l*m:(l+1)*m], a[(l+1)*m:(l+2)*m], a[(l+2)*m:(l+3)*m], a[(l+3)*m:(l+4)*m]
		for i := range m {
			axpy4(c[i*n:(i+1)*n], a0[i], a1[i], a2[i], a3[i], four, n)
		}
	}
	for ; l < k; l++ {
		for i, v := range a[l*m : (l+1)*m] {
			Generic.Axpy(c[i*n:(i+1)*n], v, b[l*n:(l+1)*n])
		}
	}
}

// axpy4 adds four scaled rows of b, in order: dst[j] = (((dst[j]+a₀·b₀[j])+a₁·b₁[j])+a₂·b₂[j])+a₃·b₃[j].
func axpy4(dst []float32, a0, a1, a2, a3 float32, b []float32, n int) {
	dst = dst[:n]
	b0, b1, b2, b3 := b[:n], b[n:][:n], b[2*n:][:n], b[3*n:][:n]
	for j := range dst {
		s := dst[j]
		s += float32(a0 * b0[j])
		s += float32(a1 * b1[j])
		s += float32(a2 * b2[j])
		s += float32(a3 * b3[j])
		dst[j] = s
	}
}

// gemmNT is Gemm.AddProductTransB in plain Go: C[i,j] += Σₗ A[i,l]·B[j,l], with C [m × n], A [m × k], B [n × k].
func gemmNT(c, a, b []float32, m, n, k int) {
	for i := range m {
		dst := c[i*n : (i+1)*n]
		row := a[i*k : (i+1)*k]
		j := 0
		for ; j+4 <= n; j += 4 { // four independent sums hide the latency of addition
			b0, b1, b2, b3 := b[j*k:][:k], b[(j+1)*k:][:k], b[(j+2)*k:][:k], b[(j+3)*k:][:k]
			s0, s1, s2, s3 := dst[j], dst[j+1], dst[j+2], dst[j+3]
			for l, v := range row {
				s0 += float32(v * b0[l])
				s1 += float32(v * b1[l])
				s2 += float32(v * b2[l])
				s3 += float32(v * b3[l])
			}
			dst[j], dst[j+1], dst[j+2], dst[j+3] = s0, s1, s2, s3
		}
		for ; j < n; j++ {
			s := dst[j]
			col := b[j*k:][:k]
			for l, v := range row {
				s += float32(v * col[l])
			}
			dst[j] = s
		}
	}
}

// grow returns a slice of length n, reusing s if its capacity suffices. The contents are unspecified.
func grow[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n)
	}
	return s[:n]
}
