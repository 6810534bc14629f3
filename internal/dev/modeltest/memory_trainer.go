// Package modeltest trains a model with the real worker and parameter server in one goroutine, without a stream or a
// trainer. It lets tests check learning behaviour in milliseconds.
package modeltest

import (
	"log/slog"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/ps"
	"github.com/tidemill/tidemill/worker"
)

// MemoryTrainer trains a model in memory. Its methods fail the test if there is an error.
type MemoryTrainer struct {
	Model *model.Model

	tb       testing.TB
	bucket   *blob.Bucket
	assigned tidemill.Assignment
	rounds   int64
	server   *ps.Inline
	worker   *worker.Inline
}

// New compiles the job in yaml for rows of a schema.
func New(tb testing.TB, yaml string, schema *arrow.Schema) *MemoryTrainer {
	tb.Helper()
	return NewWithFormer(tb, yaml, schema, func(*tidemill.Spec) {})
}

// NewWithFormer is like New, but first lets setFormer give the spec the meanings of an earlier release.
func NewWithFormer(tb testing.TB, yaml string, schema *arrow.Schema, setFormer func(*tidemill.Spec)) *MemoryTrainer {
	tb.Helper()
	const self = "test"
	p := &MemoryTrainer{tb: tb}
	var err error
	p.bucket, err = snapshot.OpenBucket(tb.Context(), "mem://")
	p.must(err)
	tb.Cleanup(func() { _ = p.bucket.Close() })
	doc, err := spec.Parse([]byte(yaml), "job.yaml")
	p.must(err)
	setFormer(doc.Spec)
	p.must(doc.Check(schema))
	owner := []tidemill.Owner{{Member: self, Epoch: 1}}
	a := &p.assigned
	*a = tidemill.Assignment{
		Job: doc.Spec.Model, Spec: *doc.Spec, Seq: 1, Generation: 1, State: tidemill.JobRunning, Cut: tidemill.Cut{0},
		Partitions: owner, Shards: owner, Members: map[string]tidemill.Member{self: {ID: self}},
	}
	a.Spec.Shards = 1
	a.Schema, err = model.EncodeSchema(schema)
	p.must(err)
	p.Model, err = model.Compile(&a.Spec, schema)
	p.must(err)
	p.start()
	return p
}

// start starts the parameter server and the worker.
func (p *MemoryTrainer) start() {
	p.tb.Helper()
	var err error
	cfg := ps.Config{Member: p.assigned.Shards[0].Member, Bucket: p.bucket, Logger: slog.New(slog.DiscardHandler)}
	p.server, err = ps.NewInline(p.tb.Context(), cfg, p.assigned)
	p.must(err)
	p.worker, err = worker.NewInline(p.tb.Context(), &p.assigned, p.Model, p.server)
	p.must(err)
}

// TrainOnePass trains once on rows, with the job's round sizes. Each round is one batch. It returns the sum of the rows'
// progressive losses.
func (p *MemoryTrainer) TrainOnePass(rows arrow.RecordBatch) (loss float64) {
	p.tb.Helper()
	at := p.worker.Added()
	p.worker.Add(rows)
	for at < p.worker.Added() {
		size, _ := order.RoundSizeAt(p.Model.Spec, at)
		size = min(size, p.worker.Added()-at)
		losses, err := p.worker.Train(p.tb.Context(), size, false)
		p.must(err)
		for _, l := range losses {
			loss += float64(l)
		}
		at += size
		p.rounds++
	}
	return loss
}

// Predict returns the predictions [rows × outputs] that a version of the model would make.
func (p *MemoryTrainer) Predict(rows arrow.RecordBatch) []float32 {
	p.tb.Helper()
	live := predict.NewLiveScorer(p.Model, p.server)
	p.must(live.Refresh())
	predictions, err := live.Predict(nil, rows)
	p.must(err)
	return predictions
}

// Labels returns the labels of rows in the model's encoding.
func (p *MemoryTrainer) Labels(rows arrow.RecordBatch) []float64 {
	p.tb.Helper()
	var in engine.Inputs
	p.must(p.Model.Plan.Labels(&in, rows))
	labels := make([]float64, len(in.Labels))
	for i, y := range in.Labels {
		labels[i] = float64(y)
	}
	return labels
}

func (p *MemoryTrainer) must(err error) {
	p.tb.Helper()
	if err != nil {
		p.tb.Fatal(err)
	}
}
