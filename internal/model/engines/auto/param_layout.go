package auto

import (
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/series"
)

// Fixed hyperparameters of the learner. None needs a setting: scaling one by a factor between 1/4 and 10 changes the
// loss by a few percent at most.
const (
	buckets = 16 // number of quantile buckets per dense number
	// number of codes per dense number: one per bucket, one for a missing value, and one that is used until the bucket
	// edges exist
	codes         = 18
	maxDeviations = 5    // limit on a standardized number, in standard deviations
	recent        = 1024 // number of recent values from which a dense number's bucket edges are computed
	mostPairs     = 28   // maximum number of column pairs: all pairs of the 8 most useful columns
	pairColumns   = 8
	units         = 32 // number of hidden units in the network
	inBatch       = 32 // number of rows in a full batch

	// headSize is the number of inputs of the pairs learner: a bias, the score of the linear base learner (slow), and
	// one input per column pair.
	headSize = mostPairs + 2

	// mostInputs bounds the slow learner's inputs, because its cost is quadratic in their number. Above fewInputs, each
	// dense number contributes fewer inputs.
	mostInputs = 2048
	fewInputs  = 256
	// mostSolved bounds the total size of the solvers' covariance matrices, classes · inputs².
	mostSolved = 1 << 24
)

// paramLayout describes the layout of a job's parameters. It is immutable.
type paramLayout struct {
	numbers, groups int // counts of dense numbers and of sparse fields
	columns         int // total number of columns: dense numbers plus sparse fields
	per             int // inputs per dense number: 4 (value, rank, missing flag, label average), 2 (value, label average) or 1 (value)
	inputs          int // number of inputs of the slow learner
	seconds         int // number of second label averages, which are the last inputs of the slow learner (second_averages.go)
	wide            int // number of inputs of the network: the slow learner's except the second averages, plus one per pair
	classes         int // number of one-vs-rest learners: the number of classes for a multiclass label, otherwise 1
	regression      bool
	// sampleShift is the amount by which the learned log-odds exceed the true ones, because the job samples its negatives.
	sampleShift float64
	// parts is the number of base learners: four, one more with trees, and another if such a job
	// has text columns. nowSize is the number of inputs of the online ensemble: a bias, all base learners and the
	// earlier labels. servedSize is that of the served ensemble, which omits the fast learner.
	parts, nowSize, servedSize int
	ends                       int      // number of partitions with rows to train on, if the job has an end; otherwise 0
	treeGroups                 []int    // sparse fields that the trees use
	texts                      []int    // sparse fields that can have several ids per row
	fold                       uint64   // size of the id space for pairs, a power of two
	seeds                      []uint64 // hash seed of each column, derived from its name
	bucketIDs                  []uint64 // table id of each bucket, [numbers × codes]
	// plain, if true, disables the safeguards against few or unusual rows. Tests set it to compare with a reference
	// implementation that lacks them.
	plain     bool
	delay     tidemill.Delay        // the job's label.delay
	forecasts int                   // number of simple forecasts among the dense numbers (forecast.go); 0 without series
	halfLife  int64                 // half-life of the forecasts' errors, in milliseconds
	quantiles bool                  // true if the job keeps histograms of its errors (error_quantiles.go)
	offset    float64               // the job's label.offset
	earlier   []earlierLabelFeature // dense numbers that hold earlier labels; in both ensembles their inputs follow the base learners' scores

	scaled     bool // true if each series has its own scale (series_scale.go)
	groupNoise bool // true if quantiles follow the noise of a row's groups (group_noise.go)
	// nearSteps is true if the job counts labels of 0 (zero_shares.go), and corrects the forecasts of near steps (near_steps.go).
	// distanceClasses is the number of its corrections, which is 0 if the horizon is one step.
	nearSteps       bool
	distanceClasses int
	unseen          int // number of dense numbers after those that the learner sees: the summary of a series, and its near columns

	calendars []engine.Calendar // fields whose values resemble their neighbours in the year (nearby_weeks.go)

	numberOfCopy map[int]int // for each sparse field that is the categorical copy of a dense number, that number
	lagged       bool        // true if training reads label averages that are at least one label delay old (label_delay.go)
}

// hasLabelDelay reports whether the job has a label delay, so that its table rows hide their newest labels (label_delay.go).
func (p *paramLayout) hasLabelDelay() bool { return !p.delay.IsZero() }

// firstBucketingSampleSize returns the number of values from which a dense number's first bucket edges are computed.
func (p *paramLayout) firstBucketingSampleSize() int64 {
	if p.plain {
		return buckets
	}
	return buckets / 2
}

