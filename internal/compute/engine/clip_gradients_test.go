package engine

import (
	"math"
	"math/big"
	"testing"

	"pgregory.net/rapid"
)

// A clipped gradient keeps its direction, and its norm is at most the limit. A gradient below the limit is unchanged.
func TestClipNorm(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		values := rapid.SliceOf(rapid.Custom(func(t *rapid.T) float32 {
			return float32(rapid.IntRange(-1_000_000, 1_000_000).Draw(t, "thousandths")) / 1000
		}))
		r := &Result{RowGrads: [][]float32{values.Draw(t, "a"), values.Draw(t, "b")}, DenseGrads: [][]float32{values.Draw(t, "c")}}
		limit := rapid.Float64Range(1e-3, 1e4).Draw(t, "limit")
		var was []float32
		for _, g := range append(r.RowGrads, r.DenseGrads...) {
			was = append(was, g...)
		}
		norm := func(v []float32) (sum float64) {
			for _, x := range v {
				sum += float64(x) * float64(x)
			}
			return math.Sqrt(sum)
		}
		ClipGradientNorm(r, 0)
		before := norm(was)
		ClipGradientNorm(r, limit)
		var now []float32
		for _, g := range append(r.RowGrads, r.DenseGrads...) {
			now = append(now, g...)
		}
		if after := norm(now); after > limit*(1+1e-6) && before > limit || before <= limit && after != before {
			t.Fatalf("norm %v became %v with limit %v", before, after, limit)
		}
		for i := range now {
			if want := float64(was[i]) * min(1, limit/before); before > 0 && math.Abs(float64(now[i])-want) > 1e-6*math.Abs(want)+1e-44 {
				t.Fatalf("value %d: %v became %v, want %v", i, was[i], now[i], want)
			}
		}
	})
}

// The norm matches the exact sum except for its last bits, and does not depend on the order of the values.
func TestClipNormInAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		values := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) float32 {
			return float32(math.Ldexp(rapid.Float64Range(-1, 1).Draw(t, "mantissa"), rapid.IntRange(-140, 120).Draw(t, "exponent")))
		}), 1, 300).Draw(t, "values")
		exact := new(big.Float).SetPrec(2000)
		for _, v := range values {
			x := new(big.Float).SetPrec(2000).SetFloat64(float64(v))
			exact.Add(exact, x.Mul(x, x))
		}
		want, _ := exact.Float64()
		sum := (&Result{RowGrads: [][]float32{values}}).squaredGradientNorm()
		if math.Abs(sum-want) > 0x1p-52*want {
			t.Fatalf("squares add up to %v, want %v", sum, want)
		}
		shuffled := rapid.Permutation(values).Draw(t, "shuffled")
		cut := rapid.IntRange(0, len(values)).Draw(t, "cut")
		if other := (&Result{RowGrads: [][]float32{shuffled[:cut]}, DenseGrads: [][]float32{shuffled[cut:]}}).squaredGradientNorm(); other != sum {
			t.Fatalf("in another order squares add up to %v in place of %v", other, sum)
		}
	})
	for _, v := range []float32{float32(math.Inf(1)), float32(math.Inf(-1)), float32(math.NaN())} {
		if sum := (&Result{RowGrads: [][]float32{{1, v, 2}}}).squaredGradientNorm(); sum-sum == 0 {
			t.Errorf("with %v squares add up to %v", v, sum)
		}
	}
}

// BenchmarkClipNorm clips as many gradients as a DeepFM produces for a batch of 512 click rows.
func BenchmarkClipNorm(b *testing.B) {
	r := &Result{RowGrads: [][]float32{make([]float32, 6000*17)}, DenseGrads: [][]float32{make([]float32, 142_000)}}
	for i := range r.DenseGrads[0] {
		r.DenseGrads[0][i] = 1 / float32(i+1)
	}
	for b.Loop() {
		ClipGradientNorm(r, 1e6)
	}
}
