package predict

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// A Scorer predicts batches with a Model, reusing its buffers. It is not safe for concurrent use.
type Scorer struct {
	m       *Model
	work    *feature.Workspace
	in      engine.Inputs
	lookups []engine.Lookup
	scratch engine.Scratch
	params  engine.Params
	step    engine.Stepper
	// deriver is the stepper as an engine.StatefulStepper, if the engine derives its ids from learned state. Otherwise it is
	// nil.
	deriver engine.StatefulStepper
	derived *engine.Inputs // inputs passed to the stepper: the deriver's output if there is a deriver, otherwise the transformed rows
	live    Parameters     // source of parameters in place of the model's tables; nil for a stored version

	// further holds a graph's outputs after its prediction, for all rows of the last Predict or Evaluate.
	further [][]float32

	baseline   *Scorer // the result of Baseline, once it has been asked for
	isBaseline bool    // true in that result, which needs no parameters

	keepsSignOfZero bool // true in PredictProbes
}

// NewScorer returns a Scorer with buffers of its own.
func (m *Model) NewScorer() *Scorer {
	s := &Scorer{
		m: m, work: m.compiled.Plan.NewWorkspace(), step: m.compiled.Engine.NewStepper(),
		params: engine.Params{Rows: make([][]float32, len(m.tables)), Dense: m.dense},
	}
	s.offerTables()
	if s.deriver, _ = s.step.(engine.StatefulStepper); s.deriver != nil {
		if err := s.deriver.Use(m.learned); err != nil {
			panic("predict: cannot reread learned state that Load accepted: " + err.Error())
		}
	}
	return s
}

// Model returns the model that the Scorer uses.
func (s *Scorer) Model() *Model { return s.m }

// Predict appends the predictions of rows, [rows × Outputs], to dst and returns it. Columns
// are found by name; others are ignored. A missing column, or a row that the transforms
// cannot use (a number that is not finite, text that is not UTF-8), is refused with tidemill.ErrInvalid.
func (s *Scorer) Predict(dst []float32, rows arrow.RecordBatch) ([]float32, error) {
	return s.PredictInChunks(dst, rows, nil)
}

// PredictInChunks predicts rows without occupying a shared processor for long. It splits an expensive batch into parts,
// and between two parts calls the function next with the number of rows just computed. It stops if next returns an
// error.
func (s *Scorer) PredictInChunks(dst []float32, rows arrow.RecordBatch, next func(done int) error) ([]float32, error) {
	if bad := s.m.compiled.Plan.Check(rows, false); bad != nil {
		return dst, tidemill.Invalid("row %d, column %q: %s", "", bad[0].Row, bad[0].Column, bad[0].Reason)
	}
	n := int(rows.NumRows())
	s.clearGraphOutputs()
	if next == nil || n <= s.m.part {
		return s.predictPart(dst, rows)
	}
	for from := 0; from < n; from += s.m.part {
		if from > 0 {
			if err := next(s.m.part); err != nil {
				return dst, err
			}
		}
		part := rows.NewSlice(int64(from), int64(min(from+s.m.part, n)))
		var err error
		dst, err = s.predictPart(dst, part)
		part.Release()
		if err != nil {
			return dst, err
		}
	}
	return dst, nil
}

// predictPart predicts the next rows of a call of PredictInChunks.
func (s *Scorer) predictPart(dst []float32, rows arrow.RecordBatch) ([]float32, error) {
	dst, err := s.predict(dst, rows)
	if err == nil && s.in.N > 0 {
		s.appendGraphOutputs()
	}
	return dst, err
}

// predict appends the predictions of rows that are already validated.
func (s *Scorer) predict(dst []float32, rows arrow.RecordBatch) ([]float32, error) {
	if err := s.prepareEngineInputs(rows); err != nil {
		return dst, err
	}
	at := len(dst)
	dst = extendSlice(dst, s.in.N*s.m.Outputs())
	if s.in.N > 0 {
		s.step.Predict(dst[at:], s.derived, s.lookups, &s.params)
	}
	if !s.keepsSignOfZero {
		clearSignOfZero(dst[at:])
	}
	return dst, s.step.Err()
}

