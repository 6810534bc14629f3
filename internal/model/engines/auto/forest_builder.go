package auto

import (
	"cmp"
	"math"
	"runtime"
	"slices"
)

const (
	priorRows    = 5.0  // weight of the overall mean label in a category's smoothed mean, in rows
	minClassRows = 25   // minimum number of both positive and negative rows before trees are grown for a class
	quantileOf   = 4096 // minimum sample size for computing a column's bin edges
)

// forestBuilder builds the trees of each class from rows [first, next). It reads no state that later rows change.
type forestBuilder struct {
	recentRowBuffer           // state of the row buffer at the end of the training range
	first, next     int64     // range of training rows, as positions among all rows ever added to the buffer
	offs            []float64 // offset subtracted from the labels, indexed by class
	old             []forest
	anew            bool // true to grow new trees, false to refit only the leaves
	unseen          int  // number of rows at the end that arrived after the old trees were built
	effort          treeWorkBudget
	places          []int32 // position of each training row in the ring buffer

	forests []forest
	done    chan struct{}
	dropped chan struct{} // closed once the forests are of no use, which ends the build early
}

// buildForests builds the forests. A class with too few positive or negative rows keeps its old forest.
func (g *forestBuilder) buildForests() {
	n := int(g.next - g.first)
	rows := boostingData{
		n: n, targets: make([]float32, n), weights: make([]float32, n), scores: make([]float32, n), regression: g.plan.regression, treeWorkBudget: g.effort,
		dropped: g.dropped,
	}
	g.places = make([]int32, n)
	for i := range g.places {
		g.places[i] = int32((g.first + int64(i)) % int64(g.capacity))
	}
	g.forests = slices.Clone(g.old)
	for k := range g.forests {
		with, total, sum, squares := 0, 0.0, 0.0, 0.0
		for i := range n {
			at := int(g.places[i])
			y, w := g.plan.trainingTarget(g.labels[at], k)-g.offs[k], float64(g.weights[at])
			rows.targets[i], rows.weights[i] = float32(y), g.weights[at]
			total, sum, squares = total+w, sum+w*y, squares+w*y*y
			if y > 0 {
				with++
			}
		}
		mean, sd := sum/total, 1.0
		if g.plan.regression {
			sd = math.Sqrt(squares/total - mean*mean)
			mean /= sd
			for i := range rows.targets {
				rows.targets[i] /= float32(sd)
			}
		}
		if !(total > 0 && sd > 0) || !g.plan.regression && (min(with, n-with) < minClassRows || mean <= 0 || mean >= 1) {
			continue
		}
		base := mean
		if !g.plan.regression {
			base = logit(mean)
		}
		for i := range rows.scores {
			rows.scores[i] = float32(base)
		}
		f := &g.forests[k]
		if g.anew || len(f.leaves) == 0 {
			*f = g.grow(k, &rows, mean, g.totalLearningRate(k, f))
		} else {
			*f = g.refit(k, &rows, f)
		}
		f.base = base * sd
		for i := range f.leaves {
			f.leaves[i] *= float32(sd)
		}
	}
}

// Early stopping needs at least minValidationRows rows that the trees were not trained on, and samples at most
// maxValidationRows of them.
const minValidationRows, maxValidationRows = 20, 4096

// minGain is the fraction of the squared error that trees must save per unit of learning rate.
const minGain = 0.001

