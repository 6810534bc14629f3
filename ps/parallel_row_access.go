package ps

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/system/cores"
	"github.com/tidemill/tidemill/ps/optim"
)

// Shards have no common state, so one request can process several shards in parallel while it holds the job's lock.
// Workers send ids sorted by shard. Splitting the ids at a few shard boundaries therefore gives each processor its
// share.

const (
	// shareRows is the minimum number of a request's ids in one parallel task (a share). It makes the task's work much
	// larger than the cost of waking a goroutine.
	shareRows = 256
	// maxShares is the maximum number of parallel tasks (shares) into which a table's ids are split, and sharesEach the
	// maximum per processor. With several tasks per processor, a late or slow processor simply takes fewer.
	maxShares  = 32
	sharesEach = 8
)

// parallelIDRanges divides a table's ids into n parts; part i is ids[cuts[i]:cuts[i+1]]. For a write, no shard has ids in two
// parts. There is only one part if the ids are few, or if the ids of a write are not sorted by shard.
type parallelIDRanges struct {
	n    int
	cuts [maxShares + 1]int
}

// jobShape holds the sizes that a request needs to split its ids before it takes the job's lock.
type jobShape struct {
	shards int
	model  *model.Model
}

// values returns the number of values in the rows of the given ids and in the dense tensors.
func (s *jobShape) values(tables [][]uint64) (n int) {
	l := &s.model.Layout
	for t := range min(len(tables), len(l.Tables)) {
		n += len(tables[t]) * l.Tables[t].Dim
	}
	for k := range l.Tensors {
		n += l.Tensors[k].Len()
	}
	return n
}

// splitRequest is splitTableIDs for a request to the job. It leaves the ids whole if the request is not worth sharing.
func (j *job) splitRequest(to []parallelIDRanges, tables [][]uint64, written bool) []parallelIDRanges {
	v := 1
	if s := j.shape.Load(); s != nil && engine.WorthSharing(s.values(tables)) {
		v = s.shards
	}
	return splitTableIDs(to, tables, v, written)
}

// splitTableIDs splits each table's ids into ranges for parallel processing, and appends the result for each table to its first
// argument. v is the job's number of shards, and the argument written is true if the rows will be updated. It may scan
// all ids, so call it before taking the job's lock.
func splitTableIDs(to []parallelIDRanges, tables [][]uint64, v int, written bool) []parallelIDRanges {
	for _, ids := range tables {
		to = append(to, parallelIDRanges{})
		to[len(to)-1].split(ids, v, written)
	}
	return to
}

