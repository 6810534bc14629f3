package predict

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A forker is an engine in a child process. The child keeps one set of dense tensors for it, until it is closed.
type forker interface {
	// Fork returns an engine in the same child, for another set of dense tensors.
	Fork() engine.Model
}

// forOtherTensors returns the compiled model for a Model with other dense tensors. The two can be closed in any order.
func forOtherTensors(compiled *model.Model) *model.Model {
	next := *compiled
	inner := &next.Engine
	if s, ok := next.Engine.(*engine.BaselineStartModel); ok {
		wrapper := *s
		next.Engine = &wrapper
		inner = &wrapper.Model
	}
	f, isolated := (*inner).(forker)
	if !isolated {
		return compiled
	}
	*inner = f.Fork()
	return &next
}

// mergedDeltas describes one or more merged deltas.
type mergedDeltas struct {
	cut  tidemill.Cut
	rows int // number of changed parameter rows in all tables
}

// mergeRatio is the minimum ratio between the row count of an update and the row count of the next newer update. It
// bounds both the number of layers that a lookup visits and the number of times that a row is copied.
const mergeRatio = 4

// smallLayerRows is the number of rows up to which an update is merged with the next one, whatever their ratio.
const smallLayerRows = 1 << 10

// WithDelta returns a new Model that is m with the parameter changes in d applied. d must continue from the topic offsets
// that m has reached. The result shares the memory of m, and m may be closed first. It has m's version number and the
// offsets of d.
//
// The argument stored is the newest stored version in memory, or nil. If m has reached that version's offsets, the
// result is layered on that version and drops the updates that it includes. Without this, a model that is updated for a
// long time would keep an old version alive, and grow.
func (m *Model) WithDelta(d *delta.Delta, stored *Model) (next *Model, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("apply the delta at %v to version %d of model %s: %w", d.Cut, m.version.Number, m.version.Model, err)
		}
	}()
	tables, tensors := m.compiled.Engine.Tables(), m.compiled.Engine.Tensors()
	if len(m.tables) != len(tables) || !d.Fits(m.version.Lineage, m.Outputs()) || len(d.Tables) != len(tables) {
		return nil, fmt.Errorf("%w: it has lineage %q and %d tables", tidemill.ErrInvalid, d.Lineage, len(d.Tables))
	}
	f := &snapshot.VersionFiles{Version: m.version, Transforms: d.Transforms, Probes: snapshot.Probes{Rows: m.probes.Rows, Expected: d.Expected}}
	v := &f.Version
	v.Cut, v.Examples, v.Watermark, v.Created = d.Cut.Clone(), d.Examples, d.Watermark, time.UnixMilli(d.Made).UTC()
	for i, t := range d.Tables {
		spec := m.compiled.Layout.Tables[i].TableSpec
		if t.Dim != spec.Dim {
			return nil, fmt.Errorf("%w: table %q has rows of %d values, not %d", tidemill.ErrCorrupt, spec.Name, t.Dim, spec.Dim)
		}
		f.Tables = append(f.Tables, snapshot.Frozen{TableSpec: spec, IDs: t.IDs, Weights: t.Weights, Gone: t.Gone, Held: t.Held})
	}
	left := 0
	for _, t := range tensors {
		f.Tensors = append(f.Tensors, snapshot.FrozenTensor{TensorSpec: t, Values: make([]float32, t.Len())})
		left += t.Len()
	}
	for _, b := range d.Blocks {
		if b.Tensor < 0 || b.Tensor >= len(tensors) || b.Block < 0 || b.Block >= tensors[b.Tensor].Blocks() {
			return nil, fmt.Errorf("%w: block %d of tensor %d", tidemill.ErrCorrupt, b.Block, b.Tensor)
		}
		left -= copy(f.Tensors[b.Tensor].Values[b.Block*tidemill.BlockSize:], b.Values)
	}
	if left != 0 {
		return nil, fmt.Errorf("%w: %d values of its tensors are missing", tidemill.ErrCorrupt, left)
	}
	next = &Model{compiled: forOtherTensors(m.compiled), stream: m.stream, names: m.names}
	if err = next.loadState(f); err == nil {
		err = next.fillTablesWithDelta(f, m, stored)
	}
	if err != nil {
		next.Close()
		return nil, err
	}
	return next, nil
}

// canRebaseDeltasOn reports whether the given stored version can become the new base for m's live updates. It must come from
// the same training run, and lie between m's current base and m's latest update.
func (m *Model) canRebaseDeltasOn(stored *Model) bool {
	return stored != nil && len(stored.updates) == 0 && len(stored.tables) == len(m.tables) &&
		stored.version.Lineage == m.version.Lineage && stored.version.SpecHash == m.version.SpecHash &&
		!slices.Equal(m.rootCut, stored.version.Cut) && delta.IsCutBetween(m.rootCut, stored.version.Cut, m.version.Cut)
}

// fillTablesWithDelta gives m the tables of prev, with the rows in f added as one more update.
func (m *Model) fillTablesWithDelta(f *snapshot.VersionFiles, prev, stored *Model) error {
	root, kept := prev, prev.updates
	if prev.canRebaseDeltasOn(stored) {
		root = stored
		for len(kept) > 0 && delta.IsCutBetween(nil, kept[0].cut, stored.version.Cut) {
			kept = kept[1:]
		}
	}
	m.rootCut = root.rootCut
	newest := mergedDeltas{cut: f.Version.Cut}
	for _, t := range f.Tables {
		newest.rows += len(t.IDs) + len(t.Gone)
	}
	apart := len(kept)
	for ; apart > 0 && kept[apart-1].rows <= max(smallLayerRows, mergeRatio*newest.rows); apart-- {
		newest.rows += kept[apart-1].rows
	}
	newest.rows = 0
	for i := range f.Tables {
		below := prev.tables[i].rows
		if root != prev {
			below = below.Onto(len(kept), root.tables[i].rows)
		}
		t, err := newTable(&f.Tables[i], below, m.compiled.Spec, nil)
		if err == nil && apart < len(kept) {
			t.rows, err = t.rows.Collapse(len(kept)-apart+1, nil)
		}
		if err != nil {
			return err
		}
		t.markShardsAtRowLimit(m.shardCount(), f.Tables[i].Held, nil)
		m.tables = append(m.tables, t)
		m.bytes += t.rows.TopBytes()
		newest.rows += t.rows.Top().Entries()
	}
	m.updates = append(slices.Clone(kept[:apart]), newest)
	return nil
}
