package auto

import "math"

// effort is how much work goes into the trees of one class.
type effort struct {
	trees     int     // at most
	reach     float64 // the rates of all trees together, at most
	leastRate float64 // of one tree: where less reach is needed, fewer trees are grown
	share     int     // of 256 rows, how many a tree is grown of
	tried     int     // columns of a tree
	mostCells int     // of a column in one tree
}

const (
	mostRate   = 0.2
	firstReach = 5 // before any trees were judged
	leastReach = 2
	mostTried  = 64

	// While a job goes on it grows up to usualWork / columns trees, within fewUsual and manyUsual. Each of several classes gets
	// fewer, but at least fewTrees.
	usualWork           = 1500
	fewUsual, manyUsual = 50, 100
	fewTrees            = 15
	usualReach          = 15
	usualCells          = 1536 // of all columns of a tree together

	// finalWork bounds trees · rows · columns · classes of a job's last trees, to about half a second.
	finalWork  = 64 << 20
	finalTrees = 250
	finalReach = 25
	finalRate  = 0.04
	finalTried = 20
)

// usual is the effort for trees of n rows while the job goes on.
func (p *plan) usual(n int) effort {
	columns := p.sees() / 2
	tried := min((columns+1)/2, mostTried)
	trees := max(fewTrees, 2*min(max(usualWork/columns, fewUsual), manyUsual)/(p.classes+1))
	return effort{
		trees: trees, reach: min(usualReach, mostRate*float64(trees)), leastRate: min(mostRate, usualReach/float64(trees)),
		share: 128, tried: tried, mostCells: cellsFor(min(n/32, usualCells/tried)),
	}
}

// final is the effort for the trees that a job ends with. They are grown once, so they get more.
func (p *plan) final(n int) effort {
	e, columns := p.usual(n), p.sees()/2
	tried := max(e.tried, min(columns-columns/8, finalTried))
	trees := max(e.trees, min(finalTrees, finalWork/(max(n, 4096)*tried*p.classes))) // with few rows, nodes cost more than rows
	return effort{
		trees: trees, reach: min(finalReach, mostRate*float64(trees)), leastRate: finalRate,
		share: 192, tried: tried, mostCells: cellsFor(n / 8),
	}
}

// cellsFor returns the number of cells nearest to n that a column can have.
func cellsFor(n int) int { return min(max(n, 16), mostEdges+1) }

// spread returns how many trees share a reach, and the rate of each.
func (e effort) spread(reach float64) (trees int, rate float64) {
	reach = min(max(reach, leastReach), e.reach)
	trees = min(e.trees, int(math.Ceil(reach/e.leastRate)))
	return trees, reach / float64(trees)
}
