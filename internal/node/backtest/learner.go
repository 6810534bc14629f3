package backtest

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/node/inline"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// A learner trains a contender's job. It implements rowScorer.
type learner struct {
	*inline.Learner
	stale bool // true if the live model has not been refreshed since the last training round
}

// newLearner returns an untrained learner for a job.
func newLearner(ctx context.Context, job *tidemill.Spec, schema *arrow.Schema, store *blob.Bucket) (*learner, error) {
	l, err := inline.New(ctx, job, schema, store)
	if l == nil {
		return nil, err
	}
	return &learner{Learner: l, stale: true}, err
}

// roundSizeAt returns the size of the job's next round after it has trained on the given number of rows, assuming that
// enough rows are waiting.
func (l *learner) roundSizeAt(rows int64) int64 {
	size, _ := order.RoundSizeAt(&l.Job, rows)
	return size
}

// trainRound trains on the rows from first up to next in one round. It returns each row's loss before the update, omitting
// rows whose gradient is not finite.
func (l *learner) trainRound(ctx context.Context, q *rowQueue, first, next int64, last bool) ([]float32, error) {
	for l.Worker.Added() < next {
		l.Worker.Add(q.blockContainingRow(l.Worker.Added()).rows)
	}
	l.stale = true
	return l.Worker.Train(ctx, next-first, last)
}

// trainingLossEqualsServedLoss reports whether the losses computed during a training round equal the served model's losses just
// before that round.
func (l *learner) trainingLossEqualsServedLoss() bool {
	s := l.Model.Spec
	if s.Train.SamplesNegatives() {
		return false
	}
	if l.Model.Solves() {
		return !s.Label.Delay.IsZero()
	}
	return s.Optimizer.Average == nil && s.Architecture.Dropout == 0 && s.Architecture.Kind != tidemill.Graph
}

// Evaluate implements rowScorer.
func (l *learner) Evaluate(rows arrow.RecordBatch) (predictions, losses []float32, err error) {
	if l.stale {
		if err := l.Live.Refresh(); err != nil {
			return nil, nil, err
		}
		l.stale = false
	}
	return l.Live.Evaluate(rows)
}

// freezeModel returns a frozen copy of the current model.
func (l *learner) freezeModel() (*predict.Model, error) {
	files, err := l.Server.Version()
	if err != nil {
		return nil, err
	}
	files.Graph = l.Graph
	return predict.Load(files)
}

// Quantiles returns the quantiles around the predictions of the last call of Evaluate.
func (l *learner) Quantiles(predictions []float32, levels []float64) []float64 {
	return l.Live.Quantiles(predictions, levels)
}
