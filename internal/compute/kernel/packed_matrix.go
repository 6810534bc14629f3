package kernel

import (
	"fmt"
	"math"
)

// Precision is the precision of a product's operands. Sums are always float32.
type Precision uint8

// The supported precisions.
const (
	Float32 Precision = iota
	// BFloat16 rounds both operands to bfloat16, the upper half of a float32. Ties round to even, and denormal values
	// become 0. The index l of a sum runs 1, 0, 3, 2, 5, 4 …, and a shared dimension of odd length is padded with a
	// product of zeros.
	//
	// Products of bfloat16 values are exact in float32, so fusing makes no difference. Levels differ only if a sum is
	// denormal, which AVX512 alone treats as 0. AVX512 uses VDPBF16PS if the processor has it, and gives the same bits
	// without it.
	BFloat16
)

// Panels is the right operand B [k × n] of matrix products, packed once for use in many. The code that fills it owns
// it. Products only read it, and may do so concurrently. The zero value is ready for Reset.
type Panels struct {
	level     Level
	precision Precision
	n, k      int
	// units is the number of stored rows of B. At Float32 it is k. At BFloat16 it is k rounded up to an even number, or
	// half of that if the values are stored in pairs.
	units      int
	paired     bool // true if v holds pairs of bfloat16
	transposed bool // true if B is stored transposed, as [n × units]; only at level Generic
	v          []float32
	row        []float32 // scratch buffer of PackTransposed
}

// Reset sizes p for a k × n matrix B at the given level and precision. Its contents are unspecified.
func (p *Panels) Reset(level Level, precision Precision, n, k int) {
	p.reset(level, precision, n, k, level == AVX512 && precision == BFloat16 && hasPairs())
}

func (p *Panels) reset(level Level, precision Precision, n, k int, paired bool) {
	p.level, p.precision, p.n, p.k, p.units, p.paired, p.transposed = level, precision, n, k, k, paired, false
	if precision == BFloat16 {
		p.units = (k + 1) &^ 1
		if paired {
			p.units /= 2
		}
	}
	p.v = grow(p.v, level.padToPanelWidth(n)*p.units)
}

// padToPanelWidth returns n rounded up to a multiple of the panel width.
func (l Level) padToPanelWidth(n int) int {
	if l == Generic {
		return n
	}
	w := l.panelWidth()
	return (n + w - 1) / w * w
}

// panelWidth returns the number of columns in a panel.
func (l Level) panelWidth() int {
	if l == AVX512 {
		return 32
	}
	return 16
}

func (p *Panels) String() string {
	return fmt.Sprintf("%d×%d at %v, precision %d", p.k, p.n, p.level, p.precision)
}

// Pack fills p with b [k × n].
func (p *Panels) Pack(b []float32) {
	if len(b) != p.k*p.n {
		panic("kernel: Pack: the slice is not " + p.String())
	}
	p.transposed = false
	p.PackRowsAt(0, b)
}

// PackRowsAt fills B from row at on, with consecutive rows of n values. At BFloat16, at must be even, and so must the
// number of rows unless they are the last ones. Different rows may be filled concurrently. Panels that PackTransposed has filled
// need a Reset first.
func (p *Panels) PackRowsAt(at int, rows []float32) {
	if p.n == 0 || p.k == 0 {
		return
	}
	count := len(rows) / p.n
	if len(rows) != count*p.n || at < 0 || at+count > p.k {
		panic("kernel: PutRows: rows beyond " + p.String())
	}
	if p.precision == BFloat16 && (at&1 != 0 || count&1 != 0 && at+count != p.k) {
		panic("kernel: PutRows: half of a pair of rows of " + p.String())
	}
	if count == 0 {
		return
	}
	if p.level != Generic {
		p.putPanels(at, rows, count)
		return
	}
	if p.precision == Float32 {
		copy(p.v[at*p.n:], rows)
		return
	}
	swapRows(p.v[at*p.n:], rows, count, p.n, p.n)
}

// PackTransposed fills p with the transpose of b [n × k].
func (p *Panels) PackTransposed(b []float32) {
	if len(b) != p.k*p.n {
		panic("kernel: PackT: the slice is not the transpose of " + p.String())
	}
	if p.n == 0 || p.k == 0 {
		return
	}
	if p.level != Generic {
		p.turnPanels(b)
		return
	}
	p.transposed = true
	if p.precision == Float32 {
		copy(p.v, b)
		return
	}
	for j := range p.n {
		swapPairs(p.v[j*p.units:(j+1)*p.units], b[j*p.k:(j+1)*p.k])
	}
}

// swapRows writes rows rounded to bfloat16, with each pair of rows swapped into summation order. An odd last row is
// preceded by a row of zeros. The rows of dst are stride values apart.
func swapRows(dst, rows []float32, count, n, stride int) {
	for l := range (count + 1) &^ 1 {
		d := dst[(l^1)*stride:][:n]
		if l >= count {
			clear(d)
			continue
		}
		for j, v := range rows[l*n : (l+1)*n] {
			d[j] = toBFloat16(v)
		}
	}
}

