package gate

import "math"

const (
	blockRows   = 8  // of the first blocks; doubled whenever there are mostBlocks
	mostBlocks  = 64 // kept
	leastBlocks = 32 // that tell anything
	lags        = 8  // blocks that one is taken to go with
	leastSwings = 5  // times that blocks rise above their mean
	heavyRows   = 6  // of the rare heavy ones that speak against a lead
	certain     = 99 // the lead where every block says the same
)

// Lead says by how many standard errors one model leads another on a stream of rows. It adds up
// the differences of their losses in 32 to 63 blocks of equal length, whose spread tells how far the whole sum
// wanders by chance, however rows depend on their neighbours. It takes constant memory and constant time
// a row. The zero value is ready to use and belongs to one goroutine.
type Lead struct {
	n             int64
	sum, sq, cube float64 // of d, d² and d³
	blocks        [mostBlocks]float64
	k             int     // full blocks
	size, in      int64   // rows of a block, and those in the open one
	open          float64 // its sum
}

// Add takes the difference of one row: positive where it speaks for the leader.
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

// N is the number of rows.
func (l *Lead) N() int64 { return l.n }

// Whole reports whether the last row has completed a block: the only moments at which it is looked at.
func (l *Lead) Whole() bool { return l.in == 0 && l.n > 0 }

// Errors returns the lead in standard errors, as a normal distribution has them; it is negative for who trails, and 0
// where it cannot be told. swings counts how often the blocks rose above their mean: below leastSwings one or two bursts
// decide everything, and the lead is not to be trusted.
func (l *Lead) Errors() (lead float64, swings int) {
	if l.k < leastBlocks || l.sq == 0 {
		return 0, 0
	}
	b, k := l.blocks[:l.k], float64(l.k)
	sum, variance := l.variance()
	mean := sum / k
	if variance < 1e-12*sum*sum {
		return math.Copysign(certain, sum), leastSwings
	}
	if variance == 0 {
		return 0, 0
	}
	for i := 1; i < len(b); i++ {
		if b[i-1] <= mean && b[i] > mean {
			swings++
		}
	}
	// What if a few more of the heavy rows had come that are on the other side?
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
	var own, all float64 // how blocks vary, and how each goes with those before it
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

// looks is the logarithm of how far apart the first and the last looks at a test are, in rows: such that an error
// probability of 0.01 asks for the 3.4 standard errors that the simulations were made with.
const looks = 2.42

// needed returns the standard errors that prove something, with the probability alpha of being wrong however often one
// looks, rounded up to one decimal. Who looks first after fewer rows than usual (least) looks more often, and needs more.
func needed(alpha float64, least int64) float64 {
	looks := looks + math.Log(max(1, defaultRows/float64(max(least, provisionalRows))))
	low, high := 1.0, 10.0
	for range 24 {
		z := (low + high) / 2
		crossing := math.Exp(-z*z/2) / math.Sqrt(2*math.Pi) * ((z-1/z)*looks/2 + 1/z)
		if crossing > alpha/2 {
			low = z
		} else {
			high = z
		}
	}
	return math.Ceil(high*10-1e-6) / 10
}

func finite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }
