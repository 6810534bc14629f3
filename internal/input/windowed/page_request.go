package windowed

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// Asked holds the state of a batch whose pages are on parameter servers. Ask lists the pages that it needs, and Answer
// computes the columns from them. The buffers are reused for the next batch.
type Asked struct {
	batchState
	// Cores provides extra CPU cores for Answer. If it is nil, Answer runs only on the calling goroutine.
	Cores *engine.Cores
	// IDs lists, for each table, the distinct ids of the pages that the rows read. The pages that rows are added to
	// come first.
	IDs [][]uint64
	// Written lists, for each table, the indexes in IDs of the pages that Answer changed, in ascending order. It omits
	// pages for which the table has no space.
	Written [][]int32
	// Clock is the median event time of the rows in Unix milliseconds, or 0 if there are no rows.
	Clock int64
	// Earliest is the earliest event time of the rows in Unix milliseconds, or 0 if there are no rows.
	Earliest int64
	// Earlier is set by the caller before Ask. It holds the rows that precede the batch in its round, and that the pages
	// do not include yet. It needs only the columns that Plan.SourceColumnNames lists, and is nil if there are no such rows.
	Earlier arrow.RecordBatch

	earlier    earlierLaneRows
	hasEarlier bool // whether Earlier was set in the last call of Ask
	partition  int
	sets       []pageIDSet
	last       []int32 // index in Asked.IDs of the page that each row is added to, by group and row
	before     []int32 // indexes in Asked.IDs of the earlier pages that each row reads, by group, row and page
	begin      []int   // start of each group's entries in Asked.before
	moved      [][]int32
	ordered    []uint64
	own        []int // for each table, the number of leading entries in IDs that rows are added to
	sample     []int64
	// known holds, for each page that rows are added to, 1 plus the position in Asked.before at which its earlier pages
	// are listed. It is 0 if they are not listed yet.
	known   []int32
	scratch []tileComputeScratch // scratch space, one entry per goroutine
}

// Ask reads rows from a partition's log, and lists in a.IDs the pages that they need. Every row must have a time. The
// pages to update and the pages that are only read are each sorted by shard, which is the fastest order for a parameter
// server.
func (p *Plan) Ask(a *Asked, partition int, rows arrow.RecordBatch, shards int) error {
	a.Trains = true
	if err := p.extractInputs(&a.batchState, rows); err != nil {
		return err
	}
	if a.IDs == nil {
		a.IDs, a.Written, a.own, a.sets = make([][]uint64, len(p.tables)), make([][]int32, len(p.tables)), make([]int, len(p.tables)), make([]pageIDSet, len(p.groups))
		a.moved, a.begin = make([][]int32, len(p.tables)), make([]int, len(p.groups)+1)
	}
	a.partition, a.last, a.before = partition, a.last[:0], a.before[:0]
	for t := range a.IDs {
		a.IDs[t] = a.IDs[t][:0]
	}
	mix := pageIDSaltForPartition(partition)
	for k := range p.groups {
		g, keys := &p.groups[k], a.groups[k].keys
		a.sets[k].reset(len(a.times))
		for i, ms := range a.times {
			a.last = append(a.last, a.sets[k].findOrAdd(&a.IDs[g.table], pageID(keys[i], p.pageSpanAtTime(&a.batchState, k, ms).own)^mix))
		}
	}
	for t := range a.own {
		a.own[t] = len(a.IDs[t])
	}
	for k := range p.groups {
		a.begin[k] = len(a.before)
		if p.groups[k].readsPagesBeforeAddingRow() {
			p.listLabelPages(a, k, mix)
		} else {
			p.listReadOnlyPages(a, k, mix)
		}
	}
	a.begin[len(p.groups)] = len(a.before)
	a.hasEarlier = a.Earlier != nil
	if a.hasEarlier {
		if err := p.listPagesForEarlierLaneRows(a, a.Earlier); err != nil {
			return err
		}
	}
	p.sortPagesByShard(a, shards)
	p.askForAllSizes(a)
	a.setClockAndEarliestTime()
	return nil
}

// listReadOnlyPages lists, for each row, the pages of group k that the row's windows cover besides the page that it is
// added to. Rows that are added to the same tile of the same page share these pages.
func (p *Plan) listReadOnlyPages(a *Asked, k int, mix uint64) {
	g, keys, own := &p.groups[k], a.groups[k].keys, a.last[k*len(a.times):]
	a.known = resize(a.known, a.own[g.table])
	clear(a.known)
	tile, since := int64(0), 0 // entries of a.known below the variable since belong to another tile and are stale
	for i, ms := range a.times {
		x := a.pageRangeAt(k, g, ms)
		if x.tile != tile || i == 0 {
			tile, since = x.tile, len(a.before)+1
		}
		if x.readOnlyPageCount() == 0 {
			continue
		}
		if at := int(a.known[own[i]]); at >= since {
			a.before = append(a.before, a.before[at-1:][:x.readOnlyPageCount()]...)
			continue
		}
		a.known[own[i]] = int32(len(a.before) + 1)
		for n := range x.readOnlyPageCount() {
			a.before = append(a.before, a.sets[k].findOrAdd(&a.IDs[g.table], pageID(keys[i], x.page(n))^mix))
		}
	}
}

