package warmstart

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// groupBytes is the approximate number of snapshot bytes held in memory at a time.
const groupBytes = 512 << 20

// Write converts m, the plan's source snapshot, and writes the parts of the new job's first snapshot. Blob names are
// derived from name, with a different Attempt for each part. Write holds one group of shards and all dense tensors in
// memory at a time. It returns p.Err() if the plan has refused items, and tidemill.ErrCorrupt, with the blob's name, if
// m is damaged.
func (p *Plan) Write(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest, name snapshot.PartBlobNaming) ([]snapshot.Part, error) {
	return p.writeSnapshotParts(ctx, b, m, name, groupBytes)
}

func (p *Plan) writeSnapshotParts(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest, name snapshot.PartBlobNaming, limit int64) ([]snapshot.Part, error) {
	if err := p.Err(); err != nil {
		return nil, err
	}
	var total int64
	for _, part := range m.Parts {
		for _, info := range part.Blobs {
			total += info.Bytes
		}
	}
	c := newConverter(p, m.Examples)
	return c.writeParts(ctx, b, name, total, limit, func() error {
		// The first pass reads all shards, because a new dense block may need values from any old block.
		want := func(shard int) bool { return c.pass == 0 || c.needsOldShard(shard) }
		return snapshot.ReadParts(ctx, b, m.Parts, m.Layout, want, c)
	})
}

// newConverter returns a converter for a source that has trained the given number of examples.
func newConverter(p *Plan, examples int64) *converter {
	return &converter{
		p: p, oldShards: p.shardCount(p.from), newShards: p.shardCount(p.to), examples: uint64(examples),
		seen: map[blockKey]snapshot.Block{}, aux: map[string][]byte{},
	}
}