// totalLearningRate returns the total learning rate for the next trees of class k. It implements early stopping: the old trees
// are validated on the rows that arrived after them. The new trees have more rows, so they get a somewhat larger total
// rate than was best for the old ones.
func (g *forestBuilder) totalLearningRate(k int, old *forest) float64 {
	trees := old.trees()
	switch {
	case trees == 0:
		return firstTotalRate
	case g.unseen < max(minValidationRows, len(g.places)/16):
		return old.rate * float64(trees)
	}
	p, v, fallen := g.plan, make([]sortableFloat, g.plan.treeInputCount()), make([]uint8, trees)
	// gains holds the loss that each tree saves, given the earlier trees. squares is the sum of the whole forest's
	// squared residuals.
	gains, squares := make([]float64, trees), 0.0
	for i := len(g.places) - g.unseen; i < len(g.places); i += 1 + g.unseen/maxValidationRows {
		at := int(g.places[i])
		old.fillTreeInputs(v, g.row(at, k))
		old.findLeaves(fallen, v)
		y, w, score := p.trainingTarget(g.labels[at], k)-g.offs[k], float64(g.weights[at]), old.base
		for t, leaf := range fallen {
			step := float64(old.leaves[t*leaves+int(leaf)])
			// Use the score halfway through this tree's step: the gradient there, times the step, approximates the
			// decrease of the loss.
			predicted := score + step/2
			if !p.regression {
				predicted = float64(fastSigmoid(float32(predicted)))
			}
			gains[t] += w * (y - predicted) * step
			score += step
		}
		miss, _ := p.residualAndHessian(score, y)
		squares += w * miss * miss
	}
	helped, sum, most := 0, 0.0, 0.0
	for t, gain := range gains {
		if sum += gain - minGain*old.rate*squares; sum > most {
			helped, most = t+1, sum
		}
	}
	return 1.5*old.rate*float64(helped) + 1
}

// refit returns f with its leaf values recomputed from the current rows. It refits the trees in the order in which they
// were grown.
func (g *forestBuilder) refit(k int, rows *boostingData, f *forest) forest {
	out := forest{rate: f.rate, splits: f.splits, ranks: f.ranks, leaves: make([]float32, len(f.leaves))}
	const blockRows = 64 // the leaves of this many rows fill a cache line of each tree
	trees := f.trees()
	fallen, block := make([]uint8, trees*rows.n), make([]uint8, blockRows*trees)
	v := make([]sortableFloat, g.plan.treeInputCount())
	for first := 0; first < rows.n && !rows.isDropped(); first += blockRows {
		n := min(blockRows, rows.n-first)
		for i := range n {
			f.fillTreeInputs(v, g.row(int(g.places[first+i]), k))
			f.findLeaves(block[i*trees:][:trees], v)
		}
		for t := range trees {
			own := fallen[t*rows.n+first:][:n]
			for i := range own {
				own[i] = block[i*trees+t]
			}
		}
	}
	rows.rate = f.rate
	for t := 0; t < trees && !rows.isDropped(); t++ {
		runtime.Gosched()
		rows.refitLeaves(out.leaves[t*leaves:(t+1)*leaves], fallen[t*rows.n:(t+1)*rows.n])
	}
	return out
}

// row returns the inputs for the trees of class k, read from the given position in the ring buffer.
func (r *recentRowBuffer) row(at, k int) treeInputRow {
	groups := len(r.plan.treeGroups)
	from := (at*r.plan.classes + k) * groups
	return treeInputRow{r.numbers[at*r.plan.numbers : (at+1)*r.plan.numbers], r.codes[at*groups : (at+1)*groups], r.averages[from : from+groups]}
}

// grow returns a new forest for class k, including the category ranks that its trees use.
func (g *forestBuilder) grow(k int, rows *boostingData, mean, reach float64) forest {
	p := g.plan
	trees, rate := g.effort.divideLearningRate(reach)
	rows.rate = rate
	f := forest{rate: rate, splits: make([]splitNode, trees*splits), leaves: make([]float32, trees*leaves), ranks: make([]categoryRanks, len(p.treeGroups))}
	column := make([]float32, rows.n)
	if rows.columns == 0 { // the numbers' bins are the same for every class, so compute them once
		rows.columns = p.numbers + len(p.treeGroups)
		rows.bins, rows.edges = make([]uint8, rows.n*rows.columns), make([][]float32, rows.columns)
		for j := range p.numbers {
			for i, at := range g.places {
				if column[i] = g.numbers[int(at)*p.numbers+j]; column[i]-column[i] != 0 {
					column[i] = missing
				}
			}
			rows.binColumn(j, column, quantileBinEdges(column))
		}
	}
	for c := range p.treeGroups {
		var edges []float32
		if codes := g.rankCategories(c, rows, mean); codes != nil {
			f.ranks[c] = newCategoryRanks(codes, p.treeCalendar(c))
			for i, at := range g.places {
				column[i] = f.ranks[c].rankOf(g.codes[int(at)*len(p.treeGroups)+c])
			}
			for rank := range len(codes) - 1 {
				edges = append(edges, float32(rank))
			}
		} else {
			for i, at := range g.places {
				column[i] = g.averages[(int(at)*p.classes+k)*len(p.treeGroups)+c]
			}
			edges = quantileBinEdges(column)
		}
		rows.binColumn(p.numbers+c, column, edges)
	}
	rows.growForest(&f, uint64(g.next))
	return f
}

