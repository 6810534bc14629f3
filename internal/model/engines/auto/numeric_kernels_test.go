package auto

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// guarded is the number of values after a destination that a loop must leave alone.
const guarded = 9

// numbers draws n values of mixed sizes. If odd is set, some are zeros, denormal, infinite or NaN.
func numbers[T float32 | float64](rng *rand.Rand, n int, odd bool) []T {
	special := []float64{0, math.Copysign(0, -1), 1e-42, 1e-310, math.Inf(1), math.Inf(-1), math.NaN(), 30, -30, 1e30}
	out := make([]T, n+1)[1:] // misaligned on purpose
	for i := range out {
		out[i] = T(rng.NormFloat64() * math.Exp(2*rng.NormFloat64()))
		if odd && rng.IntN(8) == 0 {
			out[i] = T(special[rng.IntN(len(special))])
		}
	}
	return out
}

// sameBits reports whether two slices hold the same numbers. All NaNs count as equal.
func sameBits[T float32 | float64](a, b []T) bool {
	return slices.EqualFunc(a, b, func(x, y T) bool {
		return x != x && y != y || math.Float64bits(float64(x)) == math.Float64bits(float64(y))
	})
}

// compareLoops runs a loop and its plain version on copies of dst, whose last values are guards.
func compareLoops[T float32 | float64](t *testing.T, name string, dst []T, loop, plain func(dst []T)) {
	t.Helper()
	got, want, n := slices.Clone(dst), slices.Clone(dst), len(dst)-guarded
	loop(got[:n])
	plain(want[:n])
	if !sameBits(got, want) {
		t.Fatalf("%s on %d values:\n got %v\nwant %v", name, n, got, want)
	}
}

func TestSolverLoopsEqualThePlainLoops(t *testing.T) {
	rng := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for n := range 68 {
		for _, odd := range []bool{false, true} {
			draw := func(n int) []float64 { return numbers[float64](rng, n, odd) }
			x, m, f, w := draw(n), rng.IntN(11), rng.NormFloat64(), rng.Float64()
			rows := draw(m * n)
			compareLoops(t, "dots", draw(m+guarded), func(d []float64) { dotEachRow(d, rows, x) }, func(d []float64) { dotEachRowGeneric(d, rows, x) })
			compareLoops(t, "addOuter", draw(n*n+guarded), func(d []float64) { addOuterProduct(d, -1, x) }, func(d []float64) { addOuterProductGeneric(d, -1, x) })
			compareLoops(t, "addMoments", draw(2*n+guarded),
				func(d []float64) { addToSumsAndSquares(d[:n], d[n:], f, w, x) }, func(d []float64) { addToSumsAndSquaresGeneric(d[:n], d[n:], f, w, x) })
			compareLoops(t, "narrow", numbers[float32](rng, n+guarded, false), func(d []float32) { toFloat32s(d, x) }, func(d []float32) { toFloat32sGeneric(d, x) })

			hid, out, down := numbers[float32](rng, units, odd), numbers[float32](rng, units, odd), float32(f)
			compareLoops(t, "backUnits", numbers[float32](rng, 2*units+guarded, odd),
				func(d []float32) { backpropOutputLayer(d[:units], d[units:], hid, out, down) }, func(d []float32) { backpropOutputLayerGeneric(d[:units], d[units:], hid, out, down) })
		}
	}
}

func TestCountEdgesEqualsThePlainLoop(t *testing.T) {
	rng := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for n := range 68 {
		edges, row := numbers[float32](rng, n*(buckets+1), true), numbers[float32](rng, n, true)
		for j := 0; j < n; j += 2 {
			row[j] = edges[j*(buckets+1)+rng.IntN(buckets+1)]
		}
		got, want := make([]edgesBelowValue, n+guarded), make([]edgesBelowValue, n+guarded)
		countEdgesBelow(got[:n], edges, row)
		countEdgesBelowGeneric(want[:n], edges, row)
		if !slices.Equal(got, want) {
			t.Fatalf("%d numbers:\n got %v\nwant %v", n, got, want)
		}
	}
}

// drawBoosting returns n rows with random bins, and a random list of some of them.
func drawBoosting(rng *rand.Rand, n int, odd bool) (*boostingData, []int32) {
	b := &boostingData{n: n, columns: 1 + rng.IntN(12)}
	b.scores, b.targets, b.weights = numbers[float32](rng, n, odd), numbers[float32](rng, n, false), numbers[float32](rng, n, false)
	for range n * b.columns {
		b.bins = append(b.bins, uint8(min(rng.IntN(300), noValue)))
	}
	var rows []int32
	for _, i := range rng.Perm(n)[:rng.IntN(n+1)] {
		rows = append(rows, int32(i))
	}
	return b, rows
}

func flat(pairs []gradientHessianSum) (out []float32) {
	for _, p := range pairs {
		out = append(out, p[:]...)
	}
	return out
}

func TestGrowingLoopsEqualThePlainLoops(t *testing.T) {
	rng := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for n := range 4 * 68 {
		b, rows := drawBoosting(rng, n/4, n%2 == 1)
		grads, want := b.residualsAndHessians(), make([]gradientHessianSum, b.n)
		for i := range want {
			want[i] = logisticGradient(b.scores[i], b.targets[i], b.weights[i])
		}
		if !sameBits(flat(grads), flat(want)) {
			t.Fatalf("gradients of the scores %v:\n got %v\nwant %v", b.scores, grads, want)
		}

		tried, width := make([]treeHistogramColumn, rng.IntN(10)), 0
		for a := range tried {
			tried[a].column, tried[a].first = rng.IntN(b.columns), width
			tried[a].mergeBinsIntoCells(mostEdges, 1+rng.IntN(40), rng.Uint64())
			width += tried[a].cells
		}
		cells, plainCells := make([]uint16, len(rows)*len(tried)+guarded), make([]uint16, len(rows)*len(tried)+guarded)
		b.fillHistogramCells(cells, rows, tried)
		b.fillHistogramCellsGeneric(plainCells, rows, tried)
		if !slices.Equal(cells, plainCells) {
			t.Fatalf("fillHistogramCells of %d rows and %d columns:\n got %v\nwant %v", len(rows), len(tried), cells, plainCells)
		}

		var node []int32
		for _, r := range rng.Perm(len(rows))[:rng.IntN(len(rows)+1)] {
			node = append(node, int32(r))
		}
		sums, plainSums := make([]gradientHessianSum, width+guarded), make([]gradientHessianSum, width+guarded)
		addToHistogram(sums, node, cells, len(tried), grads)
		addToHistogramGeneric(plainSums, node, cells, len(tried), grads)
		if !sameBits(flat(sums), flat(plainSums)) {
			t.Fatalf("histogram of %d rows and %d columns:\n got %v\nwant %v", len(node), len(tried), sums, plainSums)
		}

		var cuts [splits]splitOnBins
		for i := range cuts {
			cuts[i] = splitOnBins{column: uint16(rng.IntN(b.columns)), low: uint8(rng.IntN(2)), last: uint8(min(rng.IntN(280), noValue))}
		}
		leaf := numbers[float32](rng, leaves, false)
		with := func(scores []float32) *boostingData {
			return &boostingData{columns: b.columns, bins: b.bins, scores: scores}
		}
		compareLoops(t, "addLeaves", numbers[float32](rng, b.n+guarded, false),
			func(d []float32) { with(d).addLeafValuesToScores(rows, &cuts, leaf) }, func(d []float32) { with(d).addLeafValuesToScoresGeneric(rows, &cuts, leaf) })
	}
}

func TestFindLeavesEqualsThePlainLoop(t *testing.T) {
	rng := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	draw := func() sortableFloat {
		return []sortableFloat{math.MinInt32, math.MaxInt32, missingOrder, sortableFloat(rng.IntN(5) - 2), sortableFloat(rng.Uint32())}[rng.IntN(5)]
	}
	for n := range 68 {
		v, trees := make([]sortableFloat, 1+rng.IntN(300)), make([]splitNode, n*splits)
		for j := range v {
			v[j] = draw()
		}
		for i := range trees {
			trees[i] = splitNode{at: draw(), column: uint16(rng.IntN(len(v)))}
		}
		got, want := make([]uint8, n+guarded), make([]uint8, n+guarded)
		findLeaves(got[:n], trees, v)
		findLeavesGeneric(want[:n], trees, v)
		if !slices.Equal(got, want) {
			t.Fatalf("%d trees:\n got %v\nwant %v", n, got, want)
		}
	}
}

func TestSortFloats(t *testing.T) {
	rng := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for _, n := range []int{0, 1, 2, 300, 5000} {
		got := slices.DeleteFunc(numbers[float32](rng, n, true), func(x float32) bool { return x != x })
		want := slices.Sorted(slices.Values(got))
		sortFloats(got)
		if !slices.Equal(got, want) {
			t.Errorf("%d numbers:\n got %v\nwant %v", n, got, want)
		}
	}
}

func TestFillCountsTheEdgesBelow(t *testing.T) {
	rng := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for n := range 68 {
		column := numbers[float32](rng, 7*n, false)
		for i := 0; i < len(column); i += 5 {
			column[i] = missing
		}
		edges := quantileBinEdges(column)
		b := &boostingData{n: len(column), columns: 2, bins: make([]uint8, 2*len(column)), edges: make([][]float32, 2)}
		b.binColumn(1, column, edges)
		for i, x := range column {
			want, _ := slices.BinarySearch(edges, x)
			if x == missing {
				want = noValue
			}
			if got := b.bins[2*i+1]; int(got) != want || b.bins[2*i] != 0 {
				t.Fatalf("value %d of %d is %v: got bin %d, want %d", i, len(column), x, got, want)
			}
		}
	}
}
