// Package inline trains a job with the real worker and parameter server, in the caller's goroutine and without a cluster.
package inline

import (
	"context"
	"log/slog"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/cores"
	"github.com/tidemill/tidemill/ps"
	"github.com/tidemill/tidemill/worker"
)

// A Learner trains one job. Its input rows already contain the windowed aggregates.
type Learner struct {
	Job    tidemill.Spec // the job's settings, before New overrides some of them
	Model  *model.Model
	Graph  []byte // the job's graph file, if it has one
	Server *ps.Inline
	Worker *worker.Inline
	Live   *predict.Live // predicts like a replica that has all live updates, once it has been refreshed
}

const self = "inline"

// budget lends idle cores to the engines of all Learners, because the contenders of a backtest run side by side.
var budget = engine.NewCoreBudget(cores.Count())

// New returns an untrained Learner. It trains synchronously on the CPU, and merges the parallel batches of each training
// round into one batch. store holds the job's files, and may be nil if the job has none.
func New(ctx context.Context, job *tidemill.Spec, schema *arrow.Schema, store *blob.Bucket) (_ *Learner, err error) {
	owner := []tidemill.Owner{{Member: self, Epoch: 1}}
	a := tidemill.Assignment{
		Job: job.Model, Spec: *job, Seq: 1, Generation: 1, State: tidemill.JobRunning, Cut: tidemill.Cut{0},
		Partitions: owner, Shards: owner, Members: map[string]tidemill.Member{self: {ID: self}},
	}
	s, l := &a.Spec, &Learner{Job: *job}
	s.Device, s.Shards, s.Train.Staleness, s.Train.HotRows, s.Train.HotBatches = "", 1, 0, 0, 0
	if a.Schema, err = model.EncodeSchema(schema); err != nil {
		return nil, err
	}
	if sum := s.Architecture.Graph; sum != "" {
		if l.Graph, err = snapshot.ReadGraphFile(ctx, store, sum); err != nil {
			return nil, err
		}
	}
	if l.Model, err = model.CompileFromStore(ctx, store, s, schema, engine.Options{Threads: 1, Cores: budget, Gradients: true}); err != nil {
		return nil, err
	}
	if l.Server, err = ps.NewInline(ctx, ps.Config{Member: self, Bucket: store, Logger: slog.New(slog.DiscardHandler)}, a); err != nil {
		return nil, err
	}
	l.Live = predict.NewLiveScorer(l.Model, l.Server)
	l.Worker, err = worker.NewInline(ctx, &a, l.Model, l.Server)
	return l, err
}