func newParamLayout(s *tidemill.Spec, shape engine.Shape) (*paramLayout, error) {
	layout, unseen := series.SimpleForecastsOf(s), 0
	if layout.HasSummary() {
		unseen = series.SummaryLen + len(layout.NearColumnNames())
		shape.Width -= unseen
		shape.DenseNames = shape.DenseNames[:shape.Width]
	}
	p := &paramLayout{numbers: shape.Width, groups: shape.Fields, columns: shape.Width + shape.Fields, per: 4, classes: 1, fold: pairIDs}
	p.sampleShift = engine.SampleShift(s)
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
		return nil, tidemill.Invalid("architecture auto has no column to learn from", "list a feature that is not a cross")
	}
	if p.inputs > mostInputs {
		return nil, tidemill.Invalid("these features make %d inputs, but architecture auto supports at most %d", "remove features, or use architecture: {kind: logistic}", p.inputs, mostInputs)
	}
	if most := mostSolved / (p.inputs * p.inputs); p.classes > max(2, most) {
		return nil, tidemill.Invalid("the label has %d classes, but with %d inputs architecture auto supports at most %d", "use architecture: {kind: softmax}", p.classes, p.inputs, max(2, most))
	}
	p.parts = boosted
	if !s.Former.NoTrees {
		p.parts++
		p.numberOfCopy = map[int]int{}
		for i, end := range s.Train.End {
			if end > 0 && (i >= len(s.Stream.Offsets) || end > s.Stream.Offsets[i]) {
				p.ends++
			}
		}
		if s.Train.Lanes > 0 { // a job that reads its partitions as one merged log has only one last batch
			p.ends = min(p.ends, 1)
		}
		for g, name := range shape.FieldNames {
			// Skip the categorical copy of a number: trees get the same information from the number's order.
			if number := slices.Index(shape.DenseNames, strings.TrimSuffix(name, "=")); number < 0 {
				p.treeGroups = append(p.treeGroups, g)
			} else {
				p.numberOfCopy[g] = number
			}
			if shape.IsMulti != nil && shape.IsMulti[g] {
				p.texts = append(p.texts, g)
			}
		}
		if len(p.texts) > 0 {
			p.parts++
		}
	}
	p.delay, p.earlier = s.Label.Delay, earlierLabelFeatures(s, shape)
	if layout != nil {
		p.forecasts, p.halfLife, p.scaled = layout.ForecastCount(), layout.BlendHalfLife(), layout.HasSummary()
		p.unseen, p.nearSteps, p.distanceClasses = unseen, !s.Former.NoNearSteps, layout.DistanceClasses()
	}
	if !s.Former.NoSecondAverages && layout == nil && p.hasRoomForSecondAverages() {
		p = p.withSecondAverages(p.groups)
	}
	if !s.Former.NoNearbyWeeks && layout == nil { // the simple forecasts of a series already follow the season
		p.calendars = shape.Calendars
	}
	p.lagged = engine.HasLaggedAverages(s)
	p.quantiles, p.offset = engine.CanPredictQuantiles(s), s.Label.Offset
	p.groupNoise = p.quantiles && !s.Former.NoGroupIntervals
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

// withoutTrees returns the plan that the job would have with tidemill.Former.NoTrees. It returns nil if p has no trees.
func (p *paramLayout) withoutTrees() *paramLayout {
	if p.parts == boosted {
		return nil
	}
	was := *p
	was.parts, was.nowSize, was.servedSize, was.treeGroups, was.texts = boosted, boosted+1, boosted, nil, nil
	was.earlier = nil
	return &was
}

// golden is 2⁶⁴ divided by the golden ratio. Multiplying by it spreads small integers over the 64-bit range.
const golden = 0x9e3779b97f4a7c15

// pairIDs is the size of the id space for pairs. Without a bound, the pairs of two id columns would grow indefinitely.
const pairIDs = 1 << 21

// columnHashForPair returns the hash that a column's code contributes to the ids of its pairs.
func (p *paramLayout) columnHashForPair(column int32, code uint64) uint64 {
	return tidemill.Mix(p.seeds[column] + code*golden)
}

// pairID combines the hashes of two columns into the id of their pair.
func (p *paramLayout) pairID(a, b uint64) uint64 { return tidemill.Mix(a*golden+b) & (p.fold - 1) }

// Indexes of the model's tables.
const (
	values = iota // a row holds [weight, label sum, fast weight] per class; with a label delay it has no fast weight
	pairs         // a row holds [Hessian sum, sum of the slow learner's residuals] per class
	words         // a row holds a word's row count and one weight per class; the table exists only if the job has text columns
)

const (
	valueDim = 3
	countDim = 2 // number of entries per class in a row of the values table, without the fast weight
	pairDim  = 2
)

// valueEntriesPerClass returns the number of entries per class in a row of the values table.
func (p *paramLayout) valueEntriesPerClass() int {
	if p.hasLabelDelay() {
		return countDim
	}
	return valueDim
}

// tableRowLen returns the length of a table's rows as the base learners see them. With a label delay, the stored rows are
// longer.
func (p *paramLayout) tableRowLen(table int) int {
	return [...]int{values: p.valueEntriesPerClass() * p.classes, pairs: pairDim * p.classes, words: 1 + p.classes}[table]
}

// storedRowLen returns the length of a table's stored rows.
func (p *paramLayout) storedRowLen(table int) int {
	if p.hasLabelDelay() {
		return engine.EpochSumUpdateRule{Lagged: p.lagged}.RowLen(p.tableRowLen(table))
	}
	return p.tableRowLen(table)
}

const (
	hidden = iota // tensor of the hidden layer's weights, [classes × wide × units]
	output        // tensor of the output weights, [classes × (units + 1)]; the last of each class is the bias
)

func (p *paramLayout) tables() []tidemill.TableSpec {
	all := []tidemill.TableSpec{{Name: "values"}, {Name: "pairs"}, {Name: "words"}}
	for t := range all {
		all[t].Dim = p.storedRowLen(t)
	}
	if len(p.texts) == 0 {
		return all[:words]
	}
	return all
}

// tableOfField returns the table that a derived field uses. The derived fields are the columns, then the pairs, then the
// texts again, then the calendars.
func (p *paramLayout) tableOfField(field int) int {
	switch {
	case field < p.columns:
		return values
	case field < p.columns+mostPairs:
		return pairs
	case field < p.firstCalendarField():
		return words
	}
	return values
}

func (p *paramLayout) tensors() []tidemill.TensorSpec {
	first := tidemill.Init{Kind: tidemill.InitNormal, Scale: float32(1 / math.Sqrt(float64(p.wide-mostPairs)))}
	return []tidemill.TensorSpec{
		{Name: "hidden", Shape: []int{p.classes, p.wide, units}, Init: first},
		{Name: "output", Shape: []int{p.classes, units + 1}},
	}
}