// writeParts writes a state of total bytes as parts of about limit bytes. It calls fill to supply the shards of each part.
func (c *converter) writeParts(ctx context.Context, b *blob.Bucket, name snapshot.PartBlobNaming, total, limit int64, fill func() error) ([]snapshot.Part, error) {
	v := c.newShards
	groups := int(min(int64(v), max(1, (total+limit-1)/limit)))
	var parts []snapshot.Part
	for g := range groups {
		c.beginShardRange(g*v/groups, (g+1)*v/groups)
		if err := fill(); err != nil {
			return nil, err
		}
		c.pass++
		images, err := c.newShardContents()
		if err != nil {
			return nil, err
		}
		name.Attempt = int64(g) + 1
		prefix, err := name.Prefix()
		if err != nil {
			return nil, err
		}
		part, err := snapshot.WritePart(ctx, b, prefix, c.p.to.Layout, images)
		if err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// converter is a snapshot.StateSink that converts old shards to new ones. Each pass produces the new shards in [lo, hi).
type converter struct {
	p                    *Plan
	oldShards, newShards int // old and new number of shards
	examples             uint64
	lo, hi               int
	pass                 int
	shards               []convertedShardRows // rows of the new shards, indexed by shard number minus lo
	row                  []float32
	wide                 []float32                   // reusable buffer for a row that was extended for new classes
	seen                 map[blockKey]snapshot.Block // dense blocks of the old snapshot; complete after the first pass
	aux                  map[string][]byte           // named state other than parameters (aux entries), from the old job's home shard
	backfilled           map[uint64]bool             // ids of the backfilled pages in the current shards
}

type blockKey struct{ tensor, block int }

// convertedShardRows holds the ids and rows of a new shard, indexed by table.
type convertedShardRows struct {
	ids  [][]uint64
	rows [][]float32
}

func (c *converter) beginShardRange(lo, hi int) {
	c.lo, c.hi = lo, hi
	c.shards = make([]convertedShardRows, hi-lo)
	for i := range c.shards {
		n := len(c.p.to.Layout.Tables)
		c.shards[i] = convertedShardRows{make([][]uint64, n), make([][]float32, n)}
	}
	c.addBackfilledPages()
}

// needsOldShard reports whether an old shard has ids that belong to the new shards in [lo, hi). For any number of shards, each
// shard is a contiguous range of hashes.
func (c *converter) needsOldShard(shard int) bool {
	return shard*c.newShards < c.hi*c.oldShards && (shard+1)*c.newShards > c.lo*c.oldShards
}

// Rows implements snapshot.StateSink.
func (c *converter) Rows(shard, table int, ids []uint64, rows []float32) error {
	to := c.p.tables[table]
	if to < 0 {
		return nil
	}
	width, paged := c.p.from.Layout.Tables[table].Width(), c.p.from.Layout.Tables[table].Lasts > 0
	for i, id := range ids {
		if paged && c.backfilled[id] {
			continue
		}
		s := shard
		if c.oldShards != c.newShards {
			if id == math.MaxUint64-uint64(shard) && c.p.from.Layout.Tables[table].MaxRows > 0 {
				continue // drop the overflow row, which the ids rejected by a full shard share
			}
			s = tidemill.ShardOf(id, c.newShards)
		}
		if s < c.lo || s >= c.hi {
			continue
		}
		out := &c.shards[s-c.lo]
		out.ids[to] = append(out.ids[to], id)
		out.rows[to] = append(out.rows[to], c.convert(table, id, rows[i*width:(i+1)*width])...)
	}
	return nil
}

// convert returns a row in its new layout. The next call reuses the row's memory.
func (c *converter) convert(table int, id uint64, row []float32) []float32 {
	to := c.p.tables[table]
	old, now := c.p.from.Layout.Tables[table], c.p.to.Layout.Tables[to]
	if c.p.places[table] != nil {
		old, row = c.widenForNewClasses(table, id, row)
	}
	width := now.Width()
	c.row = slices.Grow(c.row[:0], width)[:width]
	out := c.row
	w := now.Weight(out)
	if c.p.needsRowConversion(table) {
		c.p.to.Engine.(engine.StatefulModel).ConvertRow(to, w, old.Weight(row))
	} else {
		clear(w[copy(w, old.Weight(row)):])
	}
	if f, ok := quant.Parse(now.Values); ok {
		f.Nearest(w) // round to the table's precision, as the parameter server expects for packing
	}
	if c.p.keepSparse[table] {
		state := now.StateOf(out)
		clear(state[copy(state, old.StateOf(row)):])
		if len(state) > old.State {
			rescaleAccumulators(state, optimizerForTable(c.p.from.Spec.Optimizer, old.Name), optimizerForTable(c.p.to.Spec.Optimizer, now.Name))
		}
	} else {
		c.p.to.Sparse[to].Init(now.StateOf(out), w)
	}
	switch {
	case !now.Uses:
	case old.Uses:
		now.PutUses(out, old.UsesOf(row))
	default:
		now.PutUses(out, 0)
	}
	if !now.Average {
		return out
	}
	avg, at := now.AverageOf(out), c.examples
	switch {
	case !old.Average:
		copy(avg, w)
	case c.p.hasSameAveragingDecay():
		copy(avg, old.AverageOf(row))
		at = old.At(row)
	default:
		snapshot.AdvanceMovingAverage(avg, w, old.AverageOf(row), c.p.from.Decay(), c.examples-min(c.examples, old.At(row)))
	}
	now.PutAt(out, at)
	return out
}

func (p *Plan) hasSameAveragingDecay() bool {
	return p.from.Decay() == p.to.Decay()
}

// Block implements snapshot.StateSink.
func (c *converter) Block(_ int, b snapshot.Block) error {
	if c.pass == 0 {
		b.Weight, b.State, b.Average = slices.Clone(b.Weight), slices.Clone(b.State), slices.Clone(b.Average)
		rescaleAccumulators(b.State, c.p.from.Spec.Optimizer.Dense, c.p.to.Spec.Optimizer.Dense)
		c.seen[blockKey{b.Tensor, b.Block}] = b
	}
	return nil
}

// Aux implements snapshot.StateSink.
func (c *converter) Aux(shard int, name string, data []byte) error {
	// Per-shard counters and admission counts refer to the old tables, so each new shard starts them at zero.
	counted := name == snapshot.AuxCounts || strings.HasPrefix(name, snapshot.AuxAdmission)
	if c.pass == 0 && shard == tidemill.HomeShard(c.oldShards) && !counted {
		c.aux[name] = data
	}
	return nil
}

// newShardContents returns the contents of the new shards in [lo, hi), in the form in which they are written to a snapshot.
func (c *converter) newShardContents() ([]snapshot.FrozenShard, error) {
	var images []snapshot.FrozenShard
	blocks := map[int][]snapshot.Block{}
	for t, l := range c.p.to.Layout.Tensors {
		var whole *tensorValues
		for b := range l.Blocks() {
			s := tidemill.BlockShard(l.Name, b, c.newShards)
			if s < c.lo || s >= c.hi {
				continue
			}
			if c.p.tensors[t].rows != nil && whole == nil {
				whole = c.remapTensor(t)
			}
			blocks[s] = append(blocks[s], c.newTensorBlock(t, b, whole))
		}
	}
	for i, rows := range c.shards {
		img := snapshot.FrozenShard{Shard: c.lo + i, Tables: make([]snapshot.FrozenShardTable, len(rows.ids)), Blocks: blocks[c.lo+i]}
		for t, ids := range rows.ids {
			if len(ids) > 0 {
				img.Tables[t].Rows = &convertedTableRows{ids: ids, rows: rows.rows[t], width: c.p.to.Layout.Tables[t].Width()}
			}
		}
		if img.Shard == tidemill.HomeShard(c.newShards) {
			var err error
			if img.Aux, err = c.homeShardState(); err != nil {
				return nil, err
			}
		} else if sweeps, ok := c.aux[snapshot.AuxSweeps]; ok && c.p.sameStream {
			img.Aux = map[string][]byte{snapshot.AuxSweeps: sweeps}
		}
		images = append(images, img)
	}
	return images, nil
}

// convertedTableRows implements snapshot.Rows for one table of a new shard. All its rows count as changed.
type convertedTableRows struct {
	ids   []uint64
	rows  []float32
	width int
}

func (r *convertedTableRows) Len() int             { return len(r.ids) }
func (r *convertedTableRows) Changed(uint32) bool  { return true }
func (r *convertedTableRows) CountChanged() int    { return len(r.ids) }
func (r *convertedTableRows) Done(snapshot.Digest) {}

func (r *convertedTableRows) List(bool) iter.Seq2[uint32, uint64] {
	return func(yield func(uint32, uint64) bool) {
		for i, id := range r.ids {
			if !yield(uint32(i), id) {
				return
			}
		}
	}
}

func (r *convertedTableRows) Copy(dst []float32, rows []uint32) {
	for i, row := range rows {
		copy(dst[i*r.width:(i+1)*r.width], r.rows[int(row)*r.width:])
	}
}

// newTensorBlock returns block b of new tensor t. whole is the result of remap if the tensor is converted row by row, and
// otherwise nil.
func (c *converter) newTensorBlock(t, b int, whole *tensorValues) snapshot.Block {
	l := c.p.to.Layout.Tensors[t]
	n := l.BlockLen(b)
	rule := c.p.to.Dense
	out := snapshot.Block{Tensor: t, Block: b, Weight: make([]float32, n), State: make([]float32, rule.StateLen(n))}
	at := l.BlockStart(b)
	var old snapshot.Block
	found := false
	if from := c.p.tensors[t].from; from >= 0 && whole == nil {
		old, found = c.oldValuesAsBlock(from, at, n)
	}
	switch {
	case whole != nil:
		copy(out.Weight, whole.weight[at:])
		rule.Init(out.State, out.Weight)
		if c.p.keepDense {
			whole.copyOptimizerState(out.State, at, n)
		}
	case found:
		copy(out.Weight, old.Weight)
		if c.p.keepDense {
			copy(out.State, old.State)
		} else {
			rule.Init(out.State, out.Weight)
		}
	default:
		c.p.to.Begin(t, at, out.Weight)
		rule.Init(out.State, out.Weight)
	}
	if !l.Average {
		return out
	}
	out.Average, out.At = slices.Clone(out.Weight), c.examples
	switch {
	case whole != nil:
		copy(out.Average, whole.average[at:])
	case !found || old.Average == nil:
	case c.p.hasSameAveragingDecay():
		copy(out.Average, old.Average)
		out.At = old.At
	default:
		c.catchUpAveragedWeights(out.Average, old)
	}
	return out
}

// oldValuesAsBlock returns the n values of an old tensor that begin at position at, with their optimizer state and
// averages. The old blocks may have another size. It reports false if the snapshot lacks one of them.
func (c *converter) oldValuesAsBlock(tensor, at, n int) (snapshot.Block, bool) {
	l, rule := c.p.from.Layout.Tensors[tensor], c.p.from.TensorRule(tensor)
	size := l.FullBlockLen()
	if o, ok := c.seen[blockKey{tensor, at / size}]; !ok || at%size == 0 && len(o.Weight) == n {
		return o, ok
	}
	groups := rule.StateLen(2) - rule.StateLen(1) // values of state per weight; the rest belongs to the block
	out := snapshot.Block{State: make([]float32, rule.StateLen(n))}
	for done := 0; done < n; {
		o, ok := c.seen[blockKey{tensor, (at + done) / size}]
		from := (at + done) % size
		if !ok || from >= len(o.Weight) || len(o.State) != rule.StateLen(len(o.Weight)) {
			return out, false
		}
		end := min(len(o.Weight), from+n-done)
		out.Weight = append(out.Weight, o.Weight[from:end]...)
		if len(o.Average) > 0 {
			out.Average = append(out.Average, o.Average[from:end]...)
		}
		for g := range groups {
			copy(out.State[g*n+done:], o.State[g*len(o.Weight):][from:end])
		}
		// Every step updates all blocks of a tensor, so they agree in these values.
		copy(out.State[groups*n:], o.State[groups*len(o.Weight):])
		out.At = o.At
		done += end - from
	}
	return out, true
}

func (c *converter) catchUpAveragedWeights(dst []float32, old snapshot.Block) {
	snapshot.AdvanceMovingAverage(dst, old.Weight, old.Average, c.p.from.Decay(), c.examples-min(c.examples, old.At))
}

// tensorValues is a complete new tensor, assembled from rows of an old tensor and initial values.
type tensorValues struct {
	weight, average []float32
	// state[g][i] is the g-th optimizer state value of weight i, and known[i] is set if it was carried over. rest is
	// the optimizer's additional per-block state.
	state [][]float32
	known []bool
	rest  []float32
}

// copyOptimizerState copies the carried-over optimizer state of the n weights starting at index at into dst.
func (v *tensorValues) copyOptimizerState(dst []float32, at, n int) {
	for g, s := range v.state {
		for i := range n {
			if v.known[at+i] {
				dst[g*n+i] = s[at+i]
			}
		}
	}
	copy(dst[len(v.state)*n:], v.rest)
}

// remapTensor builds new tensor t from the old one, row by row.
func (c *converter) remapTensor(t int) *tensorValues {
	move := c.p.tensors[t]
	now, old := c.p.to.Layout.Tensors[t], c.p.from.Layout.Tensors[move.from]
	rule := c.p.from.Dense
	// Every optimizer keeps a fixed number of state values per weight, followed by some per row or block.
	groups := rule.StateLen(2) - rule.StateLen(1)
	n := now.Len()
	v := &tensorValues{weight: make([]float32, n), average: make([]float32, n), state: make([][]float32, groups), known: make([]bool, n)}
	for g := range v.state {
		v.state[g] = make([]float32, n)
	}
	c.p.to.Begin(t, 0, v.weight)
	copy(v.average, v.weight)
	averages := make([][]float32, old.Blocks())
	for b := range averages {
		o, ok := c.seen[blockKey{move.from, b}]
		switch {
		case !ok:
		case o.Average == nil:
			averages[b] = o.Weight
		default:
			averages[b] = make([]float32, len(o.Weight))
			c.catchUpAveragedWeights(averages[b], o)
		}
	}
	width, oldWidth := now.Len()/now.Shape[0], old.Len()/old.Shape[0] // new classes make rows longer
	for row, from := range move.rows {
		for k := range oldWidth {
			if from < 0 {
				break
			}
			dst, src := row*width+k, from*oldWidth+k
			b, i := src/old.FullBlockLen(), src%old.FullBlockLen()
			o, ok := c.seen[blockKey{move.from, b}]
			if !ok {
				continue
			}
			v.weight[dst], v.average[dst], v.known[dst] = o.Weight[i], averages[b][i], true
			for g := range groups {
				v.state[g][dst] = o.State[g*len(o.Weight)+i]
			}
			v.rest = o.State[groups*len(o.Weight):]
		}
	}
	return v
}

// auxNotes is the name of the aux entry with the home shard's notes, a JSON object.
const auxNotes = "notes"

// homeShardState returns the new job's state other than parameters, as aux entries by name. One shard, the home shard, stores
// them.
func (c *converter) homeShardState() (map[string][]byte, error) {
	out := map[string][]byte{}
	state := c.p.to.NewLearned()
	data, ok := c.aux[snapshot.AuxTransforms]
	if adder, adds := c.p.to.Engine.(engine.ClassAdder); ok && adds && c.p.keepLearned && c.p.oldClasses > 0 {
		var err error
		if state, err = c.learnedStateForNewClasses(adder, out); err != nil {
			return nil, err
		}
	} else if ok && c.p.keepLearned {
		var err error
		if state, err = c.p.to.LoadLearned(data); err != nil {
			return nil, err
		}
		// The engine's short-term state holds recent rows with their label averages. If the old job had no label delay,
		// these averages include each row's own label, so a new job with a delay drops the state.
		leaky := c.p.delayChanged && !c.p.to.Spec.Label.Delay.IsZero()
		if recent, ok := c.aux[snapshot.AuxRecent]; ok && !leaky {
			out[snapshot.AuxRecent] = recent
		}
	} else if ok && !c.p.from.Solves() && !c.p.to.Solves() {
		old, err := c.p.from.Plan.LoadState(data)
		if err != nil {
			return nil, err
		}
		if state, _, err = c.p.to.Plan.CarryState(old, func(name string) bool { return c.p.same[name] }); err != nil {
			return nil, err
		}
	}
	var err error
	if out[snapshot.AuxTransforms], err = state.AppendBinary(nil); err != nil {
		return nil, err
	}
	if c.p.sameStream {
		maps.Copy(out, copyWithoutKey(copyWithoutKey(c.aux, snapshot.AuxTransforms), snapshot.AuxRecent))
		if notes, ok := out[auxNotes]; ok && c.p.from.Spec.Time.Column != c.p.to.Spec.Time.Column {
			if out[auxNotes], err = withoutJSONMember(notes, "event_max"); err != nil {
				return nil, err
			}
		}
	}
	if _, ok := out[snapshot.AuxProgress]; !ok {
		if out[snapshot.AuxProgress], err = progress.NewForJob(c.p.to.Spec).AppendBinary(nil); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func copyWithoutKey(m map[string][]byte, name string) map[string][]byte {
	m = maps.Clone(m)
	delete(m, name)
	return m
}

// withoutJSONMember returns a JSON object without one of its members.
func withoutJSONMember(data []byte, name string) ([]byte, error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(data, &members); err != nil {
		return nil, fmt.Errorf("notes of the home shard: %w: %w", tidemill.ErrCorrupt, err)
	}
	delete(members, name)
	return json.Marshal(members)
}

// Manifest returns the manifest of the new job's first snapshot, with the given parts and with m as its ancestor. The
// caller must fill in Job, Lineage, Number, Generation, Schema and Created.
func (p *Plan) Manifest(m *snapshot.Manifest, parts []snapshot.Part) *snapshot.Manifest {
	out := &snapshot.Manifest{
		Format: snapshot.Format, Model: p.to.Spec.Model,
		Ancestor: &jobs.Ancestor{
			Job: m.Job, Lineage: m.Lineage, Snapshot: m.Number, SpecHash: m.SpecHash, Digest: m.Digest.String(), Examples: m.Examples, Retired: p.RemovedFeatures(),
		},
		StreamTopic: p.topic, StreamIdentity: p.identity, Cut: p.Begin(), Round: m.Round, Examples: m.Examples,
		SpecHash: p.to.Spec.Hash(), Spec: *p.to.Spec, Profile: m.Profile,
		Metrics: map[string]float64{}, Layout: p.to.Layout, Parts: parts, Digest: snapshot.DigestOfParts(parts),
	}
	if p.sameStream {
		maps.Copy(out.Metrics, m.Metrics)
		if p.from.Spec.Time.Column == p.to.Spec.Time.Column {
			out.WatermarkMS = m.WatermarkMS
		}
	}
	return out
}

var _ snapshot.StateSink = (*converter)(nil)

// Compile compiles the spec of a snapshot in a store.
func Compile(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest) (*model.Model, error) {
	schema, err := model.DecodeSchema(m.Schema)
	if err != nil {
		return nil, err
	}
	return model.CompileFromStore(ctx, b, &m.Spec, schema, engine.Options{})
}
