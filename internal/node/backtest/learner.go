package backtest

import (
	"context"
	"log/slog"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/ps"
	"github.com/tidemill/tidemill/worker"
)

// A learner trains a job with the real worker and parameter server, in the caller's goroutine. Its input rows already
// contain the windowed aggregates. It implements rowScorer, and predicts like a replica that has all live updates.
type learner struct {
	job    tidemill.Spec // the job's settings, before the backtest overrides some of them
	model  *model.Model
	graph  []byte
	server *ps.Inline
	worker *worker.Inline
	live   *predict.Live
	stale  bool // true if the live model has not been refreshed since the last training round
}

const self = "backtest"

// newLearner returns an untrained learner for a job. It trains synchronously on the CPU, and merges the parallel
// batches of each training round into one batch.
func newLearner(ctx context.Context, job *tidemill.Spec, schema *arrow.Schema, store *blob.Bucket) (_ *learner, err error) {
	owner := []tidemill.Owner{{Member: self, Epoch: 1}}
	a := tidemill.Assignment{
		Job: job.Model, Spec: *job, Seq: 1, Generation: 1, State: tidemill.JobRunning, Cut: tidemill.Cut{0}, Program: jobrecord.Program,
		Partitions: owner, Shards: owner, Members: map[string]tidemill.Member{self: {ID: self}},
	}
	s, l := &a.Spec, &learner{job: *job, stale: true}
	s.Device, s.Shards, s.Train.Staleness, s.Train.HotRows, s.Train.HotBatches = "", 1, 0, 0, 0
	if a.Schema, err = model.EncodeSchema(schema); err != nil {
		return nil, err
	}
	if sum := s.Architecture.Graph; sum != "" {
		if l.graph, err = snapshot.ReadGraphFile(ctx, store, sum); err != nil {
			return nil, err
		}
	}
	if l.model, err = model.CompileFromStore(ctx, store, s, schema, engine.Options{Threads: 1, Gradients: true}); err != nil {
		return nil, err
	}
	if l.server, err = ps.NewInline(ctx, ps.Config{Member: self, Bucket: store, Logger: slog.New(slog.DiscardHandler)}, a); err != nil {
		return nil, err
	}
	l.live = predict.NewLiveScorer(l.model, l.server)
	l.worker, err = worker.NewInline(ctx, &a, l.model, l.server)
	return l, err
}

// roundSizeAt returns the size of the job's next round after it has trained on the given number of rows, assuming that
// enough rows are waiting.
func (l *learner) roundSizeAt(rows int64) int64 {
	size, _ := order.RoundSizeAt(&l.job, rows)
	return size
}

// trainRound trains on the rows from first up to next in one round. It returns each row's loss before the update, omitting
// rows whose gradient is not finite.
func (l *learner) trainRound(ctx context.Context, q *rowQueue, first, next int64, last bool) ([]float32, error) {
	for l.worker.Added() < next {
		l.worker.Add(q.blockContainingRow(l.worker.Added()).rows)
	}
	l.stale = true
	return l.worker.Train(ctx, next-first, last)
}

// trainingLossEqualsServedLoss reports whether the losses computed during a training round equal the served model's losses just
// before that round.
func (l *learner) trainingLossEqualsServedLoss() bool {
	s := l.model.Spec
	if l.model.Solves() {
		return !s.Label.Delay.IsZero()
	}
	return s.Optimizer.Average == nil && s.Architecture.Dropout == 0 && s.Architecture.Kind != tidemill.Graph
}

// Evaluate implements rowScorer.
func (l *learner) Evaluate(rows arrow.RecordBatch) (predictions, losses []float32, err error) {
	if l.stale {
		if err := l.live.Refresh(); err != nil {
			return nil, nil, err
		}
		l.stale = false
	}
	return l.live.Evaluate(rows)
}

// freezeModel returns a frozen copy of the current model.
func (l *learner) freezeModel() (*predict.Model, error) {
	files, err := l.server.Version()
	if err != nil {
		return nil, err
	}
	files.Graph = l.graph
	return predict.Load(files)
}

// Quantiles returns the quantiles around the predictions of the last call of Evaluate.
func (l *learner) Quantiles(predictions []float32, levels []float64) []float64 {
	return l.live.Quantiles(predictions, levels)
}
