package warmstart

import (
	"context"
	"slices"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// This file handles a new spec that appends classes. All values of the old classes are carried over, and those of the
// new classes are initialised.

// AddClasses converts snapshot m for a new model, the argument to, whose spec differs only by additional label classes.
// It writes the converted parts and returns their manifest. The new snapshot has the number name.Number, and the same
// lineage and stream offsets as m.
func AddClasses(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest, to *model.Model, name snapshot.PartBlobNaming) (*snapshot.Manifest, error) {
	from, err := Compile(ctx, b, m)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	parts, err := New(Source{Model: from}, TargetJob{Model: to}).Write(ctx, b, m, name)
	if err != nil {
		return nil, err
	}
	out := *m
	out.Release = tidemill.Release
	out.Ancestor = &jobs.Ancestor{Job: m.Job, Lineage: m.Lineage, Snapshot: m.Number, SpecHash: m.SpecHash, Digest: m.Digest.String(), Examples: m.Examples}
	if m.Ancestor != nil {
		out.Ancestor.Retired, out.Ancestor.Lines = m.Ancestor.Retired, m.Ancestor.Lines
	}
	out.Number, out.Generation, out.Parent, out.Schedule, out.Order, out.Created = name.Number, name.Generation, 0, nil, nil, time.Now().UTC()
	out.Spec, out.SpecHash, out.Layout, out.Parts, out.Digest = *to.Spec, to.Spec.Hash(), to.Layout, parts, snapshot.DigestOfParts(parts)
	return &out, nil
}

// addClasses adds the plan item for a label whose new list of classes extends the old one. It refuses the warm start if
// the job cannot add classes.
func (p *Plan) addClasses() {
	a, b := p.from.Spec, p.to.Spec
	added := b.Label.Classes[len(a.Label.Classes):]
	switch {
	case a.Architecture.Kind == tidemill.Graph || b.Architecture.Kind == tidemill.Graph:
		p.addDecision(jobs.Refused, "label", "the classes %q are new, and a graph has a fixed number of outputs; train it from the start", added)
	case p.from.Solves() && p.holdsLabelsBackDifferently():
		p.addDecision(jobs.Refused, "label", "architecture auto cannot add classes while it gains or loses label.delay, changes its kind, or starts from a snapshot of an earlier release; change one, and then the other")
	default:
		p.oldClasses = len(a.Label.Classes)
		p.addDecision(jobs.Initialised, "new classes", "%q are appended to the %d existing classes, which keep their positions", added, p.oldClasses)
	}
}

// sizeGrewWithClassCount reports whether a size has grown in exact proportion to the number of classes. The arguments are the old and
// the new size. It returns false if no classes were added.
func (p *Plan) sizeGrewWithClassCount(was, now int) bool {
	return p.oldClasses > 0 && was*len(p.to.Spec.Label.Classes) == now*p.oldClasses
}

// oldToNewPositionsInRow maps each position in a row of an old table to its position in a row of the new table. It returns nil if the
// rows do not grow with the classes, or if they also differ in another way.
func (p *Plan) oldToNewPositionsInRow(table int) []int {
	old, now := &p.from.Layout.Tables[table], &p.to.Layout.Tables[p.tables[table]]
	if p.oldClasses == 0 || old.Lasts > 0 {
		return nil
	}
	if adder, ok := p.to.Engine.(engine.ClassAdder); ok {
		return adder.Places(p.tables[table], p.oldClasses)
	}
	plan, err := engine.NewPlan(p.to.Spec, p.to.Plan.Shape())
	if err != nil || !p.sizeGrewWithClassCount(old.Dim, now.Dim) {
		return nil
	}
	places := identityMap(old.Dim, old.Dim)
	switch {
	case plan.Wide != nil && plan.Wide.Table == p.tables[table]:
	case plan.FM != nil && plan.FM.Table == p.tables[table]: // a row has one weight per class, followed by each class's factors
		for i := p.oldClasses; i < len(places); i++ {
			places[i] += plan.Outputs - p.oldClasses
		}
	default:
		return nil
	}
	return places
}

// grewOnlyByClasses reports whether tensor t of the new model has grown only by values for the new classes. The argument old
// is its previous shape. In architecture auto the new values are the tensor's last rows; otherwise they are at the end
// of each row. The number of rows that belong to inputs may differ.
func (p *Plan) grewOnlyByClasses(t int, old []int) bool {
	now := p.to.Layout.Tensors[t].Shape
	if p.oldClasses == 0 || len(old) != len(now) {
		return false
	}
	if p.to.Solves() {
		return p.sizeGrewWithClassCount(old[0], now[0]) && slices.Equal(old[1:], now[1:])
	}
	plan, err := engine.NewPlan(p.to.Spec, p.to.Plan.Shape())
	if err != nil {
		return false
	}
	var byInput bool
	if plan.Wide != nil {
		byInput = t == plan.Wide.Dense
	}
	if plan.FM != nil {
		byInput = t == plan.FM.Dense || t == plan.FM.DenseFactors
	}
	byInput = byInput || plan.Cross != nil && t == plan.Cross.Head
	return p.sizeGrewWithClassCount(old[len(old)-1], now[len(now)-1]) && (byInput || t == plan.Bias || plan.Deep != nil && t == plan.Deep.Head && old[0] == now[0])
}

// identityMap returns a slice of length n with out[i] = i for i < known, and -1 in the remaining positions.
func identityMap(known, n int) []int {
	out := slices.Repeat([]int{-1}, n)
	for i := range known {
		out[i] = i
	}
	return out
}

// widenForNewClasses extends a row of an old table with initial values for the new classes, and returns the extended layout and row.
// The next call reuses the row's memory.
func (c *converter) widenForNewClasses(table int, id uint64, row []float32) (snapshot.TableLayout, []float32) {
	old, now, rule := c.p.from.Layout.Tables[table], &c.p.to.Layout.Tables[c.p.tables[table]], c.p.from.Sparse[table]
	wide := old
	wide.Dim, wide.State = now.Dim, rule.StateLen(now.Dim)
	c.wide = slices.Grow(c.wide[:0], wide.Width())[:wide.Width()]
	out := c.wide
	clear(out)
	spread := func(dst, src []float32) {
		for i, at := range c.p.places[table] {
			dst[at] = src[i]
		}
	}
	w, state, was := wide.Weight(out), wide.StateOf(out), old.StateOf(row)
	now.Init.Fill(w, c.p.to.Spec.Seed, tidemill.Hash(now.Name), id, 0)
	spread(w, old.Weight(row))
	rule.Init(state, w)
	groups := rule.StateLen(2) - rule.StateLen(1) // number of optimizer state values per weight; per-row state follows them
	for g := range groups {
		spread(state[g*wide.Dim:], was[g*old.Dim:])
	}
	copy(state[groups*wide.Dim:], was[groups*old.Dim:])
	if old.Average {
		copy(wide.AverageOf(out), w)
		spread(wide.AverageOf(out), old.AverageOf(row))
		wide.PutAt(out, old.At(row))
	}
	if old.Uses {
		wide.PutUses(out, old.UsesOf(row))
	}
	return wide, out
}

// learnedStateForNewClasses returns the engine's learned state, extended for the new classes. If the snapshot has the engine's
// short-term state (snapshot.AuxRecent), it stores the converted form of that state in aux.
func (c *converter) learnedStateForNewClasses(adder engine.ClassAdder, aux map[string][]byte) (engine.Learned, error) {
	recent := c.aux[snapshot.AuxRecent]
	state, err := adder.AddClasses(c.aux[snapshot.AuxTransforms], recent, c.p.oldClasses)
	if err == nil && len(recent) > 0 {
		aux[snapshot.AuxRecent], err = state.AppendRecent(nil)
	}
	return state, err
}