// categorySums holds the label sum and the total weight of a category's rows, including priorRows.
type categorySums struct {
	code      uint32
	sum, rows float64
}

// rankCategories returns the categories of a sparse field, ordered by their mean label. It returns nil if there are more than
// maxCategories. Weeks keep the order of the year, because splits between ranks would memorize single weeks.
func (g *forestBuilder) rankCategories(c int, rows *boostingData, mean float64) []uint32 {
	var all []categorySums
	var slots [4 * maxCategories]uint8
	for i := range rows.n {
		code := g.codes[int(g.places[i])*len(g.plan.treeGroups)+c]
		at := firstHashSlot(code)
		for slots[at] != 0 && all[slots[at]-1].code != code {
			at = (at + 1) % uint32(len(slots))
		}
		if slots[at] == 0 {
			if len(all) == maxCategories {
				return nil
			}
			all = append(all, categorySums{code, priorRows * mean, priorRows})
			slots[at] = uint8(len(all))
		}
		one := &all[slots[at]-1]
		one.sum += float64(rows.weights[i] * rows.targets[i])
		one.rows += float64(rows.weights[i])
	}
	year := g.plan.treeCalendar(c)
	shrinkToNeighbours(all, year, mean)
	slices.SortStableFunc(all, func(a, b categorySums) int { return cmp.Compare(a.sum/a.rows, b.sum/b.rows) })
	codes := make([]uint32, len(all))
	for i, one := range all {
		codes[i] = one.code
	}
	if len(year) == mostSeasons {
		sortByCalendar(codes, year)
	}
	return codes
}

// quantileBinEdges returns up to mostEdges ascending bin edges for a column. Each edge lies halfway between two of the
// column's values.
func quantileBinEdges(column []float32) []float32 {
	every := max(1, len(column)/quantileOf)
	some := make([]float32, 0, len(column)/every+1)
	for i := 0; i < len(column); i += every {
		if column[i] < missing {
			some = append(some, column[i])
		}
	}
	sortFloats(some)
	var steps []int // indexes at which the sorted values increase
	for i := 1; i < len(some); i++ {
		if some[i] > some[i-1] {
			steps = append(steps, i)
		}
	}
	var edges []float32
	last := 0
	for _, i := range steps {
		if q := i * (mostEdges + 1) / len(some); q > last || len(steps) <= mostEdges {
			last = q
			edge := some[i-1]/2 + some[i]/2
			if !(some[i-1] <= edge && edge < some[i]) {
				edge = some[i-1]
			}
			edges = append(edges, edge)
		}
	}
	return edges
}

// sortFloats sorts numbers, none of which is NaN, with a radix sort. It replaces -0 with 0.
func sortFloats(x []float32) {
	const sign = 1 << 31
	keys, spare := make([]uint32, len(x)), make([]uint32, len(x))
	var counts [4][256]int32 // for each byte of the keys, the number of keys with each value
	for i, v := range x {
		k := uint32(toSortableFloat(v)) ^ sign
		keys[i] = k
		counts[0][uint8(k)]++
		counts[1][uint8(k>>8)]++
		counts[2][uint8(k>>16)]++
		counts[3][k>>24]++
	}
	for pass := range counts {
		next, n := &counts[pass], int32(0)
		for i, c := range next {
			next[i] = n
			n += c
		}
		for _, k := range keys {
			digit := uint8(k >> (8 * pass & 31))
			spare[next[digit]] = k
			next[digit]++
		}
		keys, spare = spare, keys
	}
	for i, k := range keys {
		x[i] = sortableFloat(k ^ sign).float()
	}
}
