package ps

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/core"
)

// maxAveragedRows is the largest number of rows per shard for which a table with weight averaging supports deltas.
// Averages change with every example, even in rows that were not updated, so each delta contains all rows.
const maxAveragedRows = 1 << 12

// Changes implements wire.PS.
func (s *Server) Changes(ctx context.Context, req *wire.ChangesRequest, marked func()) (*delta.Delta, error) {
	j, err := s.jobIfLeaseHeld(req.Job)
	if err != nil {
		return nil, err
	}
	c := &waitingCall{done: make(chan error, 1)}
	if err := j.runRequestAndWait(ctx, &core.Event{
		Kind: core.Changes, Generation: req.Generation, Routes: req.Routes, Number: req.Number, Base: req.Base, Since: req.Since, Round: req.Round, Cut: req.Cut,
	}, c); err != nil {
		return nil, err
	}
	defer func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		c.changed.release()
	}()
	if bytes := c.changed.rowBytes(); req.MaxBytes > 0 && bytes > req.MaxBytes {
		return nil, fmt.Errorf("ps: %d MiB of weights have changed, which is more than live updates carry; they resume after the next snapshot: %w", bytes>>20, tidemill.ErrFull)
	}
	marked()
	return c.changed.delta(), nil
}

// deltaCapture is the frozen state from which a delta is built.
type deltaCapture struct {
	out    delta.Delta
	decay  float64 // decay of the weight averages
	pieces []changedRows
	blocks []snapshot.Block
}

// changedRows lists the changed rows of one table in one shard.
type changedRows struct {
	table int
	image *frozenTable
	rows  []uint32
}

// captureDelta freezes the rows that have changed since the last delta. If the argument whole is true, it freezes those
// changed since the last snapshot instead. It copies no rows, and starts to track further changes. The caller holds mu.
func (j *job) captureDelta(whole bool) (*deltaCapture, error) {
	for _, s := range j.owned {
		for _, t := range s.tables {
			if err := t.checkCanMakeDelta(whole); err != nil {
				return nil, err
			}
		}
	}
	c := &deltaCapture{decay: j.model.Decay()}
	c.out.Generation, _ = j.core.Generation()
	c.out.Cut, c.out.Examples, c.out.Made = j.core.Cut(), j.core.Examples(), time.Now().UnixMilli()
	for _, l := range j.model.Layout.Tables {
		if l.Lasts == 0 { // deltas omit the tables that hold the state of windowed aggregates
			c.out.Tables = append(c.out.Tables, delta.Table{Dim: l.Dim})
		}
	}
	for _, s := range j.owned {
		for i, t := range s.tables[:len(c.out.Tables)] {
			p, gone := t.takeChanges(whole, i)
			if p.rows != nil {
				p.image = t.freezeRows(&j.mu)
			}
			c.pieces = append(c.pieces, p)
			out := &c.out.Tables[i]
			out.Gone = append(out.Gone, gone...)
			if t.maxRows > 0 {
				if out.Held == nil {
					out.Held = make([]int64, len(j.shards))
				}
				out.Held[s.number] = int64(t.rowCount())
				if t.find(t.fallback) >= 0 { // the fallback row does not count towards the row limit
					out.Held[s.number]--
				}
			}
		}
		for _, b := range s.blocks {
			b.shared = true
			c.blocks = append(c.blocks, b.Block)
		}
		if s.home != nil {
			var err error
			if c.out.Transforms, err = s.home.stateForServing(); err != nil {
				c.release()
				return nil, err
			}
			c.out.Newest = append([]int64{}, s.home.notes.EventMax...)
		}
	}
	return c, nil
}

// rowBytes returns the size of the delta's ids and weights.
func (c *deltaCapture) rowBytes() (n int64) {
	for _, p := range c.pieces {
		n += int64(len(p.rows)) * int64(8+4*c.out.Tables[p.table].Dim)
	}
	return n
}

// release releases the frozen table images. The caller holds the job's mu.
func (c *deltaCapture) release() {
	for _, p := range c.pieces {
		if p.image != nil {
			p.image.release()
		}
	}
}

