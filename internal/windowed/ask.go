package windowed

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
)

// Asked is a batch whose pages lie elsewhere: Ask says which they are, and Answer makes the columns of them. Its buffers are used
// again for the next one.
type Asked struct {
	making
	// Cores are the processors that Answer may use beside the caller's; nil: none.
	Cores *engine.Cores
	// IDs are those of the pages that the rows look at, by table, each once. First come those that the rows are added to.
	IDs [][]uint64
	// Written are the places in IDs of the pages that the rows were added to, rising: all of those but the ones without room.
	Written [][]int32
	// Clock is the median time of the rows, in Unix milliseconds; 0: there are none.
	Clock     int64
	partition int
	sets      []set
	last      []int32 // places in IDs of the pages that rows are added to, by group and row
	before    []int32 // and of those before them, by group, row and page
	begin     []int   // where those of a group begin in before
	moved     [][]int32
	ordered   []uint64
	own       []int // by table: how many of IDs rows are added to
	sample    []int64
	known     []int32     // by place of an own page: where in before those before it begin, and one more
	answering []answering // by goroutine
}

// Ask reads rows of a partition's log, which all have a time. Of IDs, those that are added to and the others stand in the order of the
// job's shards: as a parameter server looks them up best.
func (p *Plan) Ask(a *Asked, partition int, rows arrow.RecordBatch, shards int) error {
	if err := p.read(&a.making, rows); err != nil {
		return err
	}
	if a.IDs == nil {
		a.IDs, a.Written, a.own, a.sets = make([][]uint64, len(p.tables)), make([][]int32, len(p.tables)), make([]int, len(p.tables)), make([]set, len(p.groups))
		a.moved, a.begin = make([][]int32, len(p.tables)), make([]int, len(p.groups)+1)
	}
	a.partition, a.last, a.before = partition, a.last[:0], a.before[:0]
	for t := range a.IDs {
		a.IDs[t] = a.IDs[t][:0]
	}
	mix := salt(partition)
	for k := range p.groups {
		g, keys := &p.groups[k], a.groups[k].keys
		a.sets[k].reset(len(a.times))
		for i, ms := range a.times {
			var own int64
			if g.readsFirst() {
				own = p.labelSpan(g, ms).own
			} else {
				own = a.span(k, g, ms).last
			}
			a.last = append(a.last, a.sets[k].place(&a.IDs[g.table], pageID(keys[i], own)^mix))
		}
	}
	for t := range a.own {
		a.own[t] = len(a.IDs[t])
	}
	for k := range p.groups {
		if a.begin[k] = len(a.before); p.groups[k].readsFirst() {
			p.askLabels(a, k, mix)
		} else {
			p.askBefore(a, k, mix)
		}
	}
	a.begin[len(p.groups)] = len(a.before)
	p.order(a, shards)
	a.tell()
	return nil
}

// askBefore finds the pages before those that rows of group k are added to. Rows with the same page of their own have the same ones
// before it, as long as they are of one tile.
func (p *Plan) askBefore(a *Asked, k int, mix uint64) {
	g, keys, own := &p.groups[k], a.groups[k].keys, a.last[k*len(a.times):]
	a.known = resize(a.known, a.own[g.table])
	clear(a.known)
	tile, since := int64(0), 0 // a.known is of this tile from here on
	for i, ms := range a.times {
		x := a.span(k, g, ms)
		if x.tile != tile || i == 0 {
			tile, since = x.tile, len(a.before)+1
		}
		if x.first == x.last {
			continue
		}
		if at := int(a.known[own[i]]); at >= since {
			a.before = append(a.before, a.before[at-1:][:x.last-x.first]...)
			continue
		}
		a.known[own[i]] = int32(len(a.before) + 1)
		for n := x.first; n < x.last; n++ {
			a.before = append(a.before, a.sets[k].place(&a.IDs[g.table], pageID(keys[i], n)^mix))
		}
	}
}

// order puts ids into the order of their shards, and says of each page where it is now.
func (p *Plan) order(a *Asked, shards int) {
	for t, ids := range a.IDs {
		a.moved[t] = resize(a.moved[t], len(ids))
		a.sort(a.moved[t], ids, 0, a.own[t], shards)
		a.sort(a.moved[t], ids, a.own[t], len(ids), shards)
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
}

// sort sorts ids[from:to] by shard and writes where each went to moved.
func (a *Asked) sort(moved []int32, ids []uint64, from, to, shards int) {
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

// tell finds the median of some of the rows' times.
func (a *Asked) tell() {
	const most = 255
	a.sample, a.Clock = a.sample[:0], 0
	step := len(a.times)/most + 1
	for i := step / 2; i < len(a.times); i += step {
		a.sample = append(a.sample, a.times[i])
	}
	if len(a.sample) > 0 {
		slices.Sort(a.sample)
		a.Clock = a.sample[len(a.sample)/2]
	}
}

// set finds the places of a group's ids, which are spread evenly. One for each group stays in a processor's nearest cache.
type set struct {
	slots []int32 // place + 1; 0: free
	n     int     // taken
}

// reset makes room for about as many ids.
func (s *set) reset(n int) {
	size := 64
	for size < 4*n {
		size *= 2
	}
	if len(s.slots) > size && len(s.slots) <= 16*size { // larger than it has to be, and soon needed again
		size = len(s.slots)
	}
	s.slots, s.n = resize(s.slots, size), 0
	clear(s.slots)
}

// place returns the place of id in ids, where it is appended unless it is there.
func (s *set) place(ids *[]uint64, id uint64) int32 {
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

func (s *set) grow(ids []uint64) {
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
