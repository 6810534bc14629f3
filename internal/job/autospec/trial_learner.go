package autospec

import (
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
	maxPages                = 1 << 20
)

// Losses trains on the rows of one partition in order, and returns each row's loss from a prediction made before the
// row was learned. Bad rows get NaN. s must have its defaults filled in and use architecture auto.
func Losses(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) ([]float64, error) {
	return holdoutLosses(ctx, s, schema, log, math.MaxInt64, nil)
}

// Scores holds the results of a trial. Each row was predicted before it was learned.
type Scores struct {
	Losses []float64 // NaN for a bad row
	// Targets and Predictions have a series of the other rows for each output of the model, up to maxScoredOutputs. A class has the
	// target 1 in its rows, and 0 in the others.
	Targets, Predictions [][]float32
}

const maxScoredOutputs = 8

// Score is like Losses, and also returns the predictions.
func Score(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (*Scores, error) {
	l, err := runTrial(ctx, s, schema, log, math.MaxInt64, nil)
	if err != nil {
		return nil, err
	}
	out := &Scores{Losses: l.losses, Predictions: l.predictions}
	if len(l.predictions) == 1 {
		out.Targets = [][]float32{l.labels}
		return out, nil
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
	return out, nil
}

// holdoutLosses trains on the rows before row end, and returns the final model's loss on each remaining row; earlier rows
// get NaN. If end is math.MaxInt64, it trains on all rows and returns each row's loss from before the row was learned.
//
// If common is not nil, it carries the training from one call to the next, which must have the same spec, a later end
// and a log that begins with the same batches. The results are the same as without it.
func holdoutLosses(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, end int64, common *trialCheckpoint) ([]float64, error) {
	l, err := runTrial(ctx, s, schema, log, end, common)
	if err != nil {
		return nil, err
	}
	return l.losses, nil
}

// runTrial trains a model in this process on the rows before row end. It returns the learner, which holds the labels
// and the losses that holdoutLosses reports.
func runTrial(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, end int64, common *trialCheckpoint) (*trialLearner, error) {
	unsampled := *s
	unsampled.Train.Negatives = 0 // a trial trains on all its rows
	m, err := model.Compile(&unsampled, schema)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	l, err := newTrialLearner(m)
	if err != nil {
		return nil, err
	}
	l.end = end
	var pages *windowed.Pages
	if m.Memory != nil {
		pages = m.Memory.NewPagesWithLimit(maxPages)
	}
	trained := 0 // number of leading batches that an earlier trial has learned
	if common != nil && common.state != nil {
		if err := common.restore(l); err != nil {
			return nil, err
		}
		trained = common.batches
		common = nil
	}
	for i, rows := range log {
		first := int64(len(l.losses))
		for range rows.NumRows() {
			l.losses = append(l.losses, math.NaN())
		}
		if common != nil && int64(len(l.losses)) >= end { // this is the first batch that depends on the end
			if err := common.save(l, i); err != nil {
				return nil, err
			}
			common = nil
		}
		rows.Retain()
		b := tidemill.Batch{Range: tidemill.Range{First: first, Next: int64(len(l.losses))}, Rows: rows}
		if m.Memory != nil {
			if b, err = m.Memory.Follow(pages, b); err != nil {
				return nil, err
			}
		}
		if i < trained { // only the windows need the batch
			b.Rows.Release()
			continue
		}
		if err := l.trainRows(ctx, b); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// trialLearner trains a model in this process, without a cluster.
type trialLearner struct {
	m           *model.Model
	learned     engine.Learned
	step        engine.StatefulStepper
	tables      []paramTable
	dense       [][]float32
	states      [][]float32 // optimizer state of each dense tensor
	done        int         // number of rows processed so far
	end         int64       // offset of the first row that is predicted but not learned
	losses      []float64   // loss of each row, indexed by offset
	labels      []float32   // labels of the learned rows, in order
	predictions [][]float32 // as in Scores

	work    *feature.Workspace
	all, in engine.Inputs // inputs of the current rows, and of the part that is being computed
	lookups []engine.Lookup
	scratch engine.Scratch
	params  engine.Params
	public  []byte
}

func newTrialLearner(m *model.Model) (*trialLearner, error) {
	e, ok := m.Engine.(engine.StatefulModel)
	if !ok {
		return nil, tidemill.Invalid("architecture %s does not support trial training on a sample", "use auto", m.Spec.Architecture.Kind)
	}
	l := &trialLearner{m: m, learned: e.NewLearned(), step: e.NewStepper().(engine.StatefulStepper), work: m.Plan.NewWorkspace()}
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

// trainRows trains on the rows of b and releases them. It records their losses in l.losses.
func (l *trialLearner) trainRows(ctx context.Context, b tidemill.Batch) error {
	defer b.Rows.Release()
	bad := map[int]bool{}
	out := l.m.Plan.Check(b.Rows, true)
	for _, r := range out {
		bad[r.Row] = true
	}
	var offsets []int64
	for i := range int(b.Rows.NumRows()) {
		if !bad[i] {
			offsets = append(offsets, b.Offset(i))
		}
	}
	rows := feature.DropRows(b.Rows, out)
	defer rows.Release()
	if len(offsets) == 0 {
		return nil
	}
	if err := l.transform(rows); err != nil {
		return err
	}
	for from := 0; from < len(offsets); {
		if err := ctx.Err(); err != nil {
			return err
		}
		n := min(maxSpan, 1+l.done/spanGrowth, len(offsets)-from)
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
func (l *trialLearner) recordPredictions(batch []float32, outputs int) {
	if l.predictions == nil {
		l.predictions = make([][]float32, min(outputs, maxScoredOutputs))
	}
	for row := range slices.Chunk(batch, outputs) {
		for k := range l.predictions {
			l.predictions[k] = append(l.predictions[k], row[k])
		}
	}
}

// transform computes l.all, the inputs of rows. The features of auto learn nothing, so the inputs do not change with training.
func (l *trialLearner) transform(rows arrow.RecordBatch) error {
	plan := l.m.Plan
	if err := plan.Sparse(l.work, &l.all, rows, nil); err != nil {
		return err
	}
	if err := plan.Numeric(l.work, &l.all, rows, nil); err != nil {
		return err
	}
	return plan.Labels(&l.all, rows)
}

// prepareBatchInputs returns the model's inputs for the rows [from, to) of l.all, and fills in l.lookups and l.params for them.
func (l *trialLearner) prepareBatchInputs(from, to int) (*engine.Inputs, error) {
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
func (l *trialLearner) train(from, to int, final bool) error {
	l.step.Final(final)
	in, err := l.prepareBatchInputs(from, to)
	if err != nil {
		return err
	}
	l.labels = append(l.labels, in.Labels[:in.N]...)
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
