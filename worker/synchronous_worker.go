package worker

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/worker/core"
)

// Inline trains a job in the caller's goroutine, as a backtest does. The caller takes the place of the stream and of the trainer: it
// adds rows and decides on the size of each round. The job has one partition and one parameter server, and nothing is retried.
type Inline struct {
	loop  *trainingLoop
	added int64 // offset after the last row that was added
	cur   core.Batch
}

// NewInline returns a worker for the job of a, which begins at a.Cut. m is the job's compiled spec.
func NewInline(ctx context.Context, a *tidemill.Assignment, m *model.Model, server wire.PS) (*Inline, error) {
	o := newTrainingLoop(New(Config{Member: a.Partitions[0].Member}), a, 0, m, nil, nil, nil)
	o.ps, o.reader = []wire.PS{server}, &partitionReader{rows: &readAhead{free: make(chan *rowBlock, 2)}}
	o.remote = false
	at, err := a.Cut[0], o.callServer(ctx, &core.Effect{Kind: core.SendFence}).Err
	return &Inline{loop: o, added: at, cur: core.Batch{Round: a.Round, Range: tidemill.Range{Next: at}, Members: []int{0}}}, err
}

// Add appends rows to the partition. The caller still owns them.
func (w *Inline) Add(rows arrow.RecordBatch) {
	ahead, b := w.loop.reader.rows, w.loop.batch
	var k *rowBlock
	select {
	case k = <-ahead.free:
	default:
		k = new(rowBlock)
	}
	rows.Retain()
	k.Batch, k.refs = tidemill.Batch{Range: tidemill.Range{First: w.added, Next: w.added + rows.NumRows()}, Rows: rows}, 1
	k.precomputeInputs(b.early, b.ws)
	ahead.have, w.added = append(ahead.have, k), k.Range.Next
}

// Added returns the offset after the last row that was added.
func (w *Inline) Added() int64 { return w.added }

// Train trains on the next n rows in one round. They must have been added. last is true if the job ends with these
// rows. Train returns each row's loss before the update, valid until the next call. Rows whose gradient is not finite
// are omitted.
func (w *Inline) Train(ctx context.Context, n int64, last bool) (losses []float32, err error) {
	o, b := w.loop, w.loop.batch
	w.cur.Round++
	w.cur.Range = tidemill.Range{First: w.cur.Range.Next, Next: w.cur.Range.Next + n}
	o.final = -1
	if last {
		o.final = w.cur.Range.Next
	}
	if err := b.beginBatch(ctx, w.cur); err != nil {
		return nil, err
	}
	if err := b.pull(ctx, 0); err != nil {
		return nil, err
	}
	if err := b.computeGradient(ctx); err != nil {
		return nil, err
	}
	b.tag.Bad = nil // the server would accumulate the bad rows until a snapshot, which never comes
	return b.result.Losses, b.push(ctx, 0)
}

// Stepper returns the stepper that has computed the last round.
func (w *Inline) Stepper() engine.Stepper { return w.loop.batch.step }
