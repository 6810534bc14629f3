package ps

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/core"
)

// incomingShard is a shard that is being copied to this server. At most one goroutine fetches it at a time, and owns it until
// the shard is installed or discarded.
type incomingShard struct {
	model  *model.Model
	shard  *shard
	since  []*wire.Since      // changes since the last snapshots as sent by the old owner, indexed by table; nil if none
	cancel context.CancelFunc // cancels the fetch in progress
}

// outgoingShard is a shard that another server is copying. It tracks each table's changes since the last copy request. The
// job's mu guards it.
type outgoingShard struct {
	shard *shard
	since []*changeSet
}

// frozenShard is the frozen state of a shard that one reply to a copy request sends.
type frozenShard struct {
	copy     uint64
	images   []*frozenTable
	only     []*changeSet // changes to send, indexed by table; nil to send all rows
	blocks   []snapshot.Block
	aux      map[string][]byte
	overflow []int64
	ledger   *wire.Ledger
	since    []*changeSet
	stored   []*wire.Since // changes since the last snapshots, indexed by table
}

// A shard is copied in up to maxPasses passes while training continues. Another pass follows if more than fewRows rows
// changed during the last one, and that number is still at least halving with each pass.
const (
	fewRows   = 4096
	maxPasses = 6
)

// pieceValues is the approximate number of float32 values in one piece.
const pieceValues = 1 << 16

// Adopt implements wire.PS.
func (s *Server) Adopt(ctx context.Context, req *wire.AdoptRequest) error {
	j, err := s.jobIfLeaseHeld(req.Job)
	if err != nil {
		return err
	}
	ev := &core.Event{Kind: core.Adopt, Generation: req.Generation, Routes: req.Routes, Shard: req.Shard}
	if req.Rest {
		ev.Kind, ev.Round, ev.Cut = core.Settle, req.Round, req.Cut
	}
	return j.runRequestAndWait(ctx, ev, &waitingCall{done: make(chan error, 1)})
}

// Copy implements wire.PS.
func (s *Server) Copy(ctx context.Context, req *wire.CopyRequest, piece func(*wire.Piece) error) error {
	j, err := s.jobIfLeaseHeld(req.Job)
	if err != nil {
		return err
	}
	ev := &core.Event{Kind: core.Copy, Generation: req.Generation, Routes: req.Routes, Shard: req.Shard, Copy: req.Copy}
	if req.Rest {
		ev.Kind, ev.Round, ev.Cut = core.CopyRest, req.Round, req.Cut
	}
	c := &waitingCall{done: make(chan error, 1)}
	if err := j.runRequestAndWait(ctx, ev, c); err != nil {
		return err
	}
	defer func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		c.frozen.release()
	}()
	left := func() (n int64) {
		j.mu.Lock()
		defer j.mu.Unlock()
		for _, d := range c.frozen.since {
			n += int64(d.len())
		}
		return n
	}
	return c.frozen.send(left, piece)
}

// freezeOutgoingShard freezes the rows of a shard that must be sent to the server that is copying it, as the effect e requests. The
// caller holds mu.
func (j *job) freezeOutgoingShard(e *core.Effect) (*frozenShard, error) {
	sh := j.shards[e.Shard]
	h := j.handouts[e.Shard]
	if e.Kind == core.Give && e.Whole {
		j.untrackOutgoingShard(e.Shard)
		h = &outgoingShard{shard: sh}
		for _, t := range sh.tables {
			c := &changeSet{}
			t.trackChanges(c)
			h.since = append(h.since, c)
		}
		j.handouts[e.Shard] = h
	}
	if slices.ContainsFunc(h.since, func(c *changeSet) bool { return c.lost }) {
		return nil, fmt.Errorf("ps: shard %d has changed too much since it was copied: %w", e.Shard, tidemill.ErrConflict)
	}
	g := &frozenShard{copy: e.Copy, since: h.since, ledger: e.Ledger}
	for i, t := range sh.tables {
		g.images = append(g.images, t.freezeRows(&j.mu))
		if !e.Whole {
			g.only = append(g.only, h.since[i].drain())
		}
		g.overflow = append(g.overflow, t.overflow)
	}
	if e.Kind == core.Give {
		return g, nil
	}
	for _, t := range sh.tables {
		g.stored = append(g.stored, t.exportChanges())
	}
	for _, b := range sh.blocks {
		b.shared = true
		g.blocks = append(g.blocks, b.Block)
	}
	g.aux = sh.auxEntries()
	if sh.home != nil {
		aux, _, err := sh.home.capture()
		if err != nil {
			g.release()
			return nil, err
		}
		maps.Copy(aux, g.aux)
		g.aux = aux
	}
	return g, nil
}

