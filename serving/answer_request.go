package serving

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// A request passes through five steps, each with a result:
//
//	admit     admittedRequest  a slot, a pinned version, and the outputs that are wanted (admit_request.go)
//	match     matchedInputs    the column of each input, and what takes the place of the others (match_inputs.go)
//	rows      requestRows      one batch with the decoded, joined and windowed columns (request_rows.go)
//	predict   predictions      the model's outputs for these rows
//	describe  Answer           the predictions, with the version that made them

// answer answers a call to a model that its caller may use.
func (s *Server) answer(ctx context.Context, m *servedModel, c *Call) (a *Answer, err error) {
	r, err := s.admit(ctx, m, c)
	if err != nil {
		return nil, err
	}
	defer r.release()
	grown := s.Growth()
	defer grown.Release()
	err = m.guard(func() (err error) {
		a, err = r.answerRetryingStaleRows(ctx, &grown)
		return err
	})
	return a, err
}

// answer runs the steps after admit.
func (r *admittedRequest) answer(ctx context.Context, grown *Growth) (*Answer, error) {
	inputs, err := r.match(ctx, grown)
	if err != nil {
		return nil, err
	}
	q := r.server.queue
	arrived := q.now()
	turn, err := q.waitForSlot(ctx, r.client, r.model.name, inputs.work)
	if err != nil {
		return nil, err
	}
	began := q.now()
	rows, predicted, err := r.compute(ctx, turn, &inputs)
	if err != nil {
		return nil, err
	}
	a, err := r.describe(&rows, predicted, grown)
	if err != nil {
		return nil, err
	}
	a.queued, a.computed = began.Sub(arrived), q.now().Sub(began)
	if rows.logged != nil {
		r.server.cfg.OnSampled(newSampled(ctx, r.call, rows.logged, a, r.server.cfg.Now()))
	}
	return a, nil
}

// compute runs the two expensive steps during the request's turn in the queue, and ends that turn.
func (r *admittedRequest) compute(ctx context.Context, turn *queuedRequest, inputs *matchedInputs) (rowFacts, predictions, error) {
	v, isMeasure := r.version, false
	defer func() { turn.leave(isMeasure) }()
	turn.long = r.wantsContributions()
	h := v.workspaces.Get().(*requestBuffers)
	defer v.workspaces.Put(h)
	rows, err := r.rows(h, inputs)
	if err != nil {
		return rowFacts{}, predictions{}, err
	}
	defer rows.batch.Release()
	predicted, err := r.predict(ctx, h.scorer, rows.batch, turn)
	isMeasure = err == nil && v.constant == nil // only then does the time say what the model costs
	return rows.rowFacts, predicted, err
}

// predictions holds a model's outputs for the rows of a request.
type predictions struct {
	values []float32
	made   []Made
}

// predict computes the predictions and the further outputs. scorer is nil if the version is a constant without a model.
func (r *admittedRequest) predict(ctx context.Context, scorer *predict.Scorer, batch arrow.RecordBatch, turn *queuedRequest) (p predictions, err error) {
	v, rows, by := r.version, int(batch.NumRows()), scorer
	switch {
	case scorer == nil:
		p.values = slices.Repeat(v.constant, rows)
	case v.constant != nil:
		p.values, by, err = scorer.PredictBaseline(batch, v.constant)
	case v.model.IsGraph() && rows <= maxSharingRows && !turn.long:
		p.values, err = turn.predictInSharedCall(ctx, &predict.Request{Scorer: scorer, Rows: batch})
	default:
		p.values, err = scorer.PredictInChunks(make([]float32, 0, rows*v.model.Outputs()), batch, func(done int) error { return turn.yieldBetweenParts(ctx, done) })
	}
	if err == nil && len(r.derived) > 0 {
		p.made, err = v.computeDerivedOutputs(batch, r.derived, by, p.values)
	}
	if err == nil && r.explains {
		var m *Made
		if m, err = v.computeContributions(ctx, batch, r.background, by, p.values, turn); err == nil {
			p.made = append(p.made, *m)
		}
	}
	if err == nil && r.words {
		var m *Made
		if m, err = v.computeWordContributions(ctx, r.readable, batch, scorer, turn); err == nil {
			p.made = append(p.made, *m)
		}
	}
	return p, err
}

// describe returns the answer: the predictions, the version that made them, and how fresh its data is.
func (r *admittedRequest) describe(rows *rowFacts, p predictions, grown *Growth) (*Answer, error) {
	v := r.version
	for i := range p.made {
		if err := grown.Add(int64(len(p.made[i].Raw))); err != nil {
			return nil, err
		}
	}
	for i, x := range p.values {
		if x-x != 0 && !r.call.OnlyMade {
			return nil, tidemill.Invalid("the prediction of row %d is not finite", "its input values are too large for the model, or outside its range", i/v.model.Outputs())
		}
	}
	a := &Answer{
		Model: r.model.name, Version: v.number, Cut: v.learned, Created: r.created, Watermark: r.watermark,
		Rows: rows.count, Outputs: v.model.Outputs(), Classes: v.classes, Values: p.values, Offset: v.model.Spec().Label.Offset, Made: p.made,
		BeyondData: rows.beyondData,
		Stale:      r.stale || rows.stale > 0 && v.model.WindowPlan().HasForecasts() || r.server.missingRows(v, rows.lookedUp) != nil,
	}
	if v.windows != nil {
		a.MemoryThrough = v.windows.current().newestAppendTime()
	}
	return a, nil
}
