package warmstart

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// # Warm starts
//
// Table rows are keyed by hashes and cannot be attributed to a feature. The rows of a removed feature therefore stay in the table, unused.
// Manifests record that feature's name and definition (ancestor.retired). A feature whose ids would change their meaning (edges, buckets,
// column, clip) is refused.
//
// The position is the snapshot's cut. A different or recreated stream requires stream.from. Expired or skipped rows are listed as dropped,
// since refusing them would force training from scratch.
//
// The example count continues, because schedules and averages depend on it.
//
// Rejected:
//   - Converting while servers load. Restores, garbage collection and rebuilds would all need the old job's files and spec.
//   - Tagging rows with their feature. It costs four bytes per row for a rare operation, and crosses belong to several features.
//   - Rescaling FTRL's z. That needs the history wherever L1 holds a weight at zero.

// Source is the snapshot that a job starts from.
type Source struct {
	Model    *model.Model
	Topic    string
	Identity string // identity of the topic, which changes if the topic is recreated
	Cut      tidemill.Cut
	// Retired are features of earlier specs whose rows may still be in the tables.
	Retired []jobs.RetiredFeature
}

// TargetJob describes the new job.
type TargetJob struct {
	Model    *model.Model
	Topic    string
	Identity string
	// First and Next give the range of offsets that the topic holds.
	First, Next tidemill.Cut
	// Begin is the starting position from the spec. The field Says is set if the spec states it explicitly rather than
	// by default.
	Begin   tidemill.Cut
	Says    bool
	Offsets bool // whether the spec gives Begin as explicit offsets
	// Seam is set if the topic is another than the snapshot's, and the rows of both have event times.
	Seam *Seam
}

// Plan describes how each part of the snapshot is treated. It depends only on the arguments of New.
type Plan struct {
	// Items is sorted by action: refused, dropped, initialised, carried.
	Items []jobs.Item `json:"items"`

	from, to     *model.Model
	topic        string
	identity     string // identity of the new job's topic
	sameStream   bool
	begin        tidemill.Cut
	readFrom     tidemill.Cut // see ReadFrom
	history      *tidemill.History
	tables       []int // index of the new table for each old table; -1 if it is dropped
	tensors      []tensorValueSource
	keepSparse   []bool // whether optimizer state is kept, indexed by old table
	keepDense    bool
	same         map[string]bool // features whose learned transform state is kept
	keepLearned  bool            // whether the engine's learned state is kept unchanged; only for engines that have such state
	delayChanged bool            // whether exactly one of the two jobs has a label delay
	oldClasses   int             // old number of classes if classes are added, and otherwise 0
	places       map[int][]int   // new position of each weight in a row, for each old table whose rows grow with the classes
	retired      []jobs.RetiredFeature
	windowCarryOverPlan
}

// tensorValueSource describes where a new tensor's values come from.
type tensorValueSource struct {
	from int   // index of the old tensor; -1 to use initial values
	rows []int // old row for each new row, or -1 for initial values; nil if the tensor is copied unchanged
}

// New compares the snapshot with the new job and returns the plan for the warm start.
func New(from Source, to TargetJob) *Plan {
	p := &Plan{from: from.Model, to: to.Model, topic: to.Topic, identity: to.Identity, same: map[string]bool{}, places: map[int][]int{}}
	p.sameStream = from.Topic == to.Topic && from.Identity == to.Identity
	p.planStartPosition(from, to)
	p.checkSameLabel()
	p.planFeatures(from.Retired)
	p.planEngineState()
	p.planWindows(from, to)
	p.planTableCarryOver()
	p.planTensorCarryOver()
	p.planOptimizerState()
	p.planAveragedWeights()
	p.planMetrics()
	order := map[string]int{jobs.Refused: 0, jobs.Dropped: 1, jobs.Initialised: 2, jobs.Carried: 3}
	slices.SortStableFunc(p.Items, func(a, b jobs.Item) int { return order[a.Action] - order[b.Action] })
	return p
}

// Begin returns the cut from which the new job reads.
func (p *Plan) Begin() tidemill.Cut { return p.begin.Clone() }

// ContinuesSameStream reports whether the new job continues reading the old job's stream.
func (p *Plan) ContinuesSameStream() bool { return p.sameStream }

// RemovedFeatures returns the features that the new spec lacks, but whose rows may remain in the tables.
func (p *Plan) RemovedFeatures() []jobs.RetiredFeature { return slices.Clone(p.retired) }

