package worker

import (
	"errors"
	"sync/atomic"

	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/windowed"
	"github.com/tidemill/tidemill/internal/wire"
)

// This file makes a batch's columns that remember. Their pages are rows of tables behind the engine's, and pushed with the gradient.
// Where features make more than numbers of the columns, that decides which other rows are needed, and pages are pulled before those;
// else together with them. Only a partition's owner writes its pages, and a ps answers its pull only after applying its earlier pushes, so
// it finds what its own log says, at any staleness.

// paged is what prepared has for that.
type paged struct {
	asked  windowed.Asked
	asks   []ask // by ps: pages that are read
	gives  []ask // by ps: those that are written
	ids    [][]uint64
	filled bool // the rows have their columns
}

func newPaged(ps, tables, pages int) paged {
	g := paged{asks: make([]ask, ps), gives: make([]ask, ps), ids: make([][]uint64, pages)}
	for i := range ps {
		g.asks[i] = ask{make([][]uint64, tables), make([][]int32, tables)}
		g.gives[i] = ask{make([][]uint64, tables), make([][]int32, tables)}
	}
	return g
}

// lacks reports whether the rows still have to get columns that remember.
func (b *batcher) lacks() bool { return b.m.Memory != nil && !b.paged.filled }

// askPages finds out which pages the rows look at, which all have a time.
func (b *batcher) askPages() error {
	b.asked.WholeSums = b.wholeSums
	if err := b.m.Memory.Ask(&b.asked, b.o.partition, b.rec, len(b.shards)); err != nil {
		return err
	}
	for k, ids := range b.asked.IDs {
		b.deal(b.paged.asks, b.tables+k, ids)
	}
	for i := range b.prepared.asks {
		clear(b.prepared.asks[i].ids[b.tables:])
	}
	return nil
}

// askTogether has pages pulled with the rows of ids, which do not depend on them.
func (b *batcher) askTogether() {
	for i := range b.prepared.asks {
		copy(b.prepared.asks[i].ids[b.tables:], b.paged.asks[i].ids[b.tables:])
	}
}

// columns makes the columns of the pages that were pulled, and fills in what the push writes. Rows that cannot be used are put aside
// only now: others remember them.
func (b *batcher) columns() error {
	for k, ids := range b.asked.IDs {
		t, into := b.tables+k, b.pages[k]
		if len(b.peers) == 1 {
			into = nil // they are written to where they came, and the next answer comes elsewhere
		}
		pages, err := b.collect(into, b.paged.asks, t, len(ids))
		if err != nil {
			return err
		}
		if len(b.peers) == 1 {
			b.peers[0].reply.Rows[t] = b.pages[k]
		}
		b.pages[k] = pages
	}
	b.asked.Cores = b.o.w.cores
	rec, err := b.m.Memory.Answer(&b.asked, b.pages, b.rec)
	if err != nil {
		return err
	}
	b.rec.Release()
	b.rec, b.filled = rec, true
	for k, written := range b.asked.Written {
		t := b.tables + k
		dim, n := b.m.Layout.Tables[t].Dim, len(written)
		if len(b.peers) == 1 && (n == 0 || int(written[n-1]) == n-1) { // as nearly always: the first n pages
			b.deal(b.gives, t, b.asked.IDs[k][:n])
			b.peers[0].grads[t] = b.pages[k][:n*dim]
			continue
		}
		b.ids[k] = b.ids[k][:0]
		for _, at := range written {
			b.ids[k] = append(b.ids[k], b.asked.IDs[k][at])
		}
		b.deal(b.gives, t, b.ids[k])
		for i := range b.peers {
			var g []float32
			if len(b.peers) == 1 {
				for _, at := range written {
					g = append(g, b.pages[k][int(at)*dim:][:dim]...)
				}
			} else {
				g = b.peers[i].grads[t][:0]
				for _, n := range b.gives[i].at[t] {
					g = append(g, b.pages[k][int(written[n])*dim:][:dim]...)
				}
			}
			b.peers[i].grads[t] = g
		}
	}
	if b.made {
		for i := range b.prepared.asks { // who pulls again needs no pages
			clear(b.prepared.asks[i].ids[b.tables:])
		}
		if len(feature.Repeats(b.rec)) == 0 {
			return b.late()
		}
		if err := b.separate(); err != nil {
			return err
		}
	}
	b.passBy()
	b.drop(b.m.Plan.Check(b.rec, true))
	return nil
}

// shareNumbers is how many numbers of rows are worth another processor.
const shareNumbers = 8192

// late fills in the numbers of the columns, which the batch's other inputs did not wait for.
func (b *batcher) late() error {
	all := b.early.late
	parts := max(1, min(len(all), b.o.w.cores.N(), len(all)*b.in.N/shareNumbers))
	for len(b.others) < parts-1 {
		b.others = append(b.others, b.m.Plan.NewWorkspace())
	}
	errs := make([]error, parts)
	var next atomic.Int32
	b.o.w.cores.Spread(parts, func(hand int) {
		w := b.ws
		if hand > 0 {
			w = b.others[hand-1]
		}
		for i := int(next.Add(1)) - 1; i < parts; i = int(next.Add(1)) - 1 {
			errs[i] = b.m.Plan.Late(w, b.in, b.rec, b.state, all[i*len(all)/parts:(i+1)*len(all)/parts])
		}
	})
	return errors.Join(errs...)
}

// passBy takes away the rows that come before the job's first one: they are there to be remembered.
func (b *batcher) passBy() {
	if b.rng.First >= b.o.first {
		return
	}
	b.number()
	var before []feature.BadRow
	for i, off := range b.rowOf {
		if off < b.o.first {
			before = append(before, feature.BadRow{Row: i})
		}
	}
	if len(before) > 0 {
		b.remove(before)
	}
}

// pagePull asks ps i for its pages.
func (b *batcher) pagePull(i int) wire.PullRequest {
	return wire.PullRequest{Header: b.header(), IDs: b.paged.asks[i].ids, Apart: true}
}

// give adds the pages to a push.
func (b *batcher) give(i int, push *wire.PushRequest) {
	if b.m.Memory == nil {
		return
	}
	copy(push.IDs[b.tables:], b.gives[i].ids[b.tables:])
	push.Clock = b.asked.Clock
}
