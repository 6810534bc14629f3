package expr

import (
	"cmp"
	"math"
	"math/bits"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Null flags. Each value has one, which is 0 if the value is present. Flags are combined with OR.
const (
	isNull    = 1
	isInvalid = 2 | isNull // null because the result or the input was invalid
)

// vector holds a value for each row, in the slice of its type.
type vector struct {
	null  []uint8
	ints  []int64 // whole numbers, and times in Unix microseconds
	nums  []float64
	bits  []uint8 // booleans: 1 is true, 0 is false
	texts []string
}

func vectorInts(v *vector) *[]int64     { return &v.ints }
func vectorFloats(v *vector) *[]float64 { return &v.nums }
func vectorBools(v *vector) *[]uint8    { return &v.bits }
func vectorTexts(v *vector) *[]string   { return &v.texts }

// resize gives *s n elements of unspecified value, reusing its memory if possible.
func resize[T any](s *[]T, n int) []T {
	if cap(*s) < n {
		*s = make([]T, n)
	}
	*s = (*s)[:n]
	return *s
}

func (v *vector) resize(t Type, n int) {
	resize(&v.null, n)
	switch t {
	case Double:
		resize(&v.nums, n)
	case Boolean:
		resize(&v.bits, n)
	case VarChar:
		resize(&v.texts, n)
	default:
		resize(&v.ints, n)
	}
}

// slice returns rows [from, to) of v, whose type is t. They share its memory.
func (v *vector) slice(t Type, from, to int) vector {
	out := vector{null: v.null[from:to]}
	switch t {
	case Double:
		out.nums = v.nums[from:to]
	case Boolean:
		out.bits = v.bits[from:to]
	case VarChar:
		out.texts = v.texts[from:to]
	default:
		out.ints = v.ints[from:to]
	}
	return out
}

// copyFrom fills v with the first rows of src.
func (v *vector) copyFrom(src *vector) {
	copy(v.null, src.null)
	copy(v.ints, src.ints)
	copy(v.nums, src.nums)
	copy(v.bits, src.bits)
	copy(v.texts, src.texts)
}

// textBytes returns the total length of the texts in the first n rows.
func (v *vector) textBytes(n int) (total int) {
	for i, s := range v.texts[:n] {
		if v.null[i] == 0 {
			total += len(s)
		}
	}
	return total
}

// unaryOperandAndResult prepares a step with one operand. It returns the values of the operand register x, and the values and null
// flags of the destination register. The flags are copied from x.
func unaryOperandAndResult[X, Z any](e *Evaluator, x, to int, ofX func(*vector) *[]X, ofZ func(*vector) *[]Z) ([]X, []Z, []uint8) {
	v, z := &e.regs[x], &e.regs[to]
	copy(resize(&z.null, e.n), v.null)
	return *ofX(v), resize(ofZ(z), e.n), z.null
}

// binaryOperandsAndResult prepares a step with two operands. It returns the values of the operand registers x and y, and the values and
// null flags of the destination register. A result is null if either operand is null.
func binaryOperandsAndResult[X, Z any](e *Evaluator, x, y, to int, ofX func(*vector) *[]X, ofZ func(*vector) *[]Z) ([]X, []X, []Z, []uint8) {
	v, w, z := &e.regs[x], &e.regs[y], &e.regs[to]
	null := resize(&z.null, e.n)
	b := w.null[:len(null)]
	for i, a := range v.null[:len(null)] {
		null[i] = a | b[i]
	}
	return (*ofX(v))[:e.n], (*ofX(w))[:e.n], resize(ofZ(z), e.n), null
}

// nullNonFinite replaces non-finite results with null.
func nullNonFinite(z []float64, null []uint8) {
	fine := true
	for _, v := range z {
		fine = fine && v-v == 0
	}
	if fine {
		return
	}
	for i, v := range z {
		if v-v != 0 {
			if null[i] == 0 {
				null[i] = isInvalid
			}
			z[i] = 0
		}
	}
}

func mapFloatsInstruction(x, to int, f func(float64) float64) instruction {
	return func(e *Evaluator) {
		v, z, null := unaryOperandAndResult(e, x, to, vectorFloats, vectorFloats)
		for i := range z {
			z[i] = f(v[i])
		}
		nullNonFinite(z, null)
	}
}

var numberFunctions = map[string]func(float64) float64{
	"ABS": math.Abs, "LN": kernel.Log, "EXP": kernel.Exp, "SQRT": math.Sqrt, "FLOOR": math.Floor, "CEIL": math.Ceil,
}

func arithmeticInstruction(x, y, to int, op Op) instruction {
	return func(e *Evaluator) {
		a, b, z, null := binaryOperandsAndResult(e, x, y, to, vectorFloats, vectorFloats)
		switch op {
		case "+":
			for i := range z {
				z[i] = a[i] + b[i]
			}
		case "-":
			for i := range z {
				z[i] = a[i] - b[i]
			}
		case "*":
			for i := range z {
				z[i] = a[i] * b[i]
			}
		case "/":
			for i := range z {
				z[i] = a[i] / b[i]
			}
		case "%":
			for i := range z {
				z[i] = math.Mod(a[i], b[i])
			}
		default:
			for i := range z {
				z[i] = power(a[i], b[i])
			}
		}
		nullNonFinite(z, null)
	}
}

// power returns xʸ with the same bits on every processor. It uses multiplication for small integer exponents, and exp
// and log otherwise.
func power(x, y float64) float64 {
	if n := math.Abs(y); n <= 64 && n == math.Trunc(n) {
		z := 1.0
		for k := int(n); k > 0; k >>= 1 {
			if k&1 == 1 {
				z *= x
			}
			x *= x
		}
		if y < 0 {
			return 1 / z
		}
		return z
	}
	switch {
	case x == 0 && y > 0:
		return 0
	case x < 0 && y == math.Trunc(y):
		z := kernel.Exp(float64(y * kernel.Log(-x)))
		if math.Mod(y, 2) != 0 {
			z = -z
		}
		return z
	}
	return kernel.Exp(float64(y * kernel.Log(x)))
}

// roundToPlacesFunc returns a function that rounds to the given number of decimal places, with halves away from 0.
func roundToPlacesFunc(places int64) func(float64) float64 {
	by := 1.0
	for range max(places, -places) {
		by *= 10
	}
	switch {
	case places == 0:
		return math.Round
	case places < 0:
		return func(x float64) float64 { return float64(math.Round(x/by) * by) }
	}
	return func(x float64) float64 {
		if z := math.Round(float64(x*by)) / by; z-z == 0 {
			return z
		}
		return x
	}
}

func roundInts(x, to int, places int64) instruction {
	by := int64(1)
	for range -min(places, 0) {
		by *= 10
	}
	return func(e *Evaluator) {
		v, z, _ := unaryOperandAndResult(e, x, to, vectorInts, vectorInts)
		copy(z, v)
		for i := range z {
			half := by / 2
			if by > 1 {
				switch {
				case z[i] < math.MinInt64+half || z[i] > math.MaxInt64-half: // rounding would overflow, so keep the value
				case z[i] < 0:
					z[i] = (z[i] - half) / by * by
				default:
					z[i] = (z[i] + half) / by * by
				}
			}
		}
	}
}

func negInts(x, to int) instruction {
	return func(e *Evaluator) {
		v, z, null := unaryOperandAndResult(e, x, to, vectorInts, vectorInts)
		for i := range z {
			z[i] = -v[i]
			if v[i] == math.MinInt64 && null[i] == 0 {
				null[i] = isInvalid
			}
		}
	}
}

func absInts(x, to int) instruction {
	return func(e *Evaluator) {
		v, z, null := unaryOperandAndResult(e, x, to, vectorInts, vectorInts)
		for i := range z {
			z[i] = max(v[i], -v[i])
			if v[i] == math.MinInt64 && null[i] == 0 {
				null[i] = isInvalid
			}
		}
	}
}

// binaryIntInstruction returns a step that applies f to two integer registers. f reports whether its result fits.
func binaryIntInstruction(x, y, to int, f func(x, y int64) (int64, bool)) instruction {
	return func(e *Evaluator) {
		a, b, z, null := binaryOperandsAndResult(e, x, y, to, vectorInts, vectorInts)
		for i := range z {
			var ok bool
			if z[i], ok = f(a[i], b[i]); !ok && null[i] == 0 {
				null[i] = isInvalid
			}
		}
	}
}

func addInts(x, y int64) (int64, bool) {
	z := x + y
	return z, (x^z)&(y^z) >= 0
}

func subInts(x, y int64) (int64, bool) {
	z := x - y
	return z, (x^y)&(x^z) >= 0
}

func mulInts(x, y int64) (int64, bool) {
	hi, lo := bits.Mul64(uint64(max(x, -x)), uint64(max(y, -y))) // for MinInt64, -x equals x, which is the right magnitude as a uint64
	return x * y, hi == 0 && (lo < 1<<63 || lo == 1<<63 && x < 0 != (y < 0))
}

func modInts(x, y int64) (int64, bool) {
	if y == 0 {
		return 0, false
	}
	return x % y, true
}

// compareInstruction compares values of one type.
func compareInstruction[T cmp.Ordered](x, y, to int, op string, of func(*vector) *[]T) instruction {
	return func(e *Evaluator) {
		a, b, z, _ := binaryOperandsAndResult(e, x, y, to, of, vectorBools)
		switch op {
		case "=":
			for i := range z {
				z[i] = boolToByte(a[i] == b[i])
			}
		case "<>":
			for i := range z {
				z[i] = boolToByte(a[i] != b[i])
			}
		case "<":
			for i := range z {
				z[i] = boolToByte(a[i] < b[i])
			}
		case "<=":
			for i := range z {
				z[i] = boolToByte(a[i] <= b[i])
			}
		case ">":
			for i := range z {
				z[i] = boolToByte(a[i] > b[i])
			}
		case ">=":
			for i := range z {
				z[i] = boolToByte(a[i] >= b[i])
			}
		}
	}
}

func boolToByte(b bool) uint8 {
	if b {
		return 1
	}
	return 0
}

func notInstruction(x, to int) instruction {
	return func(e *Evaluator) {
		v, z, _ := unaryOperandAndResult(e, x, to, vectorBools, vectorBools)
		for i := range z {
			z[i] = v[i] ^ 1
		}
	}
}

// andOrInstruction returns a step for AND or OR, with SQL's three-valued logic. An operand that decides the result does so even if
// the other is null. Otherwise a null operand gives null.
func andOrInstruction(x, y, to int, or bool) instruction {
	decides := boolToByte(or)
	return func(e *Evaluator) {
		a, b, z, null := binaryOperandsAndResult(e, x, y, to, vectorBools, vectorBools)
		nx, ny := e.regs[x].null, e.regs[y].null
		for i := range z {
			if nx[i] == 0 && a[i] == decides || ny[i] == 0 && b[i] == decides {
				z[i], null[i] = decides, 0
			} else {
				z[i] = decides ^ 1
			}
		}
	}
}

func isNullInstruction(x, to int, want bool) instruction {
	return func(e *Evaluator) {
		z := &e.regs[to]
		clear(resize(&z.null, e.n))
		out := resize(&z.bits, e.n)
		for i, null := range e.regs[x].null[:e.n] {
			out[i] = boolToByte((null != 0) == want)
		}
	}
}

// inSetInstruction returns a step that tests whether each value is in set.
func inSetInstruction[T comparable](x, to int, set map[T]bool, of func(*vector) *[]T) instruction {
	return func(e *Evaluator) {
		v, z, _ := unaryOperandAndResult(e, x, to, of, vectorBools)
		for i := range z {
			z[i] = boolToByte(set[v[i]])
		}
	}
}

// ifElseInstruction returns a step that copies register a in the rows where register cond is true, and register b in all other
// rows.
func ifElseInstruction(cond, a, b, to int, t Type) instruction {
	return selectInstruction(a, b, to, t, func(e *Evaluator, i int) bool { return e.regs[cond].null[i] == 0 && e.regs[cond].bits[i] == 1 })
}

// coalesce returns a step that copies register a in the rows where that register is not null, and register b in all
// other rows.
func coalesce(a, b, to int, t Type) instruction {
	return selectInstruction(a, b, to, t, func(e *Evaluator, i int) bool { return e.regs[a].null[i] == 0 })
}

func selectInstruction(a, b, to int, t Type, first func(e *Evaluator, i int) bool) instruction {
	switch t {
	case Double:
		return typedSelectInstruction(a, b, to, first, vectorFloats)
	case Boolean:
		return typedSelectInstruction(a, b, to, first, vectorBools)
	case VarChar:
		return typedSelectInstruction(a, b, to, first, vectorTexts)
	}
	return typedSelectInstruction(a, b, to, first, vectorInts)
}

func typedSelectInstruction[T any](a, b, to int, first func(e *Evaluator, i int) bool, of func(*vector) *[]T) instruction {
	return func(e *Evaluator) {
		va, vb, z := &e.regs[a], &e.regs[b], &e.regs[to]
		x, y, out, null := (*of(va))[:e.n], (*of(vb))[:e.n], resize(of(z), e.n), resize(&z.null, e.n)
		for i := range out {
			if first(e, i) {
				out[i], null[i] = x[i], va.null[i]
			} else {
				out[i], null[i] = y[i], vb.null[i]
			}
		}
	}
}
