package auto

import "math"

// treeWorkBudget limits the work spent on the trees of one class.
type treeWorkBudget struct {
	trees     int     // maximum number of trees
	totalRate float64 // maximum sum of the learning rates of all trees
	leastRate float64 // minimum learning rate of a tree; a smaller total rate results in fewer trees
	share     int     // number of rows, out of every 256, that are sampled for a tree
	tried     int     // number of columns sampled for a tree
	mostCells int     // maximum number of histogram cells (merged bins) per column in one tree
}

const (
	mostRate       = 0.2
	firstTotalRate = 5 // total learning rate of the first trees, before early stopping has any data
	minTotalRate   = 2
	mostTried      = 64

	// A running job grows up to periodicWork / columns trees, clamped to the range from minPeriodicTrees to
	// maxPeriodicTrees. With several classes, each class gets fewer trees, but at least fewTrees.
	periodicWork                       = 1500
	minPeriodicTrees, maxPeriodicTrees = 50, 100
	fewTrees                           = 15
	periodicTotalRate                  = 15
	periodicCells                      = 1536 // total number of histogram cells in all columns of a tree

	// finalWork bounds trees · rows · columns · classes for a job's final trees, so that they take about half a second.
	finalWork      = 64 << 20
	finalTrees     = 250
	finalTotalRate = 25
	finalRate      = 0.04
	finalTried     = 20
)

// periodicTreeBudget returns the effort for growing trees from n rows while the job is running.
func (p *paramLayout) periodicTreeBudget(n int) treeWorkBudget {
	columns := p.treeInputCount() / 2
	tried := min((columns+1)/2, mostTried)
	trees := max(fewTrees, 2*min(max(periodicWork/columns, minPeriodicTrees), maxPeriodicTrees)/(p.classes+1))
	return treeWorkBudget{
		trees: trees, totalRate: min(periodicTotalRate, mostRate*float64(trees)), leastRate: min(mostRate, periodicTotalRate/float64(trees)),
		share: 128, tried: tried, mostCells: clampHistogramCells(min(n/32, periodicCells/tried)),
	}
}

// finalTreeBudget returns the effort for a job's final trees. They are grown only once, so they get more work.
func (p *paramLayout) finalTreeBudget(n int) treeWorkBudget {
	e, columns := p.periodicTreeBudget(n), p.treeInputCount()/2
	tried := max(e.tried, min(columns-columns/8, finalTried))
	// Count at least 4096 rows, because with fewer rows the cost of a tree depends mostly on its nodes.
	trees := max(e.trees, min(finalTrees, finalWork/(max(n, 4096)*tried*p.classes)))
	return treeWorkBudget{
		trees: trees, totalRate: min(finalTotalRate, mostRate*float64(trees)), leastRate: finalRate,
		share: 192, tried: tried, mostCells: clampHistogramCells(n / 8),
	}
}

// clampHistogramCells clamps n to the valid range for a column's number of histogram cells.
func clampHistogramCells(n int) int { return min(max(n, 16), mostEdges+1) }

// divideLearningRate divides a total learning rate among trees. It returns their number and the rate of each.
func (e treeWorkBudget) divideLearningRate(reach float64) (trees int, rate float64) {
	reach = min(max(reach, minTotalRate), e.totalRate)
	trees = min(e.trees, int(math.Ceil(reach/e.leastRate)))
	return trees, reach / float64(trees)
}