// sortPagesByShard sorts the page ids by shard, and updates the indexes that refer to them.
func (p *Plan) sortPagesByShard(a *Asked, shards int) {
	for t, ids := range a.IDs {
		a.moved[t] = resize(a.moved[t], len(ids))
		a.sortIDsByShard(a.moved[t], ids, 0, a.own[t], shards)
		a.sortIDsByShard(a.moved[t], ids, a.own[t], len(ids), shards)
	}
	n := len(a.times)
	for k := range p.groups {
		moved := a.moved[p.groups[k].table]
		for _, places := range [][]int32{a.last[k*n : (k+1)*n], a.before[a.begin[k]:a.begin[k+1]]} {
			for i, place := range places {
				places[i] = moved[place]
			}
		}
	}
	if a.hasEarlier {
		a.earlier.remapPageIndexes(p, a)
	}
}

// sortIDsByShard sorts ids[from:to] by shard, and records each id's new index in the slice moved.
func (a *Asked) sortIDsByShard(moved []int32, ids []uint64, from, to, shards int) {
	var few [tidemill.DefaultShards + 1]int32
	next := few[:]
	if shards > len(few)-1 {
		next = make([]int32, shards+1)
	}
	for i, id := range ids[from:to] {
		s := tidemill.ShardOf(id, shards)
		moved[from+i] = int32(s)
		next[s+1]++
	}
	for s := range shards {
		next[s+1] += next[s]
	}
	a.ordered = append(a.ordered[:0], ids[from:to]...)
	for i, id := range a.ordered {
		s := moved[from+i]
		place := int32(from) + next[s]
		next[s]++
		ids[place], moved[from+i] = id, place
	}
}

// setClockAndEarliestTime sets a.Clock to the median of a sample of the rows' times, and a.Earliest to the least of all.
func (a *Asked) setClockAndEarliestTime() {
	const most = 255
	a.sample, a.Clock, a.Earliest = a.sample[:0], 0, 0
	step := len(a.times)/most + 1
	for i := step / 2; i < len(a.times); i += step {
		a.sample = append(a.sample, a.times[i])
	}
	if len(a.sample) > 0 {
		slices.Sort(a.sample)
		a.Clock, a.Earliest = a.sample[len(a.sample)/2], slices.Min(a.times)
	}
}

// pageIDSet is a hash table from a group's page ids, which are uniformly distributed, to their indexes. One set per group is
// small enough for the L1 cache.
type pageIDSet struct {
	slots []int32 // 1 plus the index of an id; 0 marks a free slot
	n     int     // number of occupied slots
}

// reset empties the set and sizes it for about n ids.
func (s *pageIDSet) reset(n int) {
	size := 64
	for size < 4*n {
		size *= 2
	}
	if len(s.slots) > size && len(s.slots) <= 16*size { // keep a moderately oversized table, because that size will soon be needed again
		size = len(s.slots)
	}
	s.slots, s.n = resize(s.slots, size), 0
	clear(s.slots)
}

// findOrAdd returns the index of id in ids, appending it if it is new.
func (s *pageIDSet) findOrAdd(ids *[]uint64, id uint64) int32 {
	if 2*s.n >= len(s.slots) {
		s.grow(*ids)
	}
	mask := uint64(len(s.slots) - 1)
	for i := id & mask; ; i = (i + 1) & mask {
		switch k := s.slots[i]; {
		case k == 0:
			*ids = append(*ids, id)
			s.slots[i] = int32(len(*ids))
			s.n++
			return int32(len(*ids) - 1)
		case (*ids)[k-1] == id:
			return k - 1
		}
	}
}

// find returns the index of id in ids, and whether the set has it.
func (s *pageIDSet) find(ids []uint64, id uint64) (int32, bool) {
	mask := uint64(len(s.slots) - 1)
	for i := id & mask; s.slots[i] != 0; i = (i + 1) & mask {
		if k := s.slots[i] - 1; ids[k] == id {
			return k, true
		}
	}
	return 0, false
}

// remapIndexes replaces each index in the set with its entry in moved.
func (s *pageIDSet) remapIndexes(moved []int32) {
	for i, k := range s.slots {
		if k != 0 {
			s.slots[i] = moved[k-1] + 1
		}
	}
}

func (s *pageIDSet) grow(ids []uint64) {
	was := s.slots
	s.slots = make([]int32, 2*len(was))
	mask := uint64(len(s.slots) - 1)
	for _, k := range was {
		if k == 0 {
			continue
		}
		i := ids[k-1] & mask
		for s.slots[i] != 0 {
			i = (i + 1) & mask
		}
		s.slots[i] = k
	}
}
