package judge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// A column that becomes constant raises a drift alarm, both in the judge and in the model's lease, and the next judge keeps it.
// Rows whose distribution never changes raise none.
func TestColumnsThatChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.trainsLine(tidemill.JobRunning, 0)
		truth := opinion(t, 1)
		j, stop := w.judges("a", nil)
		defer func() { stop() }()
		cut := tidemill.Cut{0}
		for n := int64(1); n <= 9; n++ {
			rows := labelled(t, predicttest.Rows(500, uint64(n)), truth)
			if n == 8 {
				if told := j.Drifting(); len(told) != 0 {
					t.Errorf("before anything changes: %v", told)
				}
			}
			if n >= 8 {
				rows = still(t, rows, 1)
			}
			w.append(0, rows)
			cut[0] += 500
			must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, n, cut.Clone(), cut.Clone())))
			retry.Sleep(t.Context(), 10*time.Second)
		}
		told := j.Drifting()["m"]
		if len(told) != 1 || told[0].Kind != jobs.NoticeDrift || told[0].Column != "count" {
			t.Errorf("told: %+v", told)
		}
		if s, err := jobrecord.ReadJudgeLeaseState(t.Context(), w.sessions, "m"); err != nil || s == nil || len(s.Drift) != 1 || len(s.Distributions) != 1 {
			t.Errorf("the lease says %+v, %v", s, err)
		}
		stop()
		j, stop = w.judges("b", nil)
		retry.Sleep(t.Context(), time.Minute)
		if told := j.Drifting()["m"]; len(told) != 1 || told[0].Column != "count" {
			t.Errorf("after a restart: %+v", told)
		}
	})
}

// Events that wait for their labels are monitored from the moment at which the judge opens the model, although it starts to
// read them later, and stops whenever judging restarts.
func TestDriftWhileNotReading(t *testing.T) {
	for _, c := range []struct {
		name string
		// There are nine writes, numbered from 0. The judge stops reading before one of them, and resumes before a later one.
		stopBefore, resumeBefore int
	}{
		{"before the first read", 0, 9},
		{"until the column has broken", 0, 8},
		{"during a restart", 7, 9},
		{"before the column breaks", 3, 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, w := t.Context(), newWorld(t, 1, mem.Config{})
				events, err := w.stream.Create(ctx, "events", 3, predicttest.Schema())
				must(t, err)
				version := &snapshot.VersionManifest{Spec: predicttest.Spec("m")}
				version.Spec.Stream.Events = "events"
				reader := w.still().rows
				defer reader.Stop()
				follow := func() {
					must(t, reader.Follow(ctx, rows.RowsNeededByGate{From: tidemill.Cut{0}}))
					retry.Sleep(ctx, time.Second)
				}
				must(t, reader.Open(ctx, version))
				if c.stopBefore > 0 {
					follow()
				}
				for n := range 9 {
					if n == c.stopBefore {
						reader.Stop()
					}
					batch := predicttest.Rows(2000, uint64(n))
					if n >= 7 {
						batch = still(t, batch, 1)
					}
					_, err := events.Append(ctx, n%3, batch, "")
					must(t, err)
					batch.Release()
					retry.Sleep(ctx, time.Second)
					if n+1 == c.resumeBefore {
						must(t, reader.Open(ctx, version))
						follow()
					}
					if told := reader.Notices(); n < 7 && len(told) > 0 {
						t.Fatalf("before anything changes: %+v", told)
					}
				}
				if told := reader.Notices(); len(told) != 1 || told[0].Column != "count" {
					t.Errorf("told: %+v", told)
				}
			})
		})
	}
}

// still returns rows in which the given column is constant.
func still(t *testing.T, rows arrow.RecordBatch, column int) arrow.RecordBatch {
	t.Helper()
	defer rows.Release()
	b := array.NewInt64Builder(memory.DefaultAllocator)
	defer b.Release()
	for range rows.NumRows() {
		b.Append(500)
	}
	col := b.NewArray()
	defer col.Release()
	out, err := rows.SetColumn(column, col)
	must(t, err)
	return out
}