// stopDeltaTracking stops tracking changes for deltas. The caller holds mu.
func (j *job) stopDeltaTracking() {
	for _, s := range j.owned {
		for _, t := range s.tables {
			t.sinceDelta = nil
		}
	}
}

// checkCanMakeDelta returns an error if the table's changed rows cannot be listed for a delta.
func (t *table) checkCanMakeDelta(whole bool) error {
	switch {
	case t.layout.Lasts > 0:
	case t.layout.Average && t.rowCount() > maxAveragedRows:
		return fmt.Errorf("ps: the averages of table %s change with every example, and it has more than %d rows: %w", t.layout.Name, maxAveragedRows, tidemill.ErrInvalid)
	case whole && t.since.base == nil && t.since.tried == nil:
		return fmt.Errorf("ps: table %s has not been in a snapshot on this server yet: %w", t.layout.Name, tidemill.ErrConflict)
	case !whole && (t.sinceDelta == nil || t.sinceDelta.lost):
		return fmt.Errorf("ps: table %s has too many changes for a delta, or has just moved to this server: %w", t.layout.Name, tidemill.ErrConflict)
	}
	return nil
}

// takeChanges returns the changed rows and the ids that were removed and not inserted again. It then restarts the
// tracking of changes.
func (t *table) takeChanges(whole bool, at int) (p changedRows, gone []uint64) {
	p.table = at
	var rows rowSet
	if whole {
		rows, gone = t.since.rows, t.since.gone
	} else {
		rows, gone = t.sinceDelta.rows, t.sinceDelta.gone
	}
	t.sinceDelta = &changeSet{}
	switch {
	case t.layout.Average:
		p.rows = make([]uint32, 0, t.rowCount())
		for row := range t.n {
			if !t.dead.has(row) {
				p.rows = append(p.rows, uint32(row))
			}
		}
	case rows.len() > 0:
		p.rows = make([]uint32, 0, rows.len())
		for row := range rows.rows() {
			if !t.dead.has(row) {
				p.rows = append(p.rows, uint32(row))
			}
		}
	}
	if len(gone) == 0 {
		return p, nil
	}
	gone = slices.Clone(gone)
	slices.Sort(gone)
	return p, slices.DeleteFunc(slices.Compact(gone), func(id uint64) bool { return t.find(id) >= 0 })
}

// delta builds the delta from the frozen rows, with the weights that a version would serve. The caller must not hold
// the job's lock.
func (c *deltaCapture) delta() *delta.Delta {
	at := uint64(c.out.Examples)
	total := make([]int, len(c.out.Tables))
	for _, p := range c.pieces {
		total[p.table] += len(p.rows)
	}
	var values []float32
	for _, p := range c.pieces {
		if p.image == nil {
			continue
		}
		t, m, l := &c.out.Tables[p.table], p.image, &p.image.t.layout
		if t.IDs == nil {
			t.IDs, t.Weights = make([]uint64, 0, total[p.table]), make([]float32, 0, total[p.table]*l.Dim)
		}
		values = engine.Sized(values, min(len(p.rows), copiedRows)*m.width)
		for some := range slices.Chunk(p.rows, copiedRows) {
			m.Copy(values, some)
			for i, row := range some {
				t.IDs = append(t.IDs, m.id(int(row)))
				r := values[i*m.width : (i+1)*m.width]
				from := len(t.Weights)
				t.Weights = append(t.Weights, l.Weight(r)...)
				if l.Average {
					snapshot.AdvanceMovingAverage(t.Weights[from:], l.Weight(r), l.AverageOf(r), c.decay, at-l.At(r))
				}
			}
		}
	}
	for _, b := range c.blocks {
		values := b.Weight // safe to share: denseBlock.apply copies the slice before changing it
		if len(b.Average) > 0 {
			values = make([]float32, len(b.Weight))
			snapshot.AdvanceMovingAverage(values, b.Weight, b.Average, c.decay, at-b.At)
		}
		c.out.Blocks = append(c.out.Blocks, delta.Block{Tensor: b.Tensor, Block: b.Block, Values: values})
	}
	return &c.out
}

// copiedRows is the number of rows that are copied from a table at a time.
const copiedRows = 1 << 10
