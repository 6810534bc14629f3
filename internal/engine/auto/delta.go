package auto

// delta is what one batch says to the home shard.
type delta struct {
	rows    int
	unset   bool // made before a regression had a label: of its rows only what they are counts
	final   bool // the last batch of a partition, in a job with trees that ends
	choice  int64
	total   float64   // of the rows' own weights
	numbers []float32 // [rows × numbers]
	labels  []float32 // [rows]
	weights []float64 // [rows], as the learner took them
	gains   []float64 // [columns]: how much loss each saves by itself; none once pairs are settled
	codes   []uint32  // [rows × told], the categories of groups that trees see
	heads   []said    // by class; none of an unset one

	// Under an embargo: the median event time of the rows or engine.NoTime, and engine.Inputs.Partition.
	time      int64
	partition int
}

// said is a delta's part for one class.
type said struct {
	info, sd, prior float64   // that the batch had
	scores          []float32 // [rows × parts]
	averages        []float32 // [rows × told]: label averages
	slow            sums
	pairs           sums
}

// sums are what a solver takes: every row, or of all of them the sum of weight·miss·x, then one row that stands for all,
// with their information together, then the sum of weight·x².
type sums struct {
	every bool
	x     []float64 // [rows × n] or [3 × n]
	info  float64
}

func (s *sums) walk(c *codec, rows, n int) {
	c.flag(&s.every)
	c.float(&s.info)
	if s.every {
		c.sized(&s.x, rows*n)
	} else {
		c.sized(&s.x, 3*n)
	}
}

// mostRows bounds a delta's.
const mostRows = 1 << 20

func (d *delta) walk(p *plan, c *codec) {
	c.count(&d.rows, mostRows)
	c.flag(&d.unset)
	c.whole(&d.choice)
	c.float(&d.total)
	c.sized32(&d.numbers, d.rows*p.numbers)
	c.sized32(&d.labels, d.rows)
	c.sized(&d.weights, d.rows)
	n := len(d.gains)
	c.count(&n, p.columns)
	if n != 0 && n != p.columns && c.err == nil {
		c.err = corrupt("gains of other columns")
	}
	c.sized(&d.gains, n)
	c.sizedWords(&d.codes, d.rows*len(p.told))
	if p.parts > boosted {
		c.flag(&d.final)
	}
	if p.embargo() {
		c.whole(&d.time)
		c.count(&d.partition, mostClocks)
	}
	if d.unset || d.rows == 0 || c.err != nil {
		return
	}
	for len(d.heads) < p.classes {
		d.heads = append(d.heads, said{})
	}
	for k := range d.heads {
		h := &d.heads[k]
		c.float(&h.info)
		c.float(&h.sd)
		c.float(&h.prior)
		c.sized32(&h.scores, d.rows*p.parts)
		c.sized32(&h.averages, d.rows*len(p.told))
		h.slow.walk(c, d.rows, p.inputs)
		h.pairs.walk(c, d.rows, headSize)
	}
}

// Parts, as a delta has their scores.
const (
	slow = iota
	paired
	fast
	network
	boosted
	worded
	mostParts
)
