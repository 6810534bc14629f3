package worker

import (
	"slices"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
)

// share makes in of the parts' blocks. Where columns remember, rec has the rows that they are made of.
func (b *batcher) share() (err error) {
	if b.m.Memory != nil {
		if b.rec, err = record(b.parts); err != nil {
			return err
		}
	}
	b.times = b.times[:0]
	for _, p := range b.parts {
		if len(p.times) > 0 {
			b.times = append(b.times, p.times[p.lo:p.hi]...)
		}
	}
	b.newest = newest(b.m.Spec, b.times)
	if len(b.parts) == 1 {
		b.in = &b.shared
		b.parts[0].view(b.in, &b.offsets)
		return nil
	}
	b.in = &b.own
	b.in.Reset(b.parts[0].in.Fields, b.parts[0].in.Width)
	for i := range b.parts {
		b.parts[i].add(b.in)
	}
	return nil
}

// unpack makes rec of the parts' rows, without those that cannot be used. Where columns are still to come, that is seen once they are there.
func (b *batcher) unpack() (err error) {
	pieces := make([]tidemill.Batch, len(b.parts))
	for i := range b.parts {
		pieces[i] = b.parts[i].batch()
	}
	if slices.ContainsFunc(pieces, func(p tidemill.Batch) bool { return p.Offsets != nil }) {
		for _, p := range pieces {
			for i := range int(p.Rows.NumRows()) {
				b.rowOf = append(b.rowOf, p.Offset(i))
			}
		}
	}
	b.undecodable(pieces)
	if b.rec, err = joined(pieces); err != nil {
		return err
	}
	b.in = &b.own
	if b.m.Memory == nil {
		b.drop(b.m.Plan.Check(b.rec, true))
	} else {
		b.drop(b.m.Plan.Excluded(b.rec))
		b.drop(b.m.Memory.Check(b.rec))
	}
	return nil
}

// separate makes rec of what came with blocks, so that rows can be left out.
func (b *batcher) separate() (err error) {
	if !b.made {
		return nil
	}
	if b.rec == nil { // else it has its columns that remember
		if b.rec, err = record(b.parts); err != nil {
			return err
		}
	}
	b.made = false
	if b.in == &b.shared {
		b.own.Reset(b.shared.Fields, b.shared.Width)
		b.parts[0].add(&b.own)
		b.own.Keys = append(b.own.Keys, b.shared.Keys...)
		b.in = &b.own
	}
	return nil
}

// scratches are shared by all partitions: only as many are in use as there are processors, and they stay in the caches.
var scratches = sync.Pool{New: func() any { return new(engine.Scratch) }}

// identify fills in the ids of the inputs, and who is asked for which rows.
func (b *batcher) identify() error {
	if !b.made {
		if err := b.m.Plan.Sparse(b.ws, b.in, b.rec, b.state); err != nil {
			return err
		}
		if b.deriver != nil { // ids follow from numbers too
			if err := b.numbers(); err != nil {
				return err
			}
		}
	}
	b.derived = b.in
	if b.deriver != nil {
		b.derived = b.deriver.Derive(b.in)
	}
	scratch, _ := scratches.Get().(*engine.Scratch)
	b.look = engine.Lookups(b.look, scratch, b.derived, b.m.Engine)
	for t := range b.look {
		scratch.Sort(&b.look[t], len(b.shards))
	}
	scratches.Put(scratch)
	b.sparse = true
	for t := range b.look {
		b.deal(b.asks, t, b.look[t].Unique)
	}
	return nil
}

// numbers fills in the rest of the inputs.
func (b *batcher) numbers() error {
	if err := b.m.Plan.Numeric(b.ws, b.in, b.rec, b.state); err != nil {
		return err
	}
	return b.m.Plan.Labels(b.in, b.rec)
}

// keys fills in what the random numbers of each example are functions of.
func (b *batcher) keys() {
	b.in.Keys = b.in.Keys[:0]
	if !b.m.Keyed() {
		return
	}
	// The key of a lane's row depends on its rank alone, and equals that of the same row in a topic of one partition.
	partition, shift := max(0, b.o.source), b.o.rank(b.rng.First)-b.rng.First
	for i := range b.in.N {
		off := b.rng.First + int64(i)
		if b.rowOf != nil {
			off = b.rowOf[i]
		}
		b.in.Keys = append(b.in.Keys, engine.Key(b.m.Spec.Seed, partition, off+shift))
	}
}
