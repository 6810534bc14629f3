package predict

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
)

// Scorer answers batches for one goroutine at a time, reusing its buffers.
type Scorer struct {
	m       *Model
	work    *feature.Workspace
	in      engine.Inputs
	look    []engine.Lookup
	scratch engine.Scratch
	params  engine.Params
	step    engine.Stepper
	deriver engine.Deriver // step, where ids follow from what was learned; or nil
	derived *engine.Inputs // what step computes on
	live    Parameters     // replaces the model's tables; nil for a version
}

// NewScorer returns a Scorer with buffers of its own.
func (m *Model) NewScorer() *Scorer {
	s := &Scorer{
		m: m, work: m.compiled.Plan.NewWorkspace(), step: m.compiled.Engine.NewStepper(),
		params: engine.Params{Rows: make([][]float32, len(m.tables)), Dense: m.dense},
	}
	if s.deriver, _ = s.step.(engine.Deriver); s.deriver != nil {
		if err := s.deriver.Use(m.learned); err != nil {
			panic("predict: what a version learned was read before: " + err.Error())
		}
	}
	return s
}

// Model returns the model that the Scorer answers with.
func (s *Scorer) Model() *Model { return s.m }

// Predict appends the predictions of rows, [rows × Outputs], to dst and returns it. Columns
// are found by name; others are ignored. A missing column, or a row that the transforms
// cannot use (a number that is not finite, text that is not UTF-8), is refused with tidemill.ErrInvalid.
func (s *Scorer) Predict(dst []float32, rows arrow.RecordBatch) ([]float32, error) {
	return s.PredictParts(dst, rows, nil)
}

// PredictParts is Predict for whoever shares a processor: between two parts of rows, where all together would take long, it calls next with how many
// rows the last one had. An error of next ends it.
func (s *Scorer) PredictParts(dst []float32, rows arrow.RecordBatch, next func(done int) error) ([]float32, error) {
	if bad := s.m.compiled.Plan.Check(rows, false); bad != nil {
		return dst, tidemill.Invalid("row %d, column %q: %s", "", bad[0].Row, bad[0].Column, bad[0].Reason)
	}
	n := int(rows.NumRows())
	if next == nil || n <= s.m.part {
		return s.predict(dst, rows)
	}
	for from := 0; from < n; from += s.m.part {
		if from > 0 {
			if err := next(s.m.part); err != nil {
				return dst, err
			}
		}
		part := rows.NewSlice(int64(from), int64(min(from+s.m.part, n)))
		var err error
		dst, err = s.predict(dst, part)
		part.Release()
		if err != nil {
			return dst, err
		}
	}
	return dst, nil
}

// predict is Predict of rows that were checked.
func (s *Scorer) predict(dst []float32, rows arrow.RecordBatch) ([]float32, error) {
	if err := s.inputs(rows); err != nil {
		return dst, err
	}
	at := len(dst)
	dst = extend(dst, s.in.N*s.m.Outputs())
	if s.in.N > 0 {
		s.step.Predict(dst[at:], s.derived, s.look, &s.params)
	}
	return dst, s.step.Err()
}

// Losses appends the loss of each row, unweighted, to dst and returns it. The rows carry the
// label; one that cannot be used for training is refused with tidemill.ErrInvalid. A loss may
// be infinite or NaN.
func (s *Scorer) Losses(dst []float32, rows arrow.RecordBatch) ([]float32, error) {
	_, losses, err := s.Evaluate(rows)
	return append(dst, losses...), err
}

// Evaluate returns the results of Predict and of Losses in one pass. They are valid until the Scorer's next call.
func (s *Scorer) Evaluate(rows arrow.RecordBatch) (predictions, losses []float32, err error) {
	if err := s.inputs(rows); err != nil {
		return nil, nil, err
	}
	if err := s.m.compiled.Plan.Labels(&s.in, rows); err != nil {
		return nil, nil, err
	}
	s.derived.Labels, s.derived.Weights = s.in.Labels, nil
	if s.in.N == 0 {
		return nil, nil, nil
	}
	r := s.step.Evaluate(s.derived, s.look, &s.params)
	if err := s.step.Err(); err != nil {
		return nil, nil, err
	}
	return r.Predictions, r.Losses, nil
}

// Truth returns the labels and the weights of rows, which are the same for all models of a job; no weights where all
// weigh 1.
func (s *Scorer) Truth(rows arrow.RecordBatch) (labels, weights []float32, err error) {
	if err := s.m.compiled.Plan.Labels(&s.in, rows); err != nil {
		return nil, nil, err
	}
	return slices.Clone(s.in.Labels[:rows.NumRows()]), slices.Clone(s.in.Weights), nil
}

// inputs makes the engine's inputs of rows and gathers the parameters they need.
func (s *Scorer) inputs(rows arrow.RecordBatch) error {
	plan := s.m.compiled.Plan
	if err := plan.Sparse(s.work, &s.in, rows, s.m.state); err != nil {
		return err
	}
	if err := plan.Numeric(s.work, &s.in, rows, s.m.state); err != nil {
		return err
	}
	s.in.Start.Added = true
	s.derived = &s.in
	if s.deriver != nil {
		s.derived = s.deriver.Derive(&s.in)
	}
	s.look = engine.Lookups(s.look, &s.scratch, s.derived, s.m.compiled.Engine)
	if s.live != nil {
		s.gatherLive()
	}
	for t, table := range s.m.tables {
		ids := s.look[t].Unique
		s.params.Rows[t] = extend(s.params.Rows[t][:0], len(ids)*table.spec.Dim)
		table.gather(s.params.Rows[t], ids)
	}
	return nil
}

// extend returns s with n more elements of any value.
func extend(s []float32, n int) []float32 {
	if cap(s)-len(s) < n {
		grown := make([]float32, len(s), (len(s)+n)*5/4+16)
		copy(grown, s)
		s = grown
	}
	return s[:len(s)+n]
}
