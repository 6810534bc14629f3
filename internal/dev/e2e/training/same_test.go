package training

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer"
)

// On a pre-filled stream at staleness 0, the digest does not depend on the number of concurrent batches, the snapshot
// times, or restarts.
func TestSameDigest(t *testing.T) {
	rows := testrun.SlowSize[int64](t, 900, e2e.PowerRows)
	yaml, csv := e2e.PowerExampleJobAndRows(t, int(rows))
	for _, partitions := range testrun.Size([]int{4}, []int{1, 4}) {
		t.Run(fmt.Sprintf("%d partitions", partitions), func(t *testing.T) {
			job := func(every int64) *spec.Document {
				return e2e.Parse(t, yaml, func(s *tidemill.Spec) { s.Train.Snapshot.Rows = every })
			}
			whole := func(slots int, every int64) jobs.Status {
				s := e2e.Start(t, t.TempDir(), node.Config{Slots: slots})
				defer s.Stop()
				s.Produce("power", partitions, csv)
				doc := job(every)
				e2e.OnlyFirstAndLastVersions(doc.Spec)
				s.Submit(doc)
				return s.Finish("power")
			}
			want := whole(1, 1000)
			check := func(how string, st jobs.Status) {
				t.Helper()
				if st.Examples != rows || st.SnapshotExamples != rows || st.Digest != want.Digest || st.Progress != want.Progress {
					t.Errorf("%s: digest %s of %d examples, loss %v; want %s of %d, loss %v",
						how, st.Digest, st.Examples, st.Progress.Loss, want.Digest, want.Examples, want.Progress.Loss)
				}
			}
			check("slots 1, every 1000", want)
			check("slots 4, every 1000", whole(4, 1000))
			check("slots 4, every 100", whole(4, 100))
			check("slots 3, every 777", whole(3, 777))
			check("stopped twice", stopped(t, partitions, csv, "power", job(200), rows/6, rows*7/30))
		})
	}
}

// A worker with many partitions per training loop shares buffers between them. That must not change the model.
func TestSameDigestWithManyPartitions(t *testing.T) {
	const partitions = 64
	yaml, csv := e2e.PowerExampleJobAndRows(t, testrun.SlowSize(t, 10*partitions, e2e.PowerRows))
	digest := func(slots int) string {
		s := e2e.Start(t, t.TempDir(), node.Config{Slots: slots})
		defer s.Stop()
		s.Produce("power", partitions, csv)
		s.Submit(e2e.Parse(t, yaml, e2e.OnlyFirstAndLastVersions))
		return s.Finish("power").Digest
	}
	if few, many := digest(2), digest(partitions); few != many {
		t.Errorf("digest %s with 2 slots, and %s with one for each partition", few, many)
	}
}

// stopped runs a job to its end on one data directory, with one restart of the node for each element of rows. Each
// restart comes when a snapshot has gained that number of examples since the previous start.
func stopped(t *testing.T, partitions int, csv []byte, topic string, doc *spec.Document, rows ...int64) jobs.Status {
	t.Helper()
	return stoppedIn(t, t.TempDir(), partitions, csv, topic, doc, rows...)
}

// stoppedIn runs a job to its end in the given data directory, and restarts the node as the function stopped does.
func stoppedIn(t *testing.T, dir string, partitions int, csv []byte, topic string, doc *spec.Document, rows ...int64) jobs.Status {
	t.Helper()
	model := doc.Spec.Model
	var done int64 // number of examples in the newest snapshot
	for life := 0; ; life++ {
		least := int64(1) << 60
		if life < len(rows) {
			least = done + rows[life]
		}
		half := make(chan struct{})
		var s *e2e.System
		ctx, cancel := context.WithCancel(t.Context())
		s = e2e.Start(t, dir, node.Config{Slots: 2, Trainer: trainer.Events{
			Committed: func(_ string, _ int64, _ tidemill.Cut, examples int64, _, _ time.Duration) {
				// The job cannot finish yet: no snapshot is taken until this callback returns, and workers may train
				// only up to the next snapshot.
				if examples >= least && ctx.Err() == nil {
					cancel()
					<-half
				}
			},
		}})
		if life == 0 {
			s.Produce(topic, partitions, csv)
			s.Submit(doc)
		}
		if life == len(rows) {
			st := s.Finish(model)
			cancel()
			s.Stop()
			return st
		}
		s.Until("enough examples are in a snapshot", func() bool { return ctx.Err() != nil })
		st := s.Status(model)
		if st.State != tidemill.JobRunning || st.SnapshotExamples < done {
			t.Fatalf("life %d: the job is %s with %d examples after %d", life, st.State, st.SnapshotExamples, done)
		}
		done = st.SnapshotExamples
		close(half)
		s.Stop()
	}
}

// At a staleness other than 0 the order of updates may vary, but every row must still count once.
func TestStaleCounts(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, e2e.PowerRows)
	for _, staleness := range []int{-1, 2} {
		t.Run(fmt.Sprintf("staleness %d", staleness), func(t *testing.T) {
			if staleness < 0 {
				testrun.SkipUnlessSlow(t, "a further variant")
			}
			job := func() *spec.Document {
				return e2e.Parse(t, yaml, func(s *tidemill.Spec) {
					s.Train.Staleness, s.Train.Batch, s.Train.Snapshot.Rows = staleness, 7, 200
				})
			}
			s := e2e.Start(t, t.TempDir(), node.Config{Slots: 4})
			s.Produce("power", 4, csv)
			whole := job()
			e2e.OnlyFirstAndLastVersions(whole.Spec)
			s.Submit(whole)
			for how, st := range map[string]jobs.Status{
				"whole": s.Finish("power"), "stopped": stopped(t, 4, csv, "power", job(), 500, 600),
			} {
				if st.Examples != e2e.PowerRows || st.Progress.Examples != e2e.PowerRows || st.Cut.Rows() != e2e.PowerRows {
					t.Errorf("%s: %d examples, %d judged, cut %v", how, st.Examples, st.Progress.Examples, st.Cut)
				}
				if st.Progress.Loss > st.Progress.PriorLoss {
					t.Errorf("%s: loss %.3f, prior %.3f", how, st.Progress.Loss, st.Progress.PriorLoss)
				}
			}
		})
	}
}
