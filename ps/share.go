package ps

import (
	"runtime"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/ps/optim"
)

// Shards share nothing, so what one request asks of several can be done at the same time while the
// job's lock is held. Workers send ids in the order of their shards; then every shard's are
// together, and a few cuts between shards give each processor its share.

const (
	// shareRows is how many ids one share has at least: enough for the time that it takes to be far
	// above that of waking somebody.
	shareRows = 256
	// mostShares is how many shares there are at most, and sharesEach how many for each processor: one that comes
	// late, or is slower, takes fewer of them.
	mostShares = 32
	sharesEach = 8
)

// shares are n parts of a table's ids: part i is ids[cuts[i]:cuts[i+1]]. Of what is written no shard has ids in two of them: there is
// one part where the ids are not in the order of their shards, or few.
type shares struct {
	n    int
	cuts [mostShares + 1]int
}

// share appends the shares of each table's ids, of a job with v shards; written says that their rows are not only read. It may go over all
// ids, so it is for the time before the job's lock is taken.
func share(to []shares, tables [][]uint64, v int, written bool) []shares {
	for _, ids := range tables {
		to = append(to, shares{})
		to[len(to)-1].find(ids, v, written)
	}
	return to
}

func (s *shares) find(ids []uint64, v int, written bool) {
	s.n, s.cuts[1] = 1, len(ids)
	most := min(mostShares, len(ids)/shareRows, sharesEach*runtime.GOMAXPROCS(0))
	if most < 2 {
		return
	}
	if written && !byShard(ids, v) {
		return
	}
	n := 1
	for ; n < most; n++ {
		// The next share begins with the next shard. Rows that are only read may be cut anywhere, so their order is not checked.
		from := max(n*len(ids)/most, s.cuts[n-1]+1)
		shard := tidemill.ShardOf(ids[from-1], v)
		at := from + sort.Search(len(ids)-from, func(i int) bool { return tidemill.ShardOf(ids[from+i], v) > shard })
		if at == len(ids) {
			break
		}
		s.cuts[n] = at
	}
	s.n, s.cuts[n] = n, len(ids)
}

// byShard reports whether ids are in the order of their shards.
func byShard(ids []uint64, v int) bool {
	last, falls := 0, 0
	for _, id := range ids {
		shard := tidemill.ShardOf(id, v)
		last, falls = shard, falls|(shard-last)
	}
	return falls >= 0
}

// together calls f for 0 to n-1, on as many goroutines as there are processors to run them, and
// returns when all calls have. The caller's own does whatever no other has begun, so it never waits for one
// that has not been given a processor. A panic of f is the caller's. Whoever finds the call in shared may help.
func together(shared *atomic.Pointer[gang], n int, f func(i int)) {
	helpers := min(n, runtime.GOMAXPROCS(0)) - 1
	if helpers < 1 {
		for i := range n {
			f(i)
		}
		return
	}
	g := &gang{f: f, n: int32(n), done: make(chan struct{}), lanes: make([]lane, helpers+1)}
	shared.Store(g)
	for range helpers {
		go g.work()
	}
	g.work()
	shared.Store(nil)
	<-g.done
	if p := g.panicked.Load(); p != nil {
		panic(*p)
	}
}

// gang is a call of together. Its calls of f are in as many lanes as there are processors: one that has done its
// own takes from the others'. A push touches the rows of the pull before it in the same order, so most of them are in
// the caches of the processor that comes for them.
type gang struct {
	f        func(i int)
	n        int32
	lanes    []lane
	ended    atomic.Int32
	done     chan struct{} // closed when all have ended
	panicked atomic.Pointer[any]
}

// lane is a contiguous part of a gang's calls.
type lane struct {
	begun atomic.Int32
	_     [60]byte // a cache line for each
}

// seats hold the lane that whoever runs on a processor begins with. A pool gives back what was put into it on the
// same processor, nearly always.
var (
	seats = sync.Pool{New: func() any {
		seat := int(seated.Add(1))
		return &seat
	}}
	seated atomic.Int32
)

func (g *gang) work() {
	seat := seats.Get().(*int)
	defer seats.Put(seat)
	lanes := len(g.lanes)
	for k := range lanes {
		l := (*seat + k) % lanes
		first, end := l*int(g.n)/lanes, (l+1)*int(g.n)/lanes
		for {
			i := first + int(g.lanes[l].begun.Add(1)) - 1
			if i >= end {
				break
			}
			g.call(i)
			if g.ended.Add(1) == g.n {
				close(g.done)
			}
		}
	}
}

func (g *gang) call(i int) {
	defer func() {
		if p := recover(); p != nil {
			kept := p // what escapes is allocated only here
			g.panicked.CompareAndSwap(nil, &kept)
		}
	}()
	g.f(i)
}

// readTable is readRows, by shares. others calls of other are made beside them. mu is held.
func (j *job) readTable(t int, dst []float32, ids []uint64, parts *shares, rows []int32, others int, other func(i int)) bool {
	dim := j.model.Layout.Tables[t].Dim
	var missing atomic.Bool
	j.byShares(parts, others, other, func(lo, hi int) {
		if !j.readRows(t, dst[lo*dim:hi*dim], ids[lo:hi], rows[lo:hi]) {
			missing.Store(true)
		}
	})
	return !missing.Load()
}

// updateTable is updateRows, by shares. others calls of other are made beside them. mu is held.
func (j *job) updateTable(t int, ids []uint64, parts *shares, grads []float32, rows []int32, scale float32, before, k int64, others int, other func(i int)) {
	dim := j.model.Layout.Tables[t].Dim
	j.byShares(parts, others, other, func(lo, hi int) {
		var some []int32
		if rows != nil {
			some = rows[lo:hi]
		}
		j.updateRows(t, ids[lo:hi], grads[lo*dim:hi*dim], some, scale, before, k)
	})
}

// byShares calls f for each of parts, and other for 0 to others-1. mu is held.
func (j *job) byShares(parts *shares, others int, other func(i int), f func(lo, hi int)) {
	n := parts.n
	if n == 1 {
		f(0, parts.cuts[1])
		for i := range others {
			other(i)
		}
		return
	}
	together(&j.sharing, n+others, func(i int) {
		if i < n {
			f(parts.cuts[i], parts.cuts[i+1])
		} else {
			other(i - n)
		}
	})
}

// places are the row numbers that the last pull of each partition found, by table: its push names the
// same ids in the same order, or of pages the first ones, and need not look them up again. They are hints: whoever uses one
// compares the id.
type places [][][]int32

// begin makes room for n ids of a table and returns it: what a pull finds goes there.
func (p *places) begin(partition, t, n int) []int32 {
	for len(*p) <= partition {
		*p = append(*p, nil)
	}
	for len((*p)[partition]) <= t {
		(*p)[partition] = append((*p)[partition], nil)
	}
	rows := &(*p)[partition][t]
	*rows = slices.Grow((*rows)[:0], n)[:n]
	return *rows
}

// of returns the row numbers for a push of n ids to a table with the given rule, or nil if the partition's last pull was of other
// ids, as it is when a worker pulls for several lanes at once.
func (p places) of(partition, t, n int, rule optim.Rule) []int32 {
	if partition >= len(p) || t >= len(p[partition]) {
		return nil
	}
	rows := p[partition][t]
	if _, pages := rule.(optim.Latest); len(rows) == n || pages && len(rows) > n {
		return rows[:n]
	}
	return nil
}
