package auto

import "math"

// This file holds the inner loops that have an assembly version, which internal/compute/kernel/gen generates. Each loop checks
// its lengths and chooses a version. Both versions give the same bits: the assembly keeps the order of every sum, and
// fuses no multiplication with an addition.
//
//go:generate go run -C ../../../compute/kernel/gen . -pkg auto -out ../../../model/engines/auto/asm_amd64.s -stubs ../../../model/engines/auto/asm_amd64.go

// dotEachRow sets dst[i] to the dot product of x and row i of rows.
func dotEachRow(dst, rows, x []float64) {
	rows = rows[:len(dst)*len(x)]
	if !useAssembly || len(rows) == 0 {
		dotEachRowGeneric(dst, rows, x)
		return
	}
	done := len(dst) &^ 3
	if done > 0 {
		fourDotsAVX2(&dst[0], &rows[0], &x[0], done/4, len(x))
	}
	if done < len(dst) {
		oneDotAVX2(&dst[done], &rows[done*len(x)], &x[0], len(dst)-done, len(x))
	}
}

func dotEachRowGeneric(dst, rows, x []float64) {
	for i := range dst {
		dst[i] = dot(rows[i*len(x):][:len(x)], x)
	}
}

// addOuterProduct adds sign·x·xᵀ to a square matrix.
func addOuterProduct(rows []float64, sign float64, x []float64) {
	rows = rows[:len(x)*len(x)]
	if useAssembly && len(x) > 0 {
		addOuterAVX2(&rows[0], &x[0], sign, len(x))
		return
	}
	addOuterProductGeneric(rows, sign, x)
}

func addOuterProductGeneric(rows []float64, sign float64, x []float64) {
	for i := range x {
		addScaled(rows[i*len(x):][:len(x)], sign*x[i], x)
	}
}

// addToSumsAndSquares adds f·x to sums and w·x² to squares.
func addToSumsAndSquares(sums, squares []float64, f, w float64, x []float64) {
	sums, squares = sums[:len(x)], squares[:len(x)]
	if useAssembly && len(x) > 0 {
		addMomentsAVX2(&sums[0], &squares[0], &x[0], f, w, len(x))
		return
	}
	addToSumsAndSquaresGeneric(sums, squares, f, w, x)
}

func addToSumsAndSquaresGeneric(sums, squares []float64, f, w float64, x []float64) {
	addScaled(sums, f, x)
	for i, v := range x[:len(squares)] {
		squares[i] += w * v * v
	}
}

// toFloat32s converts src to float32.
func toFloat32s(dst []float32, src []float64) {
	dst = dst[:len(src)]
	if useAssembly && len(src) >= 4 {
		narrowAVX2(&dst[0], &src[0], len(src))
		return
	}
	toFloat32sGeneric(dst, src)
}

func toFloat32sGeneric(dst []float32, src []float64) {
	for i, x := range src {
		dst[i] = float32(x)
	}
}

// edgesBelowValue holds the numbers of a column's bucket edges that are less than a value, and that are not greater.
type edgesBelowValue struct{ below, upTo uint8 }

// countEdgesBelow compares each number of a row with the edges of its column. edges is [len(row) × (buckets+1)].
func countEdgesBelow(dst []edgesBelowValue, edges, row []float32) {
	dst, edges = dst[:len(row)], edges[:len(row)*(buckets+1)]
	if useAssembly && len(row) > 0 {
		countEdgesAVX2(&dst[0].below, &edges[0], &row[0], len(row))
		return
	}
	countEdgesBelowGeneric(dst, edges, row)
}

func countEdgesBelowGeneric(dst []edgesBelowValue, edges, row []float32) {
	for j, x := range row {
		var n edgesBelowValue
		for _, e := range edges[j*(buckets+1):][:buckets+1] {
			if e < x {
				n.below++
			}
			if e <= x {
				n.upTo++
			}
		}
		dst[j] = n
	}
}

// backpropOutputLayer propagates the gradient down of one row's score through the network's output layer, whose weights are out.
// It adds to the weights' gradients dOut, and writes the units' gradients to back. hid holds the row's activations.
func backpropOutputLayer(back, dOut, hid, out []float32, down float32) {
	back, dOut, hid, out = back[:units], dOut[:units], hid[:units], out[:units]
	if useAssembly {
		backUnitsAVX2(&back[0], &dOut[0], &hid[0], &out[0], down)
		return
	}
	backpropOutputLayerGeneric(back, dOut, hid, out, down)
}

func backpropOutputLayerGeneric(back, dOut, hid, out []float32, down float32) {
	for q, a := range hid {
		back[q] = 0
		if a > 0 {
			dOut[q] += down * a
			back[q] = down * out[q]
		}
	}
}

// logisticConstants holds the constants of logistic, and leastHessian, for the assembly.
var logisticConstants = [...]float32{-30, 30, -math.Log2E, math.Ln2, 1. / 720, 1. / 120, 1. / 24, 1. / 6, 1. / 2, 1, leastHessian}