// DecisionsWithAction returns the items that have the given action.
func (p *Plan) DecisionsWithAction(action string) []jobs.Item {
	var out []jobs.Item
	for _, i := range p.Items {
		if i.Action == action {
			out = append(out, i)
		}
	}
	return out
}

// Losses returns the items that the user must confirm: discarded learned state, and rows that will never be trained on.
func (p *Plan) Losses() []jobs.Item { return p.DecisionsWithAction(jobs.Dropped) }

// Err returns an error that wraps tidemill.ErrInvalid and lists the refused items, or nil if there are none.
func (p *Plan) Err() error {
	var lines []string
	for _, i := range p.DecisionsWithAction(jobs.Refused) {
		lines = append(lines, i.What+": "+i.Why)
	}
	if len(lines) == 0 {
		return nil
	}
	return tidemill.Invalid("the job cannot start from this snapshot:\n%s", "", strings.Join(lines, "\n"))
}

func (p *Plan) addDecision(action, what, why string, args ...any) {
	p.Items = append(p.Items, jobs.Item{What: what, Action: action, Why: fmt.Sprintf(why, args...)})
}

// addDiscardDecision adds an item to the plan that tells the user that some learned state is discarded.
func (p *Plan) addDiscardDecision(what, why string, args ...any) {
	p.Items = append(p.Items, jobs.Item{What: what, Action: jobs.Dropped, Trained: true, Why: fmt.Sprintf(why, args...)})
}

// planStartPosition decides where the new job begins to read.
func (p *Plan) planStartPosition(from Source, to TargetJob) {
	const what = "position"
	if !p.sameStream {
		p.begin = to.Begin.Clone()
		why := fmt.Sprintf("topic %s differs from the snapshot's topic, %s", to.Topic, from.Topic)
		if from.Topic == to.Topic {
			why = fmt.Sprintf("topic %s was recreated after the snapshot", to.Topic)
		}
		if !to.Says {
			p.addDecision(jobs.Refused, what, "%s; say with stream.from where to begin, earliest or latest", why)
			return
		}
		p.planSwitch(from, to)
		p.addDecision(jobs.Initialised, what, "%s; training begins at offsets %v", why, []int64(p.begin))
		return
	}
	p.history = from.Model.Spec.Stream.History
	p.begin = from.Cut.Clone()
	for i := len(p.begin); i < len(to.First); i++ {
		p.begin = append(p.begin, to.First[i]) // partitions added after the snapshot start at their first row
	}
	if len(p.begin) > len(to.First) {
		p.addDecision(jobs.Refused, what, "the snapshot has %d partitions and the topic %d", len(from.Cut), len(to.First))
		return
	}
	for i, o := range p.begin {
		if o > to.Next[i] {
			p.addDecision(jobs.Refused, what, "partition %d ends at %d, before the snapshot's %d: rows were lost", i, to.Next[i], o)
			return
		}
		at, why := max(o, to.First[i]), "the stream no longer holds them"
		if to.Offsets {
			at = to.Begin[i]
			if at > to.First[i] {
				why = "stream.offsets leaves them out"
			}
		}
		if at < o {
			p.addDecision(jobs.Refused, what, "stream.offsets begins partition %d at %d, but the snapshot includes the rows before %d: rows would be trained twice; leave stream.offsets out", i, at, o)
			return
		}
		if at > o {
			p.addDecision(jobs.Dropped, fmt.Sprintf("rows of partition %d", i), "offsets %d to %d follow the snapshot and are never trained: %s", o, at-1, why)
		}
		p.begin[i] = at
	}
	p.addDecision(jobs.Carried, what, "training resumes at offsets %v", []int64(p.begin))
}

// planFeatures decides whether each feature's learned state is carried over, by comparing the feature's meaning in the two
// specs.
func (p *Plan) planFeatures(retired []jobs.RetiredFeature) {
	was, err := feature.Definitions(p.from.Spec, windowed.ExtendSchema(p.from.Spec, p.from.Schema))
	if err == nil {
		var now []feature.Definition
		if now, err = feature.Definitions(p.to.Spec, windowed.ExtendSchema(p.to.Spec, p.to.Schema)); err == nil {
			p.compareFeatures(was, now, retired)
			p.planScoreColumns()
		}
	}
	if err != nil { // not expected, because both specs have already compiled
		p.addDecision(jobs.Refused, "features", "%v", err)
	}
}

// planScoreColumns adds an item for each computed column whose model file has changed. A score has the same meaning
// whichever model computes it, so its weights are kept.
func (p *Plan) planScoreColumns() {
	was := expr.FileHashesByColumn(p.from.Spec)
	now := expr.FileHashesByColumn(p.to.Spec)
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if old, ok := was[name]; ok && !slices.Equal(old, now[name]) {
			p.addDecision(jobs.Carried, "column "+name, "its scores now come from a different model file")
		}
	}
}

func (p *Plan) compareFeatures(was, now []feature.Definition, retired []jobs.RetiredFeature) {
	find := func(list []feature.Definition, name string) *feature.Definition {
		for i := range list {
			if list[i].Name == name {
				return &list[i]
			}
		}
		return nil
	}
	const rename = "give it another name to train it from scratch"
	for i := range now {
		f := &now[i]
		what := "feature " + f.Name
		old := find(was, f.Name)
		if old == nil {
			k := slices.IndexFunc(retired, func(r jobs.RetiredFeature) bool { return r.Name == f.Name })
			if k < 0 || f.Dense {
				p.addDecision(jobs.Initialised, what, "the snapshot lacks it")
				continue
			}
			if d := feature.DefinitionFromStored(f.Name, retired[k].Means).DescribeDifference(*f); d != "" {
				p.addDecision(jobs.Refused, what, "an earlier spec had a feature of this name, whose rows are still in the tables: %s; %s", d, rename)
				continue
			}
			p.addDecision(jobs.Carried, what, "an earlier spec had it, and its rows are still there")
			continue
		}
		if d := old.DescribeDifference(*f); d != "" {
			p.addDecision(jobs.Refused, what, "%s; %s", d, rename)
			continue
		}
		if old.Window != f.Window {
			p.addDecision(jobs.Carried, what, "it was a %s and is a %s; its weights are kept", old.Window, f.Window)
			if f.Learns != "" && !p.from.Solves() {
				p.addDecision(jobs.Initialised, "transform of "+f.Name, "%s", f.Learns)
			}
			continue
		}
		why := ""
		if old.Merges != f.Merges {
			why = "its values keep their ids, but different values are now merged or left out"
		}
		p.addDecision(jobs.Carried, what, "%s", why)
		switch {
		case old.Learns == "" && f.Learns == "":
		case old.Learns == f.Learns && old.Merges == f.Merges:
			p.same[f.Name] = true
			p.addDecision(jobs.Carried, "transform of "+f.Name, "%s", f.Learns)
		default:
			if old.Learns != "" {
				p.addDiscardDecision("transform of "+f.Name, "it learned %s", old.Learns)
			}
			if f.Learns != "" {
				p.addDecision(jobs.Initialised, "transform of "+f.Name, "%s", f.Learns)
			}
		}
	}
	for _, f := range was {
		if find(now, f.Name) != nil {
			continue
		}
		if f.Dense {
			p.addDiscardDecision("feature "+f.Name, "it is not in the new spec, so its weights are discarded")
			continue
		}
		p.addDiscardDecision("feature "+f.Name, "it is not in the new spec; its rows stay in the tables, unused")
		p.retired = append(p.retired, jobs.RetiredFeature{Name: f.Name, Means: slices.Clone(f.Means)})
	}
	for _, r := range retired {
		if find(now, r.Name) == nil {
			p.retired = append(p.retired, r)
		}
	}
}

// planEngineState decides whether the engine's learned state other than parameters is carried over.
func (p *Plan) planEngineState() {
	if !p.from.Solves() || !p.to.Solves() {
		return
	}
	const what = "learned column state"
	if was := max(1, p.from.Spec.Train.Negatives); was != max(1, p.to.Spec.Train.Negatives) {
		p.addDecision(jobs.Refused, "train.negatives", "architecture auto has counted the labels in a sample of %s negatives; keep that rate, or train it from the start", was)
		return
	}
	a, b := p.from.Plan.Shape(), p.to.Plan.Shape()
	a.DenseNames = setDifference(a.DenseNames, series.SimpleForecastsOf(p.from.Spec).NearColumnNames())
	b.DenseNames = setDifference(b.DenseNames, series.SimpleForecastsOf(p.to.Spec).NearColumnNames())
	if !slices.Equal(a.DenseNames, b.DenseNames) || !slices.Equal(a.FieldNames, b.FieldNames) {
		was, now := append(slices.Clone(a.DenseNames), a.FieldNames...), append(slices.Clone(b.DenseNames), b.FieldNames...)
		var differ []string
		if gone := setDifference(was, now); len(gone) > 0 {
			differ = append(differ, "lacks "+strings.Join(gone, ", "))
		}
		if more := setDifference(now, was); len(more) > 0 {
			differ = append(differ, "adds "+strings.Join(more, ", "))
		}
		if differ == nil {
			differ = append(differ, "has them in another order")
		}
		p.addDecision(jobs.Refused, what, "architecture %s fits all columns together, and this job %s; train it from the start, or use the snapshot's features: %s",
			p.to.Spec.Architecture.Kind, strings.Join(differ, " and "), strings.Join(was, ", "))
		return
	}
	p.keepLearned = true
	p.addDecision(jobs.Carried, what, "")
	p.delayChanged = p.from.Spec.Label.Delay.IsZero() != p.to.Spec.Label.Delay.IsZero()
}

// needsRowConversion reports whether the engine must convert the rows of a table of the old job. Tables of windowed aggregates
// never need that.
func (p *Plan) needsRowConversion(table int) bool {
	return p.keepLearned && p.from.Solves() && p.holdsLabelsBackDifferently() && p.from.Layout.Tables[table].Lasts == 0
}

// holdsLabelsBackDifferently reports whether only one of the jobs has a label delay, or lagged averages.
func (p *Plan) holdsLabelsBackDifferently() bool {
	a, b := p.from.Spec, p.to.Spec
	return a.Label.Delay.IsZero() != b.Label.Delay.IsZero() || engine.HasLaggedAverages(a) != engine.HasLaggedAverages(b)
}

// holdsItemNames reports whether the rows of both jobs differ in length only by the room for an item's name, which is at their
// end. checkSameLabel refuses less room.
func (p *Plan) holdsItemNames() bool {
	return task.Catalogue.In(p.from.Spec) && task.Catalogue.In(p.to.Spec)
}

// setDifference returns the elements of a that are not in b.
func setDifference(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}

// planTableCarryOver decides how the warm start treats each sparse table.
func (p *Plan) planTableCarryOver() {
	p.tables = make([]int, len(p.from.Layout.Tables))
	for i, old := range p.from.Layout.Tables {
		p.tables[i] = slices.IndexFunc(p.to.Layout.Tables, func(t snapshot.TableLayout) bool { return t.Name == old.Name })
		what := "table " + old.Name
		if old.Lasts > 0 && (p.dropPages || p.tables[i] < 0) {
			p.tables[i] = -1 // the new job recomputes the aggregates that it needs from the log
			continue
		}
		if p.tables[i] < 0 {
			p.addDiscardDecision(what, "architecture %s has no such table", p.to.Spec.Architecture.Kind)
			continue
		}
		t := p.to.Layout.Tables[p.tables[i]]
		if p.places[i] = p.oldToNewPositionsInRow(i); t.Dim != old.Dim && !p.needsRowConversion(i) && p.places[i] == nil && !p.holdsItemNames() {
			p.addDecision(jobs.Refused, what, "its rows had %d values and would have %d; keep architecture.dim and the classes, or train from the start", old.Dim, t.Dim)
			continue
		}
		var notes []string
		if t.Init != old.Init || p.from.Spec.Seed != p.to.Spec.Seed {
			notes = append(notes, "rows that were never trained begin with other values")
		}
		if t.Admit.After > 0 {
			notes = append(notes, "admission counts of ids without a row restart at zero")
		}
		if t.Values != old.Values && t.Values != "" {
			notes = append(notes, "weights are rounded to "+t.Values)
		}
		if t.Uses && !old.Uses {
			notes = append(notes, "rows start to track their use")
		}
		if t.MaxRows != old.MaxRows && t.MaxRows > 0 {
			notes = append(notes, fmt.Sprintf("no row is admitted while it holds more than %d", t.MaxRows))
		}
		if p.shardCount(p.from) != p.shardCount(p.to) && old.MaxRows > 0 {
			notes = append(notes, "the overflow row of each full shard is dropped with the shard")
		}
		p.addDecision(jobs.Carried, what, "%s", strings.Join(notes, "; "))
	}
	for _, t := range p.to.Layout.Tables {
		if t.Lasts == 0 && !slices.ContainsFunc(p.from.Layout.Tables, func(o snapshot.TableLayout) bool { return o.Name == t.Name }) {
			p.addDecision(jobs.Initialised, "table "+t.Name, "the snapshot lacks it")
		}
	}
}

func (p *Plan) shardCount(m *model.Model) int {
	if m.Spec.Shards == 0 {
		return tidemill.DefaultShards
	}
	return m.Spec.Shards
}