// clearSignOfZero replaces -0 with 0. An engine returns -0 for a forecast that it has raised to its lower bound.
func clearSignOfZero(values []float32) {
	for i, x := range values {
		if x == 0 {
			values[i] = 0
		}
	}
}

// PredictProbes returns the predictions that a version stores with its probe rows. They have the engine's bits, also for -0, so that
// every release stores and rebuilds the same file.
func (m *Model) PredictProbes(rows arrow.RecordBatch) ([]float32, error) {
	s := m.NewScorer()
	s.keepsSignOfZero = true
	return s.Predict(nil, rows)
}

// Losses appends the unweighted loss of each row to dst and returns it. The rows must include the label. A row that
// cannot be used for training is refused with tidemill.ErrInvalid. A loss may be infinite or NaN.
func (s *Scorer) Losses(dst []float32, rows arrow.RecordBatch) ([]float32, error) {
	_, losses, err := s.Evaluate(rows)
	return append(dst, losses...), err
}

// Evaluate returns the results of Predict and of Losses in one pass. They are valid until the Scorer's next call.
func (s *Scorer) Evaluate(rows arrow.RecordBatch) (predictions, losses []float32, err error) {
	if err := s.prepareLabelledInputs(rows); err != nil {
		return nil, nil, err
	}
	s.derived.Labels, s.derived.Weights = s.in.Labels, nil
	s.clearGraphOutputs()
	if s.in.N == 0 {
		return nil, nil, nil
	}
	r := s.step.Evaluate(s.derived, s.lookups, &s.params)
	if err := s.step.Err(); err != nil {
		return nil, nil, err
	}
	s.appendGraphOutputs()
	return r.Predictions, r.Losses, nil
}

// LabelsAndWeights returns the labels and the weights of rows, which are the same for all versions of a job. weights is empty if
// all weights are 1.
func (s *Scorer) LabelsAndWeights(rows arrow.RecordBatch) (labels, weights []float32, err error) {
	if err := s.m.compiled.Plan.Labels(&s.in, rows); err != nil {
		return nil, nil, err
	}
	return slices.Clone(s.in.Labels[:rows.NumRows()]), slices.Clone(s.in.Weights), nil
}

// prepareLabelledInputs is like prepareEngineInputs, and also reads the labels and the weights.
func (s *Scorer) prepareLabelledInputs(rows arrow.RecordBatch) error {
	if err := s.prepareEngineInputs(rows); err != nil {
		return err
	}
	return s.m.compiled.Plan.Labels(&s.in, rows)
}

// prepareEngineInputs converts rows to the engine's inputs and gathers the parameters that they need.
func (s *Scorer) prepareEngineInputs(rows arrow.RecordBatch) error {
	plan := s.m.compiled.Plan
	if err := plan.Sparse(s.work, &s.in, rows, s.m.state); err != nil {
		return err
	}
	if err := plan.Numeric(s.work, &s.in, rows, s.m.state); err != nil {
		return err
	}
	if task.ValueCounts.In(s.m.Spec()) {
		s.readAlreadyLearnedColumn(rows)
		s.in.Times = plan.Times(s.in.Times, rows)
	}
	s.gatherParameters()
	return nil
}

// gatherParameters derives the engine's inputs from s.in, and gathers the parameters that they need.
func (s *Scorer) gatherParameters() {
	s.in.Start.Added = true
	s.derived = &s.in
	if s.isBaseline {
		return
	}
	if s.deriver != nil {
		s.derived = s.deriver.Derive(&s.in)
	}
	s.lookups = engine.Lookups(s.lookups, &s.scratch, s.derived, s.m.compiled.Engine)
	if s.live != nil {
		s.gatherLiveParameterRows()
	}
	for t, table := range s.m.tables {
		ids := s.lookups[t].Unique
		s.params.Rows[t] = extendSlice(s.params.Rows[t][:0], len(ids)*table.spec.Dim)
		table.gather(s.params.Rows[t], ids)
	}
}

// extendSlice returns s lengthened by n elements, whose values are unspecified.
func extendSlice(s []float32, n int) []float32 {
	if cap(s)-len(s) < n {
		grown := make([]float32, len(s), (len(s)+n)*5/4+16)
		copy(grown, s)
		s = grown
	}
	return s[:len(s)+n]
}
