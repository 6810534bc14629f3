package gate

import "math"

const (
	blockRows   = 8  // initial number of rows per block; it doubles whenever there are mostBlocks blocks
	mostBlocks  = 64 // number of blocks at which neighbouring blocks are merged in pairs
	leastBlocks = 32 // minimum number of blocks for an estimate
	lags        = 8  // number of preceding blocks with which a block may be correlated
	leastSwings = 5  // minimum number of times that the block sums must rise above their mean
	heavyRows   = 6  // a lead must remain after this many more rare, large differences against it
	maxLead     = 99 // the lead that is reported if all block sums are equal
)

// Lead measures by how many standard errors one model leads another on a stream of rows. It sums the differences of
// their losses in 32 to 63 blocks of equal length. The spread of the block sums estimates the variance of the total,
// even if neighbouring rows are correlated. Lead uses constant memory, and constant time per row. The zero value is
// ready to use. It belongs to one goroutine.
type Lead struct {
	n             int64
	sum, sq, cube float64 // sums of the differences d, of d² and of d³
	blocks        [mostBlocks]float64
	k             int     // number of full blocks
	size, in      int64   // rows per block, and rows in the unfinished block
	open          float64 // sum of the unfinished block
}

// Add adds the loss difference of one row. A positive d increases the lead.
func (l *Lead) Add(d float64) {
	if l.size == 0 {
		l.size = blockRows
	}
	l.n++
	l.sum += d
	l.sq += d * d
	l.cube += d * d * d
	l.open += d
	if l.in++; l.in < l.size {
		return
	}
	l.blocks[l.k] = l.open
	l.k++
	l.in, l.open = 0, 0
	if l.k == mostBlocks {
		for i := range mostBlocks / 2 {
			l.blocks[i] = l.blocks[2*i] + l.blocks[2*i+1]
		}
		l.k, l.size = mostBlocks/2, 2*l.size
	}
}

// N returns the number of rows added.
func (l *Lead) N() int64 { return l.n }

// Whole reports whether the last row completed a block. The lead is tested only at these points.
func (l *Lead) Whole() bool { return l.in == 0 && l.n > 0 }

// Errors returns the lead in standard errors of a normal distribution. It is negative if the model trails, and 0 if it
// cannot be estimated yet. swings counts how often the block sums rose above their mean. With fewer than leastSwings,
// one or two bursts dominate the sum, and the lead is unreliable.
func (l *Lead) Errors() (lead float64, swings int) {
	if l.k < leastBlocks || l.sq == 0 {
		return 0, 0
	}
	b, k := l.blocks[:l.k], float64(l.k)
	sum, variance := l.variance()
	mean := sum / k
	if variance < 1e-12*sum*sum {
		return math.Copysign(maxLead, sum), leastSwings
	}
	if variance == 0 {
		return 0, 0
	}
	for i := 1; i < len(b); i++ {
		if b[i-1] <= mean && b[i] > mean {
			swings++
		}
	}
	// Allow for a few more of the rare, large differences that count against the lead.
	heavy := max(0, -math.Copysign(l.cube, l.cube*sum)/l.sq)
	t := max(0, math.Abs(sum)-heavyRows*heavy) / math.Sqrt(variance)
	return math.Copysign(math.Sqrt((k-1)*math.Log1p(t*t/(k-1))), sum), swings
}

// variance returns the sum of the full blocks, and an estimate of its variance that allows for correlated blocks.
func (l *Lead) variance() (sum, variance float64) {
	b, k := l.blocks[:l.k], float64(l.k)
	for _, v := range b {
		sum += v
	}
	mean := sum / k
	var own, all float64 // the blocks' variance: own ignores their autocovariances, and all includes them
	for j := range lags + 1 {
		c := 0.0
		for i := j; i < len(b); i++ {
			c += (b[i] - mean) * (b[i-j] - mean)
		}
		if j == 0 {
			own, all = c, c
		} else {
			all += 2 * (1 - float64(j)/(lags+1)) * c
		}
	}
	return sum, max(own, all*k/(k-lags)) * k / (k - 1)
}

// intervalErrors is the half width of Margin in standard errors. It exceeds the normal distribution's 1.96, because the variance is
// estimated from few blocks.
const intervalErrors = 2.2

// Margin returns the half width of a 95 % confidence interval for the sum of all differences. Unlike Errors, it is meant to be read once,
// after the last row. ok is false if there are too few rows.
func (l *Lead) Margin() (margin float64, ok bool) {
	if l.k < leastBlocks {
		return 0, false
	}
	_, variance := l.variance()
	return intervalErrors * math.Sqrt(variance*float64(l.n)/float64(l.n-l.in)), true
}

// logTestSpan is the logarithm of the ratio between the row counts at the last and the first test of a lead. It is
// chosen so that an error probability of 0.01 needs 3.4 standard errors, the threshold used in the simulations.
const logTestSpan = 2.42

// requiredLead returns the lead, in standard errors, that keeps the error probability at alpha under repeated testing. It is
// rounded up to one decimal. least is the number of rows at the first test; an earlier first test means more tests, and
// so a higher threshold.
func requiredLead(alpha float64, least int64) float64 {
	span := logTestSpan + math.Log(max(1, defaultRows/float64(max(least, provisionalRows))))
	low, high := 1.0, 10.0
	for range 24 {
		z := (low + high) / 2
		crossing := math.Exp(-z*z/2) / math.Sqrt(2*math.Pi) * ((z-1/z)*span/2 + 1/z)
		if crossing > alpha/2 {
			low = z
		} else {
			high = z
		}
	}
	return math.Ceil(high*10-1e-6) / 10
}

func isFinite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }
