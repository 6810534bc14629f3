package trial

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
)

const (
	// A trial training run repeatedly predicts a span of rows and then trains on that span in smaller batches. The span
	// grows by one row per spanGrowth rows learned, and the batch by one row per batchGrowth rows. Batches as long as
	// the spans would make a barely trained model erratic, and the trial's outcome a matter of chance.
	spanGrowth, batchGrowth = 32, 256
	maxSpan                 = 128
	maxScoredOutputs        = 8
)

// MaxPages limits the pages of the windows in a trial.
const MaxPages = 1 << 20

// score trains on the rows before row end, and scores the others. If end is math.MaxInt64, it trains on all rows and scores each before it
// is learned.
func (s Sample) score(ctx context.Context, spec *tidemill.Spec, end int64) (*Scores, error) {
	l, err := newLearner(spec, s.Schema)
	if err != nil {
		return nil, err
	}
	defer l.m.Close()
	l.end, l.stale, l.losses = end, s.Stale, slices.Repeat([]float64{math.NaN()}, int(s.Rows()))
	err = s.forEachWithWindows(l.m, func(b tidemill.Batch) error { return l.trainRows(ctx, b) })
	return l.scores(), err
}

// forEachWithWindows calls f with each batch, after adding the windowed aggregates of m.
func (s Sample) forEachWithWindows(m *model.Model, f func(tidemill.Batch) error) (err error) {
	var pages *windowed.Pages
	if m.Memory != nil {
		pages = m.Memory.NewPagesWithLimit(MaxPages)
	}
	next := int64(0)
	for _, rows := range s.Batches {
		rows.Retain()
		b := tidemill.Batch{Range: tidemill.Range{First: next, Next: next + rows.NumRows()}, Rows: rows}
		next = b.Range.Next
		if m.Memory != nil {
			if b, err = m.Memory.Follow(pages, b); err != nil {
				return err
			}
		}
		err = f(b)
		b.Rows.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// numbers implements Model.Numbers. A bad row has NaN.
func (s Sample) numbers(ctx context.Context, spec *tidemill.Spec) (map[string][]float64, error) {
	l, err := newLearner(spec, s.Schema)
	if err != nil {
		return nil, err
	}
	defer l.m.Close()
	shape, all := l.m.Plan.Shape(), map[string][]float64{}
	for _, name := range shape.FieldNames {
		all[name] = nil
	}
	for _, name := range shape.DenseNames {
		all[name] = slices.Repeat([]float64{math.NaN()}, int(s.Rows()))
	}
	return all, s.forEachWithWindows(l.m, func(b tidemill.Batch) error {
		offsets, err := l.transform(b)
		for j, name := range shape.DenseNames {
			column := all[name]
			for i, offset := range offsets {
				column[offset] = float64(l.all.Dense[i*shape.Width+j])
			}
		}
		return cmp.Or(err, ctx.Err())
	})
}

// learner trains a model in this process, without a cluster.
type learner struct {
	m           *model.Model
	learned     engine.Learned
	step        engine.StatefulStepper
	tables      []paramTable
	dense       [][]float32
	states      [][]float32 // optimizer state of each dense tensor
	done        int         // number of rows processed so far
	end         int64       // offset of the first row that is predicted but not learned
	stale       bool        // as in Sample
	losses      []float64   // loss of each row, indexed by offset
	labels      []float32   // labels of the scored rows, in order
	predictions [][]float32 // as in Scores

	work    *feature.Workspace
	all, in engine.Inputs // inputs of the current rows, and of the part that is being computed
	lookups []engine.Lookup
	scratch engine.Scratch
	params  engine.Params
	public  []byte
}

// newLearner returns an untrained learner. The caller closes its model.
func newLearner(s *tidemill.Spec, schema *arrow.Schema) (*learner, error) {
	unsampled := *s
	unsampled.Train.Negatives = 0 // a trial trains on all its rows
	m, err := model.Compile(&unsampled, schema)
	if err != nil {
		return nil, err
	}
	e, ok := m.Engine.(engine.StatefulModel)
	if !ok {
		m.Close()
		return nil, tidemill.Invalid("architecture %s does not support trial training on a sample", "use auto", m.Spec.Architecture.Kind)
	}
	l := &learner{m: m, learned: e.NewLearned(), step: e.NewStepper().(engine.StatefulStepper), work: m.Plan.NewWorkspace()}
	for i, t := range e.Tables() {
		rule := e.TableRule(i)
		l.tables = append(l.tables, paramTable{rule: rule, dim: t.Dim, width: t.Dim + rule.StateLen(t.Dim)})
	}
	for i, t := range e.Tensors() {
		w := make([]float32, t.Len())
		t.Init.Fill(w, m.Spec.Seed, tidemill.Hash(t.Name), 0, 0)
		state := make([]float32, e.TensorRule(i).StateLen(len(w)))
		e.TensorRule(i).Init(state, w)
		l.dense, l.states = append(l.dense, w), append(l.states, state)
	}
	l.params.Rows, l.params.Dense = make([][]float32, len(l.tables)), l.dense
	return l, nil
}

// scores returns the results so far.
func (l *learner) scores() *Scores {
	out := &Scores{Losses: l.losses, From: len(l.losses) / 2, Predictions: l.predictions}
	if l.end != math.MaxInt64 {
		out.From = int(l.end)
	}
	if len(l.predictions) == 1 {
		out.Targets = [][]float32{l.labels}
		return out
	}
	for class := range l.predictions {
		target := make([]float32, len(l.labels))
		for i, label := range l.labels {
			if int(label) == class {
				target[i] = 1
			}
		}
		out.Targets = append(out.Targets, target)
	}
	return out
}

// trainRows trains on the rows of b, and records their losses in l.losses.
func (l *learner) trainRows(ctx context.Context, b tidemill.Batch) error {
	offsets, err := l.transform(b)
	if err != nil {
		return err
	}
	for from := 0; from < len(offsets); {
		if err := ctx.Err(); err != nil {
			return err
		}
		n := min(maxSpan, 1+l.done/spanGrowth, len(offsets)-from)
		if l.stale {
			n = min(1+l.done, len(offsets)-from)
		}
		before, _ := slices.BinarySearch(offsets[from:], l.end)
		if before > 0 {
			n = min(n, before)
		}
		next := from + n
		if before == 0 || l.end == math.MaxInt64 {
			in, err := l.prepareBatchInputs(from, next)
			if err != nil {
				return err
			}
			// Predict as a served version would. Progressive predictions also adapt to the most recent labels, which are
			// not available to requests.
			result := l.step.Evaluate(in, l.lookups, &l.params)
			for i, x := range result.Losses {
				l.losses[offsets[from+i]] = float64(x)
			}
			l.labels = append(l.labels, in.Labels[:n]...)
			l.recordPredictions(result.Predictions, len(result.Predictions)/n)
		}
		last := n == before && (next < len(offsets) || b.Range.Next >= l.end)
		for size := 1 + l.done/batchGrowth; before > 0 && from < next; from += size {
			if err := l.train(from, min(next, from+size), last && from+size >= next); err != nil {
				return err
			}
		}
		from, l.done = next, l.done+n
	}
	return nil
}

// recordPredictions appends the predictions of a batch, which has the given number for each row.
func (l *learner) recordPredictions(batch []float32, outputs int) {
	if l.predictions == nil {
		l.predictions = make([][]float32, min(outputs, maxScoredOutputs))
	}
	for row := range slices.Chunk(batch, outputs) {
		for k := range l.predictions {
			l.predictions[k] = append(l.predictions[k], row[k])
		}
	}
}

// transform computes l.all, the inputs of the rows of b that are not bad, and returns their offsets. The features of auto learn nothing, so
// the inputs do not change with training.
func (l *learner) transform(b tidemill.Batch) (offsets []int64, err error) {
	plan := l.m.Plan
	bad, isBad := plan.Check(b.Rows, true), map[int]bool{}
	for _, r := range bad {
		isBad[r.Row] = true
	}
	for i := range int(b.Rows.NumRows()) {
		if !isBad[i] {
			offsets = append(offsets, b.Offset(i))
		}
	}
	if len(offsets) == 0 {
		return nil, nil
	}
	rows := feature.DropRows(b.Rows, bad)
	defer rows.Release()
	if err := plan.Sparse(l.work, &l.all, rows, nil); err != nil {
		return nil, err
	}
	if err := plan.Numeric(l.work, &l.all, rows, nil); err != nil {
		return nil, err
	}
	return offsets, plan.Labels(&l.all, rows)
}

// prepareBatchInputs returns the model's inputs for the rows [from, to) of l.all, and fills in l.lookups and l.params for them.
func (l *learner) prepareBatchInputs(from, to int) (*engine.Inputs, error) {
	var err error
	if trees, ok := l.learned.(engine.PartlyFrozenState); ok {
		l.public, err = trees.AppendPublicSince(l.public[:0], l.step.Frozen())
	} else {
		l.public, err = l.learned.AppendPublic(l.public[:0])
	}
	if err != nil {
		return nil, err
	}
	if err := l.step.Use(l.public); err != nil {
		return nil, err
	}
	all := &l.all
	l.in = *all // the ids stay whole, so the offsets remain valid
	l.in.N, l.in.Offsets = to-from, all.Offsets[from*all.Fields:to*all.Fields+1]
	l.in.Dense, l.in.Labels = all.Dense[from*all.Width:to*all.Width], all.Labels[from:to]
	if len(all.Weights) > 0 {
		l.in.Weights = all.Weights[from:to]
	}
	if len(all.Times) > 0 {
		l.in.Times = all.Times[from:to]
	}
	in := l.step.Derive(&l.in)
	l.lookups = engine.Lookups(l.lookups, &l.scratch, in, l.m.Engine)
	for t := range l.tables {
		l.params.Rows[t] = l.tables[t].gather(l.params.Rows[t][:0], l.lookups[t].Unique)
	}
	return in, nil
}

// train learns the rows [from, to) of l.all as one batch. final marks the last batch of the job.
func (l *learner) train(from, to int, final bool) error {
	l.step.Final(final)
	in, err := l.prepareBatchInputs(from, to)
	if err != nil {
		return err
	}
	res := l.step.Step(in, l.lookups, &l.params)
	if err := l.step.Err(); err != nil {
		return err
	}
	for t := range l.tables {
		l.tables[t].applyGradients(res, t)
	}
	for k, w := range l.dense {
		l.m.Engine.(engine.StatefulModel).TensorRule(k).Apply(w, l.states[k], res.DenseGrads[k], 1)
	}
	return l.learned.Merge(res.Delta)
}