func (s *parallelIDRanges) split(ids []uint64, v int, written bool) {
	s.n, s.cuts[1] = 1, len(ids)
	most := min(maxShares, len(ids)/shareRows, sharesEach*cores.Count())
	if most < 2 || v < 2 || cores.Count() == 1 {
		return
	}
	if written && !isSortedByShard(ids, v) {
		return
	}
	n := 1
	for ; n < most; n++ {
		// The next share starts at the next shard boundary. A read may be split anywhere, so the order of its ids is
		// not checked.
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

// isSortedByShard reports whether ids are sorted by shard.
func isSortedByShard(ids []uint64, v int) bool {
	last, falls := 0, 0
	for _, id := range ids {
		shard := tidemill.ShardOf(id, v)
		last, falls = shard, falls|(shard-last)
	}
	return falls >= 0
}

// parallelFor calls f(0) to f(n-1), on at most one goroutine per processor, and returns when all calls have returned. The
// calling goroutine runs every call that no other has started, so it never waits for a goroutine that has not been
// scheduled. A panic in f is raised again in the caller. The task group is published in shared, so that other
// goroutines can help.
func parallelFor(shared *atomic.Pointer[taskGroup], n int, f func(i int)) {
	helpers := min(n, cores.Count()) - 1
	if helpers < 1 {
		for i := range n {
			f(i)
		}
		return
	}
	g := &taskGroup{f: f, n: int32(n), done: make(chan struct{}), lanes: make([]taskRange, helpers+1)}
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

// taskGroup is the state of one call of parallel. The tasks are divided into one lane per processor, and a goroutine
// that has finished its lane steals from the others. A push updates the rows of the preceding pull in the same order,
// so most of a lane's rows are still in its processor's cache.
type taskGroup struct {
	f        func(i int)
	n        int32
	lanes    []taskRange
	ended    atomic.Int32
	done     chan struct{} // closed when all tasks have ended
	panicked atomic.Pointer[any]
}

// taskRange is a contiguous range of the tasks of a taskGroup.
type taskRange struct {
	begun atomic.Int32
	_     [60]byte // pads each lane to its own cache line
}

// startLanes gives each processor the lane that it works on first. It relies on sync.Pool almost always returning an
// item to the processor that put it there.
var (
	startLanes = sync.Pool{New: func() any {
		seat := int(startLaneCount.Add(1))
		return &seat
	}}
	startLaneCount atomic.Int32
)

func (g *taskGroup) work() {
	seat := startLanes.Get().(*int)
	defer startLanes.Put(seat)
	lanes := len(g.lanes)
	for k := range lanes {
		l := (*seat + k) % lanes
		first, end := l*int(g.n)/lanes, (l+1)*int(g.n)/lanes
		for {
			i := first + int(g.lanes[l].begun.Add(1)) - 1
			if i >= end {
				break
			}
			g.runTask(i)
			if g.ended.Add(1) == g.n {
				close(g.done)
			}
		}
	}
}

func (g *taskGroup) runTask(i int) {
	defer func() {
		if p := recover(); p != nil {
			kept := p // only this copy escapes to the heap, so a call without a panic allocates nothing
			g.panicked.CompareAndSwap(nil, &kept)
		}
	}()
	g.f(i)
}

// readRowsInParallel runs readRows on each of the given parts of the ids, in parallel. It also runs additional tasks, by calling
// other(i) for each i in [0, others). The caller holds mu.
func (j *job) readRowsInParallel(t int, dst []float32, ids []uint64, parts *parallelIDRanges, rows []int32, others int, other func(i int)) bool {
	dim := j.model.Layout.Tables[t].Dim
	var missing atomic.Bool
	j.forEachIDRange(parts, others, other, func(lo, hi int) {
		if !j.readRows(t, dst[lo*dim:hi*dim], ids[lo:hi], rows[lo:hi]) {
			missing.Store(true)
		}
	})
	return !missing.Load()
}

// updateRowsInParallel runs updateRows on each of the given parts of the ids, in parallel. It also runs additional tasks, by
// calling other(i) for each i in [0, others). The caller holds mu.
func (j *job) updateRowsInParallel(t int, ids []uint64, parts *parallelIDRanges, grads []float32, rows []int32, scale float32, before, k int64, others int, other func(i int)) {
	dim := j.model.Layout.Tables[t].Dim
	j.forEachIDRange(parts, others, other, func(lo, hi int) {
		var some []int32
		if rows != nil {
			some = rows[lo:hi]
		}
		j.updateRows(t, ids[lo:hi], grads[lo*dim:hi*dim], some, scale, before, k)
	})
}

// forEachIDRange calls f with the bounds of each part of a table's ids. It also runs additional tasks, by calling other(i)
// for each i in [0, others). The calls run in parallel if there are several parts. The caller holds mu.
func (j *job) forEachIDRange(parts *parallelIDRanges, others int, other func(i int), f func(lo, hi int)) {
	n := parts.n
	if parts.cuts[n] >= 2*shareRows { // enough ids for several parts, whatever the number of processors
		defer j.excludeFromSerialTime(time.Now())
	}
	if n == 1 {
		f(0, parts.cuts[1])
		for i := range others {
			other(i)
		}
		return
	}
	parallelFor(&j.sharing, n+others, func(i int) {
		if i < n {
			f(parts.cuts[i], parts.cuts[i+1])
		} else {
			other(i - n)
		}
	})
}

// pulledRowNumbers holds the row numbers that the last pull found, indexed by partition and table. The following push has the
// same ids in the same order (for a page table, a prefix of them), so it can skip the index lookup. A hint may be
// outdated, so its user must compare the id.
type pulledRowNumbers [][][]int32

// bufferForPull returns the buffer in which a pull of n ids from table t stores its row numbers.
func (p *pulledRowNumbers) bufferForPull(partition, t, n int) []int32 {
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

// forPush returns the row numbers that the last pull found, for a push of n ids to a table with the given optimizer
// rule. It returns nil if the partition's last pull was for other ids, as happens when a worker pulls for several of
// its batches at once.
func (p pulledRowNumbers) forPush(partition, t, n int, rule optim.Rule) []int32 {
	if partition >= len(p) || t >= len(p[partition]) {
		return nil
	}
	rows := p[partition][t]
	if _, pages := rule.(optim.Latest); len(rows) == n || pages && len(rows) > n {
		return rows[:n]
	}
	return nil
}
