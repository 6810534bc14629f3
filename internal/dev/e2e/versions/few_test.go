package versions

import (
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
)

// Even if a whole stream is trained before the first snapshot is due, the job makes a version that the last rows can
// evaluate.
func TestRowsAreLeftToJudgeBy(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 3000)
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	s.Produce("power", 1, csv)
	s.Submit(e2e.Parse(t, yaml, func(j *tidemill.Spec) {
		j.Train.Snapshot, j.Gate.Prove = tidemill.Interval{Time: 24 * time.Hour}, tidemill.ProveNotWorse
	}))
	if got := s.Finish("power").Champion; got != 1 {
		t.Errorf("version %d serves", got)
	}
	v, err := registry.ReadVersionMetadata(s.Ctx, s.Bucket(), "power", 1)
	if err != nil || v.Examples != 2400 {
		t.Errorf("version 1 is of %d rows, want four of five: %v", v.Examples, err)
	}
}

// If a topic is filled before the job starts, a version trained on all its rows ends up serving, whether or not the job
// is bounded.
func TestAFullTopicIsServedWhole(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 3000)
	for _, end := range []bool{true, false} {
		s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
		s.Produce("power", 1, csv)
		s.Submit(e2e.Parse(t, yaml, func(j *tidemill.Spec) {
			j.Train.UntilEnd, j.Train.Snapshot = end, tidemill.Interval{Time: 24 * time.Hour}
		}))
		t.Cleanup(func() {
			if t.Failed() {
				all, err := s.Judge().Versions(t.Context(), "power", false)
				t.Log(err)
				for _, v := range all {
					t.Logf("%d of %d rows: %s, %s", v.Number, v.Examples, v.Decision, v.Reason)
				}
			}
		})
		s.Until("the version of all rows serves", func() bool {
			n := s.Serving().Live("power")
			if n == 0 {
				return false
			}
			v, err := registry.ReadVersionMetadata(s.Ctx, s.Bucket(), "power", n)
			return err == nil && v.Examples == 3000
		})
	}
}
