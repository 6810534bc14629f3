package ps

import (
	"encoding/json"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/core"
)

// # Incremental snapshots
//
// Layers are merged (plan_layer_merge.go) when a table of 16 MiB or more reaches 48 of them. A table that changes slowly would otherwise be
// written whole every 48 snapshots.
//
// Rejected:
//   - An LSM tree with background merges. It has the same bounds, and adds a second writer to fence.
//   - Storing each row's hash. It takes 12 % more memory to save one hash per changed row.
//   - Making a version from the servers' memory instead of the stored snapshot. Reading the snapshot back is the only early check that it
//     can be restored, and a damaged one is then written again while the state still exists. It takes 2 to 3 % of learn on a million rows.

// snapshotCapture is the frozen state of this server's shards at a cut.
type snapshotCapture struct {
	shards   []snapshot.FrozenShard
	tables   []capturedTable
	home     *wire.Home
	examples int64
	layout   snapshot.Layout
	attempt  int64
}

// capturedTable pairs a table with its frozen image.
type capturedTable struct {
	shard int
	table *table
	image frozenTableForSnapshot
}

// captureSnapshot freezes the state. It copies only small items: blocks are shared until they change, and rows are not copied.
// It therefore takes no longer for a large table than for a small one. The caller holds mu.
func (j *job) captureSnapshot(base core.Base, attempt int64) (*snapshotCapture, error) {
	j.setSnapshotBase(base)
	c := &snapshotCapture{layout: j.model.Layout, examples: j.core.Examples(), attempt: attempt}
	for _, s := range j.owned {
		img := snapshot.FrozenShard{Shard: s.number, Aux: map[string][]byte{}}
		n := shardCounters{Overflow: make([]int64, len(s.tables))}
		for i, t := range s.tables {
			ti, rows := t.captureForSnapshot(&j.mu)
			img.Tables = append(img.Tables, ti)
			c.tables = append(c.tables, capturedTable{s.number, t, rows})
			n.Overflow[i] = t.overflow
		}
		maps.Copy(img.Aux, s.auxEntries())
		if slices.ContainsFunc(n.Overflow, func(v int64) bool { return v != 0 }) {
			data, err := json.Marshal(&n)
			if err != nil {
				return nil, err
			}
			img.Aux[snapshot.AuxCounts] = data
		}
		for _, b := range s.blocks {
			b.shared = true
			img.Blocks = append(img.Blocks, b.Block)
		}
		if s.home != nil {
			aux, home, err := s.home.capture()
			if err != nil {
				return nil, err
			}
			maps.Copy(img.Aux, aux)
			c.home = home
		}
		c.shards = append(c.shards, img)
	}
	return c, nil
}

// setSnapshotBase tells every table which earlier snapshot, if any, its next incremental snapshot builds on. The caller holds
// mu.
func (j *job) setSnapshotBase(base core.Base) {
	for _, s := range j.owned {
		for _, t := range s.tables {
			if base == core.NoBase {
				t.since.dropBase()
			}
			t.since.recordSnapshotOutcome(base == core.LastBase)
		}
	}
}

// releaseSnapshotCapture releases the table images of a capture. It may be called more than once.
func (j *job) releaseSnapshotCapture(c *snapshotCapture) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, t := range c.tables {
		t.image.release()
	}
}

// recordWrittenBlobs records the blobs that were written for a snapshot. If that snapshot is committed, the next incremental one
// builds on them.
func (j *job) recordWrittenBlobs(c *snapshotCapture, part *snapshot.Part) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, t := range c.tables {
		t.image.tried.wrote = &baseSnapshot{blobs: part.Base(t.shard, t.table.layout.Name), digest: t.image.tried.sum}
	}
}

// snapshotLoader fills shards from the parts of a snapshot, before the shards are installed in the job.
type snapshotLoader struct {
	model  *model.Model
	shards []*shard
	rows   [][]snapshot.Digest // digests of the loaded rows, indexed by shard and table
	sums   []snapshot.Digest   // digests of the loaded state other than rows, indexed by shard
	recent []byte              // the engine's encoded state about recent training rows; it can be loaded only after the learned state
	bytes  atomic.Int64        // total size of the loaded rows
}

// collectEvery is the number of loaded bytes between two forced garbage collections. The contents of a file become
// garbage once it is loaded. Without forced collections, that garbage would add a tenth to the server's memory.
const collectEvery = 48 << 20

func newSnapshotLoader(m *model.Model, shards []*shard) *snapshotLoader {
	l := &snapshotLoader{model: m, shards: shards, rows: make([][]snapshot.Digest, len(shards)), sums: make([]snapshot.Digest, len(shards))}
	for i := range l.rows {
		l.rows[i] = make([]snapshot.Digest, len(m.Layout.Tables))
	}
	return l
}

// reserve sizes the table indexes for the rows in parts.
func (l *snapshotLoader) reserve(parts []snapshot.Part) {
	for _, p := range parts {
		for _, i := range p.Shards {
			if i >= len(l.shards) || l.shards[i] == nil {
				continue
			}
			for _, t := range l.shards[i].tables {
				t.index.reserve(p.Rows(i, t.layout.Name))
			}
		}
	}
}

