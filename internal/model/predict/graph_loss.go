package predict

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file handles a loss that only the job's graph can compute.

const (
	// LossOutput is the named output with a row's loss. The request must have the label or the targets. A row in which one is
	// null gets null.
	LossOutput = "own_loss"
	// ConstantLossOutput is like LossOutput, for the constant that fits the rows of the request best.
	ConstantLossOutput = "constant_loss"
)

const (
	// leastFitRows is the number of rows that a constant needs. Earlier rows have no baseline, and so are no evidence.
	leastFitRows = 16
	// A constant is fitted to about fitValues values of the prediction, but to at least fewFitRows rows and at most fitRows.
	fitValues, fewFitRows = 1 << 18, 1024
)

// graphConstant is the constant baseline of a job with a GraphLoss. It keeps the newest rows, and fits the constant to them again when
// the rows have grown by an eighth. A constant that learned more slowly than the model would lose even to a model of noise.
type graphConstant struct {
	block, window int
	recent        []arrow.RecordBatch // copies of the newest rows, oldest first
	held          int                 // number of their rows
	learned       int
	fitAt         int       // value of learned at which the next fit is due
	values        []float32 // the result of the last fit
}

func newGraphConstant(s *tidemill.Spec) *graphConstant {
	g := &graphConstant{block: s.LossBlock(), window: fewFitRows, fitAt: leastFitRows}
	if g.block == 1 {
		g.window = min(max(fitValues/s.Architecture.GraphLoss.Width, fewFitRows), fitRows)
	}
	return g
}

// learn adds the rows [lo, hi) of a batch.
func (g *graphConstant) learn(batch arrow.RecordBatch, lo, hi int) {
	g.learned += hi - lo
	var indexes []int
	for i := max(lo, hi-g.window); i < hi; i++ {
		indexes = append(indexes, i)
	}
	if len(indexes) == 0 {
		return
	}
	if len(g.recent) > 0 && !rows.Same(g.recent[0].Schema(), batch.Schema()) {
		g.recent, g.held = nil, 0
	}
	g.recent, g.held = append(g.recent, feature.Keep(batch, indexes)), g.held+len(indexes)
	for n := int(g.recent[0].NumRows()); g.held-n >= g.window; n = int(g.recent[0].NumRows()) {
		g.recent[0].Release()
		g.recent, g.held = slices.Delete(g.recent, 0, 1), g.held-n
	}
}

// fitIfDue fits the constant through the graph of s.
func (g *graphConstant) fitIfDue(s *Scorer) error {
	if g.learned < g.fitAt {
		return nil
	}
	all, err := rows.Concat(g.recent, nil)
	if err != nil {
		return err
	}
	defer all.Release()
	if g.values, err = s.fitConstant(g.values, all); err == nil {
		g.fitAt = g.learned + max(leastFitRows, min(g.learned/8, g.window))
	}
	return err
}

// losses is like ConstantBaseline.Losses.
func (g *graphConstant) losses(s *Scorer, batch arrow.RecordBatch, known int) (losses []float32, err error) {
	for lo, n := 0, int(batch.NumRows()); lo < n; lo = len(losses) {
		if err := g.fitIfDue(s); err != nil {
			return nil, err
		}
		due := max(lo, known) + g.fitAt - g.learned
		hi := min(n, (due+g.block-1)/g.block*g.block) // the blocks are those in which the model is scored
		part := batch.NewSlice(int64(lo), int64(hi))
		losses, err = s.appendConstantLosses(losses, g.values, part)
		part.Release()
		if err != nil {
			return nil, err
		}
		g.learn(batch, min(max(lo, known), hi), hi)
	}
	return losses, nil
}

// fitConstant returns the constant that fits rows best. start is an earlier result, or nil.
func (s *Scorer) fitConstant(start []float32, batch arrow.RecordBatch) ([]float32, error) {
	if err := s.prepareLabelledInputs(batch); err != nil {
		return nil, err
	}
	constant := s.step.(engine.GraphLossStepper).FitConstant(start, &s.in, s.lookups, &s.params)
	return constant, s.step.Err()
}

// appendConstantLosses appends the loss of a constant on each row. It is NaN if the constant is nil.
func (s *Scorer) appendConstantLosses(dst, constant []float32, batch arrow.RecordBatch) ([]float32, error) {
	if constant == nil {
		return append(dst, slices.Repeat([]float32{float32(math.NaN())}, int(batch.NumRows()))...), nil
	}
	if err := s.prepareLabelledInputs(batch); err != nil {
		return nil, err
	}
	dst = append(dst, s.step.(engine.GraphLossStepper).ConstantLosses(constant, &s.in, s.lookups, &s.params)...)
	return dst, s.step.Err()
}

// IsLossOutput reports whether name is LossOutput or ConstantLossOutput.
func IsLossOutput(name string) bool { return name == LossOutput || name == ConstantLossOutput }

// lossOutputType is OutputType for the outputs of IsLossOutput.
func lossOutputType(s *tidemill.Spec, name string) (arrow.DataType, error) {
	if s.Architecture.GraphLoss == nil {
		return nil, tidemill.Invalid("model %s has no output %s, because it has no loss of its own", "measure it with tidemill evaluate", s.Model, name)
	}
	return arrow.PrimitiveTypes.Float64, nil
}

// lossOutput computes an output of IsLossOutput. The caller releases the result.
func (m *Model) lossOutput(name string, batch arrow.RecordBatch) (arrow.Array, error) {
	for _, c := range m.compiled.Plan.LossColumns() {
		if !batch.Schema().HasField(c.Name) {
			return nil, tidemill.Invalid("output %s needs column %q", "send it too", name, c.Name)
		}
	}
	bad := m.compiled.Plan.CheckLossInputs(batch)
	usable := feature.DropRows(batch, bad)
	defer usable.Release()
	losses, err := m.NewScorer().lossesOfOutput(name, usable) // the request's Scorer still holds its other outputs
	if err != nil {
		return nil, err
	}
	b := array.NewFloat64Builder(memory.DefaultAllocator)
	defer b.Release()
	for i := range int(batch.NumRows()) {
		if len(bad) > 0 && bad[0].Row == i {
			bad = bad[1:]
			b.AppendNull()
			continue
		}
		b.AppendValues([]float64{float64(losses[0])}, []bool{allFinite(losses[:1])})
		losses = losses[1:]
	}
	return b.NewArray(), nil
}

func (s *Scorer) lossesOfOutput(name string, batch arrow.RecordBatch) ([]float32, error) {
	if name == LossOutput || batch.NumRows() == 0 {
		return s.Losses(nil, batch)
	}
	constant, err := s.fitConstant(nil, batch)
	if err != nil {
		return nil, err
	}
	return s.appendConstantLosses(nil, constant, batch)
}