// residualsAndHessians returns the weighted residual and the Hessian of every row. The result is valid until the next call.
func (b *boostingData) residualsAndHessians() []gradientHessianSum {
	b.all = resizeSlice(b.all, b.n)
	all, scores, targets, weights := b.all, b.scores[:b.n], b.targets[:b.n], b.weights[:b.n]
	if b.regression {
		for i, w := range weights {
			all[i] = gradientHessianSum{w * (targets[i] - scores[i]), w}
		}
		return all
	}
	done := 0
	if useAssembly && b.n >= 8 {
		done = b.n &^ 7
		gradientsAVX2(&all[0][0], &scores[0], &targets[0], &weights[0], &logisticConstants[0], done)
	}
	for i := done; i < b.n; i++ {
		all[i] = logisticGradient(scores[i], targets[i], weights[i])
	}
	return all
}

// logisticGradient returns the weighted residual and the Hessian of a classifier's row.
func logisticGradient(score, target, weight float32) gradientHessianSum {
	q := fastSigmoid(score)
	return gradientHessianSum{weight * (target - q), weight * max(q*(1-q), leastHessian)}
}

// fillHistogramCells writes to dst [len(rows) × len(tried)] the cell of each listed row in each of the tried columns. The assembly
// does not check the row numbers and the columns.
func (b *boostingData) fillHistogramCells(dst []uint16, rows []int32, tried []treeHistogramColumn) {
	dst = dst[:len(rows)*len(tried)]
	if useAssembly && len(dst) > 0 {
		toCellsAMD64(&dst[0], &rows[0], len(rows), &b.bins[0], b.columns, &tried[0].column, len(tried))
		return
	}
	b.fillHistogramCellsGeneric(dst, rows, tried)
}

func (b *boostingData) fillHistogramCellsGeneric(dst []uint16, rows []int32, tried []treeHistogramColumn) {
	for r, i := range rows {
		to, from := dst[r*len(tried):][:len(tried)], b.bins[int(i)*b.columns:][:b.columns]
		for a := range to {
			to[a] = tried[a].cell[from[tried[a].column]]
		}
	}
}

// addToHistogram adds the gradient of each listed row to the sums of the row's k cells. The assembly does not check the
// row numbers and the cells.
func addToHistogram(sums []gradientHessianSum, rows []int32, cells []uint16, k int, grads []gradientHessianSum) {
	if useAssembly && len(rows) > 0 && k > 0 {
		histogramAVX2(&sums[0][0], &rows[0], len(rows), &cells[0], k, &grads[0][0])
		return
	}
	addToHistogramGeneric(sums, rows, cells, k, grads)
}

func addToHistogramGeneric(sums []gradientHessianSum, rows []int32, cells []uint16, k int, grads []gradientHessianSum) {
	for _, m := range rows {
		g, h := grads[m][0], grads[m][1]
		for _, cell := range cells[int(m)*k:][:k] {
			at := &sums[cell]
			at[0] += g
			at[1] += h
		}
	}
}

// findLeaves writes a row's leaf in each of len(dst) trees to dst. v holds the row's tree inputs. The assembly does not
// check the splits' columns: forest.encodeOrDecode and the tree builder admit only columns that exist.
func findLeaves(dst []uint8, trees []splitNode, v []sortableFloat) {
	const group = 5 // number of trees that the assembly descends at once
	trees = trees[:len(dst)*splits]
	if n := len(dst) / group; useAssembly && n > 0 {
		findLeavesAMD64(&dst[0], (*int32)(&trees[0].at), (*int32)(&v[0]), n)
		dst, trees = dst[n*group:], trees[n*group*splits:]
	}
	findLeavesGeneric(dst, trees, v)
}

// findLeavesGeneric descends four trees at once, because each step within a tree depends on the previous one.
func findLeavesGeneric(dst []uint8, trees []splitNode, v []sortableFloat) {
	down := func(tree []splitNode, at int) int {
		return 2*at + 1 + oneIfSortableGreater(v[tree[at].column], tree[at].at)
	}
	t := 0
	for ; t+4 <= len(dst); t += 4 {
		four := trees[t*splits:][:4*splits]
		var a, b, c, d int
		for range depth {
			a, b, c, d = down(four, a), down(four[splits:], b), down(four[2*splits:], c), down(four[3*splits:], d)
		}
		dst[t], dst[t+1], dst[t+2], dst[t+3] = uint8(a-splits), uint8(b-splits), uint8(c-splits), uint8(d-splits)
	}
	for ; t < len(dst); t++ {
		at := 0
		for range depth {
			at = down(trees[t*splits:], at)
		}
		dst[t] = uint8(at - splits)
	}
}

// addLeafValuesToScores adds to the score of each listed row the value of its leaf in one tree. The assembly does not check the row
// numbers and the cuts' columns.
func (b *boostingData) addLeafValuesToScores(rows []int32, cuts *[splits]splitOnBins, leaf []float32) {
	leaf = leaf[:leaves]
	if n := len(rows) &^ 3; useAssembly && n > 0 {
		addLeavesAMD64(&b.scores[0], &rows[0], n, &b.bins[0], b.columns, &cuts[0].column, &leaf[0])
		rows = rows[n:]
	}
	b.addLeafValuesToScoresGeneric(rows, cuts, leaf)
}

func (b *boostingData) addLeafValuesToScoresGeneric(rows []int32, cuts *[splits]splitOnBins, leaf []float32) {
	for _, i := range rows {
		row, at := b.bins[int(i)*b.columns:][:b.columns], 0
		for range depth {
			c := cuts[at]
			at = 2*at + 1 + oneIfGreater(uint16(row[c.column]+c.low), uint16(c.last))
		}
		b.scores[i] += leaf[at-splits]
	}
}
