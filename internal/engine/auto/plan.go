package auto

import (
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
)

// What the learner is made of. None of these is worth a setting: at a quarter to ten times its value, a constant moves the loss by
// a few percent at most.
const (
	buckets   = 16   // of a number, by quantiles
	codes     = 18   // of a number: the buckets, one for a missing value, one while nothing is known
	furthest  = 5    // deviations that a standardized number may lie from 0
	recent    = 1024 // values of a number that its edges are made of
	mostPairs = 28   // of the 8 most useful columns
	useful    = 8
	units     = 32 // of the network
	inBatch   = 32 // rows of a whole batch

	// headSize is of the pair head's inputs: 1, slow and the pairs.
	headSize = mostPairs + 2

	// mostInputs bounds what is solved for, whose cost grows with the square, and fewInputs is up to where numbers have all
	// their inputs.
	mostInputs = 2048
	fewInputs  = 256
	// mostSolved bounds classes · inputs².
	mostSolved = 1 << 24
)

// plan is how the parameters of a job are laid out. It is immutable.
type plan struct {
	numbers, groups int // dense numbers and sparse fields
	columns         int // both
	per             int // inputs of a number: value, rank, missing, label average; or value and average; or the value
	inputs          int // of the slow part
	wide            int // of the network: those and the pairs
	classes         int // learners, one a class; 1 but for a multiclass label
	regression      bool
	// parts are how many scores there are: boosted is one in jobs with tidemill.RulesTrees, worded where these have texts too. A mix has a
	// constant and the parts, that which versions serve all but fast.
	parts, nowSize, servedSize int
	ends                       int      // partitions with rows to learn, of a job that ends; else 0
	told                       []int    // groups that trees are told of
	texts                      []int    // groups whose rows have several ids
	fold                       uint64   // how many ids pairs have, a power of two
	seeds                      []uint64 // by column, of its name
	bucketIDs                  []uint64 // [numbers × codes]
	// plain leaves out what keeps few or odd rows from turning the weights too far, which the program that tests compare with
	// does not have.
	plain bool
	delay tidemill.Delay // the job's label.delay
	// renews is true from edition 3 on. A rise of the loss then renews the job (renew.go), and its last trees are limited (final.go).
	renews  bool
	earlier []earlier // numbers that hold earlier labels; they follow the parts in both mixes
}

// embargo reports whether table rows hold back their newest labels (embargo.go).
func (p *plan) embargo() bool { return !p.delay.IsZero() }

// firstEdges is how many values a number's first edges are made of.
func (p *plan) firstEdges() int64 {
	if p.plain {
		return buckets
	}
	return buckets / 2
}

func newPlan(s *tidemill.Spec, shape engine.Shape) (*plan, error) {
	p := &plan{numbers: shape.Width, groups: shape.Fields, columns: shape.Width + shape.Fields, per: 4, classes: 1, fold: pairIDs}
	switch s.Label.Type {
	case tidemill.Regression:
		p.regression = true
	case tidemill.Multiclass:
		p.classes = shape.Outputs
	}
	for 1+p.per*p.numbers+p.groups > fewInputs && p.per > 1 {
		p.per /= 2
	}
	p.inputs = 1 + p.per*p.numbers + p.groups
	p.wide = p.inputs + mostPairs
	if p.columns == 0 {
		return nil, tidemill.Invalid("architecture auto has no column to learn from", "list a feature that is no cross")
	}
	if p.inputs > mostInputs {
		return nil, tidemill.Invalid("architecture auto makes %d inputs of these features, and takes %d", "leave features out, or use architecture: {kind: logistic}", p.inputs, mostInputs)
	}
	if most := mostSolved / (p.inputs * p.inputs); p.classes > max(2, most) {
		return nil, tidemill.Invalid("architecture auto learns each of the %d classes by itself, and with %d inputs takes up to %d", "use architecture: {kind: softmax}", p.classes, p.inputs, max(2, most))
	}
	p.parts = boosted
	if s.Rules >= tidemill.RulesTrees {
		p.parts++
		for i, end := range s.Train.End {
			if end > 0 && (i >= len(s.Stream.Offsets) || end > s.Stream.Offsets[i]) {
				p.ends++
			}
		}
		if s.Train.Lanes > 0 { // the merged log has one last batch
			p.ends = min(p.ends, 1)
		}
		for g, name := range shape.FieldNames {
			// Trees see a number's order, which says all that it does as a category too.
			if !slices.Contains(shape.DenseNames, strings.TrimSuffix(name, "=")) {
				p.told = append(p.told, g)
			}
			if shape.IsMulti != nil && shape.IsMulti[g] {
				p.texts = append(p.texts, g)
			}
		}
		if len(p.texts) > 0 {
			p.parts++
		}
	}
	if s.Rules >= tidemill.RulesLanes {
		p.delay, p.renews, p.earlier = s.Label.Delay, true, earlierLabels(s, shape)
	}
	p.nowSize, p.servedSize = p.parts+1+len(p.earlier), p.parts+len(p.earlier)
	for _, name := range append(append([]string(nil), shape.DenseNames...), shape.FieldNames...) {
		p.seeds = append(p.seeds, tidemill.Hash("auto "+name))
	}
	for j := range p.numbers {
		for code := range codes {
			p.bucketIDs = append(p.bucketIDs, tidemill.Mix(p.seeds[j]+uint64(code+1)*golden))
		}
	}
	return p, nil
}