// swapPairs writes src rounded to bfloat16, with each pair of values swapped into summation order. dst has an even
// length. If src has an odd length, dst ends with a zero and then src's last value.
func swapPairs(dst, src []float32) {
	for l := range dst {
		v := float32(0)
		if l < len(src) {
			v = toBFloat16(src[l])
		}
		dst[l^1] = v
	}
}

// toBFloat16 rounds x to bfloat16, with ties to even. A denormal value becomes 0 with the same sign, and NaN stays NaN.
func toBFloat16(x float32) float32 {
	b := math.Float32bits(x)
	switch {
	case b&0x7f800000 == 0:
		b &= 0x80000000
	case x != x:
		b = b&0xffff0000 | 0x400000
	default:
		b = (b + 0x7fff + b>>16&1) & 0xffff0000
	}
	return math.Float32frombits(b)
}

func (g *Gemm) checkPanelCompatibility(op string, b *Panels, m, c, a int) {
	if g.level != b.level {
		panic("kernel: " + op + ": panels of another level")
	}
	if c != m*b.n || a != m*b.k {
		panic("kernel: " + op + ": slices do not fit panels of " + b.String())
	}
}

// Dense computes a layer: C = bias + A·B. If relu is true, it then applies max(0, ·), which keeps NaN. C is [m × n], A
// is [m × k], and bias is [n], or nil for zeros. Elements are summed in the same order as in NT, starting with the
// bias.
func (g *Gemm) Dense(c, a []float32, b *Panels, bias []float32, m int, relu bool) {
	g.checkPanelCompatibility("Dense", b, m, len(c), len(a))
	if bias != nil && len(bias) != b.n {
		panic("kernel: Dense: the bias does not fit panels of " + b.String())
	}
	g.multiplyWithBiasAndReLU(c, a, b, m, bias, relu, nil)
}

// InputGradient computes the gradient of a layer's input: C = A·B. If y, the output of the preceding ReLU layer, is not nil, C
// is 0 wherever y ≤ 0. C and y are [m × n], and A is [m × k]. Elements are summed in the same order as in NT, starting
// with 0.
func (g *Gemm) InputGradient(c, a []float32, b *Panels, m int, y []float32) {
	g.checkPanelCompatibility("Back", b, m, len(c), len(a))
	if y != nil && len(y) != len(c) {
		panic("kernel: Back: the outputs do not fit panels of " + b.String())
	}
	g.multiplyWithBiasAndReLU(c, a, b, m, nil, false, y)
}

func (g *Gemm) multiplyWithBiasAndReLU(c, a []float32, b *Panels, m int, bias []float32, relu bool, y []float32) {
	if m == 0 || b.n == 0 {
		return
	}
	if g.level != Generic {
		g.multiplyPanels(c, a, b, m, bias, relu, y)
		return
	}
	for i := range m {
		g.level.start(c[i*b.n:(i+1)*b.n], bias)
	}
	if b.precision == BFloat16 {
		g.a = grow(g.a, m*b.units)
		for i := range m {
			swapPairs(g.a[i*b.units:(i+1)*b.units], a[i*b.k:(i+1)*b.k])
		}
		a = g.a
	}
	switch {
	case b.units == 0:
	case b.transposed:
		gemmNT(c, a, b.v, m, b.n, b.units)
	default:
		gemmNN(c, a, b.v, m, b.n, b.units)
	}
	g.level.applyReLUAndMask(c, relu, y)
}

// start initializes a row of sums with bias, or with zeros if bias is nil.
func (l Level) start(c, bias []float32) {
	if bias == nil {
		clear(c)
	} else {
		copy(c, bias)
	}
}

// applyReLUAndMask applies the optional ReLU and the optional mask y to the sums c.
func (l Level) applyReLUAndMask(c []float32, relu bool, y []float32) {
	if relu {
		l.ReLU(c, c)
	}
	if y != nil {
		l.ReLUGrad(c, y)
	}
}

// WeightGrad adds rows [from, to) of a product: C[i,j] += Σₗ A[l,i]·B[l,j], with C [m × n] and A [k × m]. Different
// rows may be computed concurrently, each goroutine with its own Gemm. Elements are summed in the same order as in TN.
func (g *Gemm) WeightGrad(c, a []float32, b *Panels, m, from, to int) {
	if g.level != b.level {
		panic("kernel: WeightGrad: panels of another level")
	}
	if len(c) != m*b.n || len(a) != b.k*m || from < 0 || to > m {
		panic("kernel: WeightGrad: slices do not fit panels of " + b.String())
	}
	if from >= to || b.n == 0 || b.k == 0 {
		return
	}
	if g.level != Generic {
		g.transposedPanels(c, a, b, m, from, to)
		return
	}
	rows := to - from
	g.a = grow(g.a, b.units*rows)
	for l := range b.units {
		at := l
		if b.precision == BFloat16 {
			at ^= 1
		}
		d := g.a[at*rows : (at+1)*rows]
		if l >= b.k {
			clear(d)
			continue
		}
		copy(d, a[l*m+from:l*m+to])
		if b.precision == BFloat16 {
			for i, v := range d {
				d[i] = toBFloat16(v)
			}
		}
	}
	gemmTN(c[from*b.n:to*b.n], g.a, b.v, rows, b.n, b.units)
}
