package auto

// # Stored form: delta
//
//   - format (u64): 2
//   - rows, unset, choice (u64 each): number of rows in the batch; 1 if a regression had seen no label yet; the choice of pairs that the
//     batch was computed with
//   - total (f64): sum of the rows' weights as they are in the stream
//   - numbers, labels, weights (rows · N f32, rows f32, rows f64): the rows' values; weights are relative to an average row
//   - gains (u64 n, n f64): n is 0, or there is one gain per column
//   - head, K times; absent if unset is 1 (2 f64, rows · 4 f32): variance and deviation of labels; the scores of the parts, row by row
//   - twice: u64, f64, f64s: once for the inputs and once for the pairs: a flag, the information, and vectors. If the flag is 1, there is
//     one vector per row. If it is 0, there are three: the sum of weight · residual · x, one representative row, and the sum of weight · x²

// stateUpdate is the update that one batch sends to the home shard, the parameter shard that holds the learned state.
type stateUpdate struct {
	rows    int
	unset   bool // true if a regression had seen no label yet; the delta then carries only the rows' data, and no scores
	final   bool // true for a partition's last batch, in a job that has trees and an end
	choice  int64
	sampled int                // stateForSteppers.sampleWeight; if it is 0, the batch has no sums for the solvers and no scores of the network
	total   float64            // sum of the rows' original weights
	numbers []float32          // dense numbers, [rows × numbers]
	labels  []float32          // label of each row
	weights []float64          // weight of each row, relative to the average row
	gains   []float64          // loss that each column's label average saves on its own; empty once the column pairs are final
	rare    []float64          // two sums for each sparse field (addRareValueSums); empty in a young job
	codes   []uint32           // category codes of the fields that the trees use, [rows × treeGroups]
	heads   []classStateUpdate // the update for each class; not encoded if the regression had seen no label yet

	// time is the median event time of the rows, or engine.NoTime. partition is engine.Inputs.Partition. Both are used
	// only with a label delay.
	time      int64
	partition int
	// The following fields are used only with series. blend holds the sums of all rows of the batch; the other fields
	// of a delta describe only those that are trained on.
	blend forecastBlendState
	bases []float32 // base of each row, which has been subtracted from its label
	past  []float32 // scores of the base learners named slow and pairs with their past weights, [rows × 2]

	scaled scaledUpdate // with scaled series, bases and labels are in each row's unit
}

// classStateUpdate is the part of a delta that belongs to one class.
type classStateUpdate struct {
	info, sd, prior float64   // label statistics with which the batch was computed (see classFittedWeights)
	scores          []float32 // scores of the base learners, [rows × parts]
	averages        []float32 // label averages of the fields that the trees use, [rows × treeGroups]
	slow            sums
	pairs           sums
}

// The type sums holds a batch's input to a solver, in one of two forms. If sums.every is true, x holds the inputs of
// each row. Otherwise x holds three vectors: the sum of weight·residual·x, one representative row, and the sum of
// weight·x². In that case info is the representative row's Hessian times the batch's total weight.
type sums struct {
	every bool
	x     []float64 // n solver inputs for each row, or three summary vectors of length n
	info  float64
}

func (s *sums) encodeOrDecode(c *codec, rows, n int) {
	c.flag(&s.every)
	c.float(&s.info)
	if s.every {
		c.resizedFloats(&s.x, rows*n)
	} else {
		c.resizedFloats(&s.x, 3*n)
	}
}

// mostRows is the maximum number of rows in a delta.
const mostRows = 1 << 20

func (d *stateUpdate) encodeOrDecode(p *paramLayout, c *codec) {
	if c.reviewed {
		c.boundedCount(&d.sampled, sampleOneIn)
		c.resizedFloats(&d.rare, 2*p.groups)
	} else {
		d.sampled, d.rare = 1, d.rare[:0]
	}
	c.boundedCount(&d.rows, mostRows)
	c.flag(&d.unset)
	c.int64(&d.choice)
	c.float(&d.total)
	c.resizedFloats32(&d.numbers, d.rows*p.numbers)
	c.resizedFloats32(&d.labels, d.rows)
	c.resizedFloats(&d.weights, d.rows)
	n := len(d.gains)
	c.boundedCount(&n, p.columns)
	if n != 0 && n != p.columns && c.err == nil {
		c.err = corruptError("the number of gains does not match the number of columns")
	}
	c.resizedFloats(&d.gains, n)
	c.resizedUint32s(&d.codes, d.rows*len(p.treeGroups))
	if p.parts > boosted {
		c.flag(&d.final)
	}
	if p.hasLabelDelay() {
		c.int64(&d.time)
		c.boundedCount(&d.partition, mostClocks)
	}
	if p.forecasts > 0 {
		d.blend.encodeOrDecode(c, p.forecasts)
		c.resizedFloats32(&d.bases, d.rows)
		c.resizedFloats32(&d.past, 2*d.rows)
	}
	if p.scaled {
		d.scaled.encodeOrDecode(p, c, d.rows)
	}
	if d.unset || d.rows == 0 || c.err != nil {
		return
	}
	for len(d.heads) < p.classes {
		d.heads = append(d.heads, classStateUpdate{})
	}
	for k := range d.heads {
		h := &d.heads[k]
		c.float(&h.info)
		c.float(&h.sd)
		c.float(&h.prior)
		c.resizedFloats32(&h.scores, d.rows*p.parts)
		c.resizedFloats32(&h.averages, d.rows*len(p.treeGroups))
		if d.sampled > 0 {
			h.slow.encodeOrDecode(c, d.rows, p.inputs)
			h.pairs.encodeOrDecode(c, d.rows, headSize)
		}
	}
}

// Indexes of the base learners, in the order in which a delta stores their scores.
const (
	slow = iota
	paired
	fast
	network
	boosted
	worded
	mostParts
)
