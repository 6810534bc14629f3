package auto

import (
	"cmp"
	"math"
	"runtime"
	"slices"
)

const (
	ranked     = 5.0  // rows of the mean label that a category's mean begins with
	rarest     = 25   // rows that have a class, or have it not, before trees are grown for it
	quantileOf = 4096 // rows, at least, that a column's bins are made of
)

// growth makes the trees of each class from the rows from first to next. It reads no state that later rows change.
type growth struct {
	lastRows              // as it was at next
	first, next int64     // rows, as recent counts them
	offs        []float64 // what is subtracted from labels, by class
	old         []forest
	anew        bool // else only the leaves are
	unseen      int  // rows at the end that came after the old trees were made
	effort      effort
	places      []int32 // of the rows

	forests []forest
	done    chan struct{}
}

// run makes the forests. A class that too few rows have, or have not, keeps its old one.
func (g *growth) run() {
	n := int(g.next - g.first)
	rows := boosting{
		n: n, targets: make([]float32, n), weights: make([]float32, n), scores: make([]float32, n), regression: g.plan.regression, effort: g.effort,
	}
	g.places = make([]int32, n)
	for i := range g.places {
		g.places[i] = int32((g.first + int64(i)) % int64(g.room))
	}
	g.forests = slices.Clone(g.old)
	for k := range g.forests {
		with, total, sum, squares := 0, 0.0, 0.0, 0.0
		for i := range n {
			at := int(g.places[i])
			y, w := g.plan.target(g.labels[at], k)-g.offs[k], float64(g.weights[at])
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
		if !(total > 0 && sd > 0) || !g.plan.regression && (min(with, n-with) < rarest || mean <= 0 || mean >= 1) {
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
			*f = g.grow(k, &rows, mean, g.reach(k, f))
		} else {
			*f = g.again(k, &rows, f)
		}
		f.base = base * sd
		for i := range f.leaves {
			f.leaves[i] *= float32(sd)
		}
	}
}

// Of the rows that trees were not made of, at least fewJudged and at most mostJudged say how many trees help.
const fewJudged, mostJudged = 20, 4096

// leastHelp is the share of the squared error that trees have to save for each unit of their rates.
const leastHelp = 0.001

// reach returns how far the next trees of class k should go, as the sum of their rates. It is early stopping: the old trees predict the
// rows that came after them, and the new ones, which have more rows, go somewhat further than the old ones helped.
func (g *growth) reach(k int, old *forest) float64 {
	trees := old.trees()
	switch {
	case trees == 0:
		return firstReach
	case g.unseen < max(fewJudged, len(g.places)/16):
		return old.rate * float64(trees)
	}
	p, v, fallen := g.plan, make([]order, g.plan.sees()), make([]uint8, trees)
	gains, squares := make([]float64, trees), 0.0 // of each tree, after those before it; of the misses of all
	for i := len(g.places) - g.unseen; i < len(g.places); i += 1 + g.unseen/mostJudged {
		at := int(g.places[i])
		old.see(v, g.row(at, k))
		old.fall(fallen, v)
		y, w, score := p.target(g.labels[at], k)-g.offs[k], float64(g.weights[at]), old.base
		for t, leaf := range fallen {
			step := float64(old.leaves[t*leaves+int(leaf)])
			predicted := score + step/2 // the slope halfway, times the step, is what the loss falls by
			if !p.regression {
				predicted = float64(logistic(float32(predicted)))
			}
			gains[t] += w * (y - predicted) * step
			score += step
		}
		miss, _ := p.miss(score, y)
		squares += w * miss * miss
	}
	helped, sum, most := 0, 0.0, 0.0
	for t, gain := range gains {
		if sum += gain - leastHelp*old.rate*squares; sum > most {
			helped, most = t+1, sum
		}
	}
	return 1.5*old.rate*float64(helped) + 1
}

// again returns f with leaves made of the window's rows, in the same order as when its trees were grown.
func (g *growth) again(k int, rows *boosting, f *forest) forest {
	out := forest{rate: f.rate, splits: f.splits, ranks: f.ranks, leaves: make([]float32, len(f.leaves))}
	fallen, one := make([]uint8, f.trees()*rows.n), make([]uint8, f.trees())
	v := make([]order, g.plan.sees())
	for i := range rows.n {
		f.see(v, g.row(int(g.places[i]), k))
		f.fall(one, v)
		for t, leaf := range one {
			fallen[t*rows.n+i] = leaf
		}
	}
	rows.rate = f.rate
	for t := range one {
		runtime.Gosched()
		rows.settle(out.leaves[t*leaves:(t+1)*leaves], fallen[t*rows.n:(t+1)*rows.n])
	}
	return out
}

// row is what trees of class k can see of the row at a place.
func (r *lastRows) row(at, k int) seen {
	told := len(r.plan.told)
	from := (at*r.plan.classes + k) * told
	return seen{r.numbers[at*r.plan.numbers : (at+1)*r.plan.numbers], r.codes[at*told : (at+1)*told], r.averages[from : from+told]}
}

// grow returns trees of class k, and how they see categories.
func (g *growth) grow(k int, rows *boosting, mean, reach float64) forest {
	p := g.plan
	trees, rate := g.effort.spread(reach)
	rows.rate = rate
	f := forest{rate: rate, splits: make([]split, trees*splits), leaves: make([]float32, trees*leaves), ranks: make([]ranks, len(p.told))}
	column := make([]float32, rows.n)
	if rows.columns == 0 { // numbers are the same for every class
		rows.columns = p.numbers + len(p.told)
		rows.bins, rows.edges = make([]uint8, rows.n*rows.columns), make([][]float32, rows.columns)
		for j := range p.numbers {
			for i, at := range g.places {
				if column[i] = g.numbers[int(at)*p.numbers+j]; column[i]-column[i] != 0 {
					column[i] = missing
				}
			}
			rows.fill(j, column, quantiles(column))
		}
	}
	for c := range p.told {
		var edges []float32
		if codes := g.rank(c, rows, mean); codes != nil {
			f.ranks[c] = newRanks(codes)
			for i, at := range g.places {
				column[i] = f.ranks[c].of(g.codes[int(at)*len(p.told)+c])
			}
			for rank := range len(codes) - 1 {
				edges = append(edges, float32(rank))
			}
		} else {
			for i, at := range g.places {
				column[i] = g.averages[(int(at)*p.classes+k)*len(p.told)+c]
			}
			edges = quantiles(column)
		}
		rows.fill(p.numbers+c, column, edges)
	}
	rows.grow(&f, uint64(g.next))
	return f
}

// rank returns the categories of a group in the order of their mean label, or nil where there are more than few.
func (g *growth) rank(c int, rows *boosting, mean float64) []uint32 {
	type category struct {
		code      uint32
		sum, rows float64
	}
	var all []category
	var known ranks
	for i := range rows.n {
		code := g.codes[int(g.places[i])*len(g.plan.told)+c]
		at := home(code)
		for known.slots[at] != 0 && all[known.slots[at]-1].code != code {
			at = (at + 1) % uint32(len(known.slots))
		}
		if known.slots[at] == 0 {
			if len(all) == few {
				return nil
			}
			all = append(all, category{code, ranked * mean, ranked})
			known.slots[at] = uint8(len(all))
		}
		one := &all[known.slots[at]-1]
		one.sum += float64(rows.weights[i] * rows.targets[i])
		one.rows += float64(rows.weights[i])
	}
	slices.SortStableFunc(all, func(a, b category) int { return cmp.Compare(a.sum/a.rows, b.sum/b.rows) })
	codes := make([]uint32, len(all))
	for i, one := range all {
		codes[i] = one.code
	}
	return codes
}

// quantiles returns up to mostEdges values, ascending, that part a column into bins. Each lies halfway between two of the column's values.
func quantiles(column []float32) []float32 {
	every := max(1, len(column)/quantileOf)
	var some []float32
	for i := 0; i < len(column); i += every {
		if column[i] < missing {
			some = append(some, column[i])
		}
	}
	slices.Sort(some)
	var steps []int // where a greater value begins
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