// withoutTrees returns the plan that a job would have had before there were trees; nil: p is one.
func (p *plan) withoutTrees() *plan {
	if p.parts == boosted {
		return nil
	}
	was := *p
	was.parts, was.nowSize, was.servedSize, was.told, was.texts = boosted, boosted+1, boosted, nil, nil
	was.renews, was.earlier = false, nil
	return &was
}

// golden is 2⁶⁴ divided by the golden ratio: multiples of it spread small integers.
const golden = 0x9e3779b97f4a7c15

// pairIDs is how many ids pairs have: those of two columns of ids would grow without end.
const pairIDs = 1 << 21

// pairHalf is what a column's code adds to the ids of its pairs.
func (p *plan) pairHalf(column int32, code uint64) uint64 {
	return tidemill.Mix(p.seeds[column] + code*golden)
}

// pairID is the id of two columns' halves together.
func (p *plan) pairID(a, b uint64) uint64 { return tidemill.Mix(a*golden+b) & (p.fold - 1) }

// Tables and tensors, by their place in the model.
const (
	values = iota // [weight, label sum, fast weight] of each class; no fast weight under an embargo
	pairs         // [information, sum of the slow part's residuals] of each class
	words         // [rows, weight of each class]; where there are texts
)

const (
	valueDim = 3
	countDim = 2 // of a value without its fast weight
	pairDim  = 2
)

// valueDim is the length of one class's part in a row of table values.
func (p *plan) valueDim() int {
	if p.embargo() {
		return countDim
	}
	return valueDim
}

// dim is the length of a table's plain rows, which the parts compute with. Under an embargo the stored rows are longer.
func (p *plan) dim(table int) int {
	return [...]int{values: p.valueDim() * p.classes, pairs: pairDim * p.classes, words: 1 + p.classes}[table]
}

const (
	hidden = iota // [classes × wide × units]
	output        // [classes × (units + 1)], the last one a constant
)

func (p *plan) tables() []tidemill.TableSpec {
	all := []tidemill.TableSpec{{Name: "values"}, {Name: "pairs"}, {Name: "words"}}
	for t := range all {
		if all[t].Dim = p.dim(t); p.embargo() {
			all[t].Dim = engine.DatedDim(p.dim(t))
		}
	}
	if len(p.texts) == 0 {
		return all[:words]
	}
	return all
}

// tableOf returns the table that a derived field looks its ids up in: columns come first, then pairs, then texts once more.
func (p *plan) tableOf(field int) int {
	switch {
	case field < p.columns:
		return values
	case field < p.columns+mostPairs:
		return pairs
	}
	return words
}

func (p *plan) tensors() []tidemill.TensorSpec {
	first := tidemill.Init{Kind: tidemill.InitNormal, Scale: float32(1 / math.Sqrt(float64(p.inputs)))}
	return []tidemill.TensorSpec{
		{Name: "hidden", Shape: []int{p.classes, p.wide, units}, Init: first},
		{Name: "output", Shape: []int{p.classes, units + 1}},
	}
}
