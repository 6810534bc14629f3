package training

import (
	"math"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
)

// A job that samples negatives accounts for every row, reports the metrics of all rows, and trains the same bits with any number of
// workers and after restarts.
func TestSampledNegatives(t *testing.T) {
	const rows, badEvery = 6000, 200
	text := shopData(testrun.Seed(t), rows, badEvery)
	for name, rest := range map[string]string{
		"lanes":   shopFeatures + "time: {column: ts}\narchitecture: {kind: deepfm}\ntrain: {negatives: 1 in 4, lanes: 3, round: 24, first_batch: 24}\n",
		"windows": shopWindows + "train: {negatives: 1 in 4, first_batch: 64}\n",
	} {
		t.Run(name, func(t *testing.T) {
			job := func(model string, change func(*tidemill.Spec)) *spec.Document {
				return shopJob(t, model, "shop", rest, func(s *tidemill.Spec) {
					s.Train.Snapshot = tidemill.Interval{Rows: 1000}
					change(s)
				})
			}
			s := e2e.Start(t, t.TempDir(), node.Config{Slots: 1})
			s.Produce("shop", 3, text)
			s.Submit(job("few", e2e.OnlyFirstAndLastVersions))
			s.Submit(job("all", func(s *tidemill.Spec) {
				e2e.OnlyFirstAndLastVersions(s)
				s.Train.Negatives = 0
			}))
			few, all := s.Finish("few"), s.Finish("all")
			s.Stop()
			skipped := few.Bad.Counts[tidemill.Unsampled]
			if few.BadRows != rows/badEvery || few.Examples+skipped != all.Examples || skipped < rows/2 {
				t.Errorf("%d examples, %d skipped negatives and %d bad rows; all rows give %d examples", few.Examples, skipped, few.BadRows, all.Examples)
			}
			if math.Abs(few.Progress.PriorLoss/all.Progress.PriorLoss-1) > 0.1 {
				t.Errorf("the baseline's loss is %v, and on all rows %v", few.Progress.PriorLoss, all.Progress.PriorLoss)
			}
			again := stopped(t, 3, text, "shop", job("few", func(*tidemill.Spec) {}), 500)
			if again.Digest != few.Digest || again.Bad.Counts[tidemill.Unsampled] != skipped {
				t.Errorf("with a restart: digest %s and counts %v, want %s and %v", again.Digest, again.Bad.Counts, few.Digest, few.Bad.Counts)
			}
		})
	}
}