// release releases the frozen table images. The caller holds the job's mu.
func (g *frozenShard) release() {
	for _, m := range g.images {
		m.release()
	}
}

// untrackOutgoingShard stops tracking the changes of a shard that was being copied. The caller holds mu.
func (j *job) untrackOutgoingShard(shard int) {
	h := j.handouts[shard]
	if h == nil {
		return
	}
	for i, t := range h.shard.tables {
		t.stopTrackingChanges(h.since[i])
	}
	delete(j.handouts, shard)
}

// send passes the frozen state to the callback in pieces. The pieces do not share buffers with each other.
func (g *frozenShard) send(left func() int64, piece func(*wire.Piece) error) error {
	for t, m := range g.images {
		most := max(1, pieceValues/m.width)
		rows := make([]uint32, 0, most)
		flush := func() error {
			p := &wire.Piece{Copy: g.copy, Table: t, Rows: make([]float32, len(rows)*m.width)}
			for _, row := range rows {
				p.IDs = append(p.IDs, m.id(int(row)))
			}
			m.Copy(p.Rows, rows)
			rows = rows[:0]
			return piece(p)
		}
		if g.only != nil {
			// Send removals before rows, because some removed ids may have been inserted again.
			for gone := range slices.Chunk(g.only[t].gone, pieceValues/2) {
				if err := piece(&wire.Piece{Copy: g.copy, Table: t, Removed: gone}); err != nil {
					return err
				}
			}
		}
		for row := range g.rowNumbers(t) {
			if rows = append(rows, uint32(row)); len(rows) == most {
				if err := flush(); err != nil {
					return err
				}
			}
		}
		if len(rows) > 0 {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	if g.ledger == nil {
		return piece(&wire.Piece{Copy: g.copy, Left: left()})
	}
	for t, s := range g.stored {
		if s != nil {
			if err := piece(&wire.Piece{Copy: g.copy, Table: t, Since: s}); err != nil {
				return err
			}
		}
	}
	const some = 16
	for blocks := range slices.Chunk(g.blocks, some) {
		if err := piece(&wire.Piece{Copy: g.copy, Blocks: blocks}); err != nil {
			return err
		}
	}
	return piece(&wire.Piece{Copy: g.copy, Aux: g.aux, Overflow: g.overflow, Ledger: g.ledger})
}

// rowNumbers yields the numbers of the rows to send for a table.
func (g *frozenShard) rowNumbers(table int) iter.Seq[int] {
	if g.only != nil {
		return g.only[table].rows.rows()
	}
	return g.images[table].rowNumbers()
}

// upsertRow sets the row of id, inserting it if necessary.
func (t *table) upsertRow(id uint64, values []float32) {
	if row := t.find(id); row >= 0 {
		t.rowForWriting(row)
		t.setRowValues(row, values)
		return
	}
	t.insertRow(id, values)
}

// startShardFetch starts a Fetch or FetchRest effect in the background and returns at once. The result is reported to the core as
// an event. The caller holds mu.
func (s *Server) startShardFetch(ctx context.Context, j *job, a *tidemill.Assignment, e core.Effect) {
	ctx, cancel := context.WithCancel(ctx)
	r := j.arrivals[e.Shard]
	if e.Kind == core.Fetch {
		if r != nil {
			r.cancel() // the old fetch ends on its own, and its result is ignored
		}
		r = &incomingShard{}
		j.arrivals[e.Shard] = r
	}
	r.cancel = cancel
	var m *model.Model
	if len(j.owned) > 0 {
		m = j.model
	}
	s.background.Add(1)
	go func() {
		defer s.background.Done()
		defer cancel()
		ev := &core.Event{Kind: core.Fetched, ID: e.ID, Shard: e.Shard, Copy: e.Copy}
		if e.Kind == core.FetchRest {
			ev.Kind = core.Settled
		}
		if ev.Err = s.fetchShardFromOwner(ctx, r, m, a, &e, ev); ev.Err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("a shard could not be taken over", "job", a.Job, "shard", e.Shard, "err", ev.Err)
		}
		j.mu.Lock()
		defer j.mu.Unlock()
		j.step(ev)
	}()
}

// fetchShardFromOwner copies the shard from its owner into r, and sets ev.Copy or ev.Ledger.
func (s *Server) fetchShardFromOwner(ctx context.Context, r *incomingShard, m *model.Model, a *tidemill.Assignment, e *core.Effect, ev *core.Event) error {
	owner, ok := a.Members[a.Shards[e.Shard].Member]
	if !ok || s.cfg.Peer == nil {
		return fmt.Errorf("ps: shard %d has no reachable owner: %w", e.Shard, tidemill.ErrUnavailable)
	}
	peer, err := s.cfg.Peer(ctx, owner)
	if err != nil {
		return err
	}
	if e.Kind == core.Fetch {
		if m == nil {
			schema, err := model.DecodeSchema(a.Schema)
			if err != nil {
				return err
			}
			if m, err = model.CompileFromStore(ctx, s.cfg.Bucket, &a.Spec, schema, engine.Options{Profile: a.Profile}); err != nil {
				return err
			}
		}
		r.model, r.shard, r.since = m, newShard(m, e.Shard, len(a.Shards)), make([]*wire.Since, len(m.Layout.Tables))
	}
	req := &wire.CopyRequest{
		Job: a.Job, Generation: a.Generation, Routes: a.Routes(), Shard: e.Shard, Copy: e.Copy,
		Rest: e.Kind == core.FetchRest, Round: e.Round, Cut: e.Cut,
	}
	before := int64(-1)
	for pass := 1; ; pass++ {
		var left int64
		err := peer.Copy(ctx, req, func(p *wire.Piece) error {
			ev.Copy, left, ev.Ledger = p.Copy, p.Left, p.Ledger
			return r.addPiece(p)
		})
		if err != nil {
			return err
		}
		req.Copy = ev.Copy
		if req.Rest {
			if ev.Ledger == nil {
				return fmt.Errorf("ps: the final changes of shard %d arrived without a ledger: %w", e.Shard, tidemill.ErrCorrupt)
			}
			return nil
		}
		if left <= fewRows || pass == maxPasses || before >= 0 && left > before/2 {
			return nil
		}
		before = left
	}
}

// addPiece adds a received chunk of data to the shard that is being copied to this server.
func (r *incomingShard) addPiece(p *wire.Piece) error {
	if p.Table < 0 || p.Table > len(r.shard.tables) || p.Table == len(r.shard.tables) && (len(p.IDs)+len(p.Removed) > 0 || p.Since != nil) {
		return fmt.Errorf("ps: handover: rows for table %d, but the model has %d tables: %w", p.Table, len(r.shard.tables), tidemill.ErrCorrupt)
	}
	for _, id := range p.Removed {
		t := r.shard.tables[p.Table]
		if row := t.find(id); row >= 0 { // the row may have been inserted and removed between two replies
			t.remove(row)
		}
	}
	if len(p.IDs) > 0 {
		t := r.shard.tables[p.Table]
		if len(p.Rows) != len(p.IDs)*t.width {
			return fmt.Errorf("ps: handover: %d values for %d rows of %d: %w", len(p.Rows), len(p.IDs), t.width, tidemill.ErrCorrupt)
		}
		for i, id := range p.IDs {
			t.upsertRow(id, p.Rows[i*t.width:(i+1)*t.width])
		}
	}
	if p.Since != nil && r.since != nil {
		r.since[p.Table] = p.Since
	}
	l := newSnapshotLoader(r.model, make([]*shard, r.shard.number+1))
	l.shards[r.shard.number] = r.shard
	for _, b := range p.Blocks {
		if err := l.Block(r.shard.number, b); err != nil {
			return err
		}
	}
	for name, data := range p.Aux {
		if err := l.Aux(r.shard.number, name, data); err != nil {
			return err
		}
	}
	if p.Overflow != nil {
		if len(p.Overflow) != len(r.shard.tables) {
			return fmt.Errorf("ps: handover: overflow counts for %d tables, but the model has %d: %w", len(p.Overflow), len(r.shard.tables), tidemill.ErrCorrupt)
		}
		for i, n := range p.Overflow {
			r.shard.tables[i].overflow = n
		}
	}
	return nil
}

// discardFetchedShard drops the fetched copy of a shard. The caller holds mu.
func (j *job) discardFetchedShard(shard int) {
	if r := j.arrivals[shard]; r != nil {
		r.cancel()
		delete(j.arrivals, shard)
	}
}

// installFetchedShard makes a fetched shard part of the job. If whole is set, the shard's snapshot history is dropped, so the next
// snapshot writes all of its rows. The caller holds mu.
func (j *job) installFetchedShard(number int, whole bool) {
	r := j.arrivals[number]
	delete(j.arrivals, number)
	if len(j.owned) == 0 {
		j.model, j.shards, j.fault = r.model, make([]*shard, len(j.assigned.Shards)), nil
		j.shape.Store(&jobShape{len(j.shards), j.model})
	}
	for i, t := range r.shard.tables {
		if whole || i >= len(r.since) || r.since[i] == nil || !t.importChanges(r.since[i]) {
			t.since.dropBase()
		}
	}
	j.setShard(number, r.shard)
}

// setShard adds the shard s to this server, or removes the shard if s is nil. The caller holds mu.
func (j *job) setShard(number int, s *shard) {
	j.shards[number] = s
	j.owned = j.owned[:0]
	for _, s := range j.shards {
		if s != nil {
			j.owned = append(j.owned, s)
		}
	}
}
