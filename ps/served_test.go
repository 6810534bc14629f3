package ps

import (
	"context"
	"errors"
	"math"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// TestServedAsTrained checks that a version makes the same predictions as training does with the same parameters, also
// with full tables, expired rows and quantized weights.
func TestServedAsTrained(t *testing.T) {
	ctx := context.Background()
	for seed := range uint64(8 * seeds) { // many seeds, because some jobs are skipped and few fill a table
		w := randomWork(t, 400+seed, 0)
		defer w.release()
		if w.spec.Optimizer.Average != nil { // the version would serve averaged weights, which training does not use
			continue
		}
		c := start(t, w.assignment(1), store(t), false)
		round := w.rounds(0) - 1
		must(t, w.train(ctx, c, 0, round, false))
		parts, _, examples, err := w.snapshot(ctx, c, 1, round)
		must(t, err)
		files, err := snapshot.BuildVersion(ctx, c.bucket, &snapshot.Manifest{
			Format: snapshot.Format, Job: c.asg.Job, Model: "test", Number: 1, Generation: 1, Cut: w.cut(round), Round: round, Examples: examples,
			Spec: *w.spec, Schema: w.schema, Layout: w.model.Layout, Parts: parts, Digest: snapshot.DigestOfParts(parts),
		})
		must(t, err)
		m, err := predict.Load(files)
		must(t, err)

		next := tidemill.Range{First: w.cut(round)[0], Next: w.cut(round + 1)[0]}
		tr := trainer{w: w, c: c}
		must(t, tr.batch(ctx, round+1, next, []int{0}))
		rows := w.rows[0].NewSlice(next.First, next.Next)
		served, err := m.NewScorer().Predict(nil, rows)
		rows.Release()
		m.Close()
		must(t, err)
		for i, p := range tr.predictions {
			if math.Abs(float64(p-served[i])) > 1e-5 {
				t.Errorf("seed %d, %+v: row %d is %v where it is trained and %v where it is served", seed, w.spec.Tables, i, p, served[i])
				break
			}
		}
	}
}

// A server refuses a delta above the size that the trainer gives, and makes it from the snapshot once the limit allows.
func TestLargeDeltaIsRefused(t *testing.T) {
	ctx, refused := context.Background(), 0
	for seed := range uint64(4) {
		w := randomWork(t, 400+seed, 0)
		defer w.release()
		c := start(t, w.assignment(1), store(t), true)
		last := w.rounds(0) - 1
		must(t, w.train(ctx, c, 0, 1, false))
		_, _, _, err := w.snapshot(ctx, c, 1, 1)
		must(t, err)
		must(t, w.train(ctx, c, 1, last, false))
		changes := func(number, maxBytes int64) (int64, error) {
			d, err := c.ps[0].Changes(ctx, &wire.ChangesRequest{
				Job: c.asg.Job, Generation: c.asg.Generation, Routes: c.asg.Routes(), Number: number, Since: 1, Round: last, Cut: w.cut(last), MaxBytes: maxBytes,
			}, func() {})
			if err != nil {
				return 0, err
			}
			bytes := 0
			for _, table := range d.Tables {
				bytes += 8*len(table.IDs) + 4*len(table.Weights)
			}
			return int64(bytes), nil
		}
		size, err := changes(1, 0)
		must(t, err)
		if size == 0 {
			continue
		}
		refused++
		if _, err := changes(2, size-1); !errors.Is(err, tidemill.ErrFull) {
			t.Errorf("seed %d: %d bytes above the limit: %v", seed, size, err)
		}
		if again, err := changes(3, size); err != nil || again != size {
			t.Errorf("seed %d: %d of %d bytes at the limit: %v", seed, again, size, err)
		}
	}
	if refused == 0 {
		t.Error("no job changed a table")
	}
}