// verifyDigests verifies the digest of each loaded shard against the snapshot's manifest. It also records that the next
// incremental snapshot can build on this one.
func (l *snapshotLoader) verifyDigests(man *snapshot.Manifest) error {
	for i, s := range l.shards {
		if s == nil {
			continue
		}
		sum := l.sums[i]
		for _, d := range l.rows[i] {
			sum.Add(d)
		}
		if want, known := snapshot.ShardDigest(man.Parts, i); known && want != sum {
			return fmt.Errorf("ps: snapshot %d of job %s is %w: shard %d has digest %s, but the manifest has %s", man.Number, man.Job, tidemill.ErrCorrupt, i, sum, want)
		}
		part := slices.IndexFunc(man.Parts, func(p snapshot.Part) bool { return slices.Contains(p.Shards, i) })
		for k, t := range s.tables {
			t.since.dropBase()
			if part >= 0 {
				t.since.resetToBase(&baseSnapshot{blobs: man.Parts[part].Base(i, t.layout.Name), digest: l.rows[i][k]})
			}
		}
	}
	return nil
}

func (l *snapshotLoader) Rows(s, table int, ids []uint64, rows []float32) error {
	t := l.shards[s].tables[table]
	w := t.width
	var sum snapshot.Digest
	for i, id := range ids {
		row := rows[i*w : (i+1)*w]
		t.insertRow(id, row)
		sum.AddRow(t.name, id, row)
	}
	l.rows[s][table].Add(sum)
	if n := 4 * int64(len(rows)); l.bytes.Add(n)%collectEvery < n {
		runtime.GC()
	}
	return nil
}

func (l *snapshotLoader) Block(s int, b snapshot.Block) error {
	for _, own := range l.shards[s].blocks {
		if own.Tensor == b.Tensor && own.Block.Block == b.Block {
			if len(own.State) != len(b.State) || len(own.Weight) != len(b.Weight) || len(own.Average) != len(b.Average) {
				return fmt.Errorf("ps: restore: block %d of tensor %d has the wrong size: %w", b.Block, b.Tensor, tidemill.ErrCorrupt)
			}
			copy(own.Weight, b.Weight)
			copy(own.State, b.State)
			copy(own.Average, b.Average)
			own.At = b.At
			l.sums[s].AddBlock(tidemill.Hash(l.model.Layout.Tensors[b.Tensor].Name), b)
			return nil
		}
	}
	return fmt.Errorf("ps: restore: block %d of tensor %d belongs to another shard: %w", b.Block, b.Tensor, tidemill.ErrCorrupt)
}

func (l *snapshotLoader) Aux(s int, name string, data []byte) error {
	if name == snapshot.AuxCounts {
		return l.loadCounters(s, data)
	}
	if strings.HasPrefix(name, snapshot.AuxAdmission) {
		return l.shards[s].loadAdmission(name, data)
	}
	if name == snapshot.AuxSweeps {
		return l.shards[s].loadSweepClocks(data)
	}
	if name == snapshot.AuxTransforms {
		l.sums[s].AddAux(name, data)
	}
	h := l.shards[s].home
	if h == nil {
		return nil
	}
	var err error
	switch name {
	case snapshot.AuxTransforms:
		h.learned, err = l.model.LoadLearned(data)
		h.stale = true
		if err == nil && l.recent != nil {
			err = h.loadEngineRecentRowState(l.recent)
		}
	case snapshot.AuxRecent:
		l.recent = data
		err = h.loadEngineRecentRowState(data)
	case snapshot.AuxProgress:
		h.progress, err = progress.Load(data)
	case auxNotes:
		h.notes = eventTimesAndBadRows{}
		if err = json.Unmarshal(data, &h.notes); err != nil {
			err = fmt.Errorf("ps: restore: notes: %w: %w", tidemill.ErrCorrupt, err)
		}
		if h.notes.BadCounts == nil { // older snapshots have no counts, but list every bad row
			all := h.notes.Bad
			h.notes.Bad = nil
			h.notes.addBadRows(all)
		}
	}
	return err
}

// loadEngineRecentRowState loads the engine's state about recent rows, if the engine keeps any.
func (h *homeState) loadEngineRecentRowState(data []byte) error {
	if r, ok := h.learned.(engine.StateWithTrainingData); ok {
		return r.LoadRecent(data)
	}
	return nil
}

func (l *snapshotLoader) loadCounters(s int, data []byte) error {
	var c shardCounters
	tables := l.shards[s].tables
	err := json.Unmarshal(data, &c)
	if err == nil && len(c.Overflow) != len(tables) {
		err = fmt.Errorf("%d tables, the model has %d", len(c.Overflow), len(tables))
	}
	if err != nil {
		return fmt.Errorf("ps: restore: counts of shard %d: %w: %w", s, tidemill.ErrCorrupt, err)
	}
	for i, n := range c.Overflow {
		tables[i].overflow = n
	}
	return nil
}