// planOptimizerState decides whether the optimizer state is kept.
func (p *Plan) planOptimizerState() {
	decide := func(what string, a, b tidemill.OptimizerChoice, oldRule, newRule any, state int) bool {
		switch {
		case a.Kind == b.Kind && a.Boost > 0 && b.Boost == 0:
			p.addDiscardDecision(what+" state", "it depends on the optimizer's boost setting, which is now off; the weights are kept")
		case a.Kind == b.Kind && (a.Kind != tidemill.FTRL && a.Memory == b.Memory || b.Boost > 0 || oldRule == newRule):
			why := ""
			if oldRule != newRule {
				why = "its state is kept; the new parameters apply from now on"
			}
			p.addDecision(jobs.Carried, what, "%s", why)
			return true
		case a.Kind == b.Kind:
			if a.Kind != tidemill.FTRL {
				p.addDiscardDecision(what+" state", "it depends on the optimizer's memory setting, which was %s and is %s; the weights are kept", numtext.Exact(a.Memory), numtext.Exact(b.Memory))
				return false
			}
			// FTRL derives each weight from its state and its parameters.
			p.addDiscardDecision(what+" state", "it does not match the new FTRL parameters; the weights are kept, and the state is recomputed from them")
		case state > 0:
			p.addDiscardDecision(what+" state", "the optimizer was %s and is %s; the weights are kept", a.Kind, b.Kind)
		default:
			p.addDecision(jobs.Initialised, what, "it was %s, which keeps no state, and is %s", a.Kind, b.Kind)
		}
		return false
	}
	a, b := p.from.Spec.Optimizer, p.to.Spec.Optimizer
	p.keepSparse = make([]bool, len(p.tables))
	one := len(a.Tables)+len(b.Tables) == 0 // without per-table optimizers, one decision covers all tables
	for t, to := range p.tables {
		if to < 0 {
			continue
		}
		name, what := p.from.Layout.Tables[t].Name, "sparse optimizer"
		if !one {
			what = "optimizer of table " + name
		}
		was, is := p.from.Sparse[t].Rule, p.to.Sparse[to].Rule
		p.keepSparse[t] = decide(what, optimizerForTable(a, name), optimizerForTable(b, p.to.Layout.Tables[to].Name), was, is, was.StateLen(1))
		if one {
			for k := range p.keepSparse {
				p.keepSparse[k] = p.keepSparse[t]
			}
			break
		}
	}
	if len(p.from.Layout.Tensors) > 0 {
		p.keepDense = decide("dense optimizer", a.Dense, b.Dense, p.from.Dense.Rule, p.to.Dense.Rule, p.from.Dense.StateLen(1))
	}
}

// optimizerForTable returns the optimizer of the named table.
func optimizerForTable(o tidemill.OptimizerSpec, table string) tidemill.OptimizerChoice {
	if c, ok := o.Tables[table]; ok {
		return c
	}
	return o.Sparse
}

// rescaleAccumulators converts kept optimizer state from the rule of the choice a to that of b, in place. Adagrad with a
// memory stores its accumulators divided by the memory, unless it has a boost. The further state of a boost starts at 0.
func rescaleAccumulators(state []float32, a, b tidemill.OptimizerChoice) {
	if a.Memory == 0 || a.Boost > 0 || b.Boost == 0 {
		return
	}
	for i, n := range state {
		state[i] = min(n*float32(a.Memory), math.MaxFloat32)
	}
}

// planAveragedWeights decides whether the averaged weights are carried over.
func (p *Plan) planAveragedWeights() {
	const what = "averaged weights"
	a, b := p.from.Spec.Optimizer.Average, p.to.Spec.Optimizer.Average
	switch {
	case a == nil && b == nil:
	case a == nil:
		p.addDecision(jobs.Initialised, what, "they start equal to the current weights")
	case b == nil:
		p.addDiscardDecision(what, "the new spec has no averaging, so the plain weights are served")
	case *a == *b:
		p.addDecision(jobs.Carried, what, "")
	default:
		p.addDecision(jobs.Carried, what, "averaged up to the snapshot with decay %s, then %s", numtext.Exact(a.Decay), numtext.Exact(b.Decay))
	}
}

// planMetrics decides whether the progressive validation metrics and the watermark are carried over.
func (p *Plan) planMetrics() {
	if !p.sameStream {
		p.addDecision(jobs.Initialised, "progressive metrics", "they were measured on a different stream")
		return
	}
	p.addDecision(jobs.Carried, "progressive metrics", "")
	if p.from.Spec.Time.Column != p.to.Spec.Time.Column {
		p.addDecision(jobs.Initialised, "watermark", "the time column has changed")
	}
}
