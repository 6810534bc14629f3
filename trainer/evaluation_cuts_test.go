package trainer

import (
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

// A job makes a version each time its trained rows have grown by a quarter, whatever offset it started at.
func TestCutsOfAJobThatLearnsMore(t *testing.T) {
	a := &tidemill.Assignment{Proofs: []int64{600, 700}}
	a.Spec.Stream.Offsets = []int64{500}
	got := evaluationCutPositions(a)
	if !slices.Equal(got[:6], []int64{600, 700, 750, 812, 890, 987}) || len(got) > 200 {
		t.Errorf("%d cuts, the first at %v", len(got), got[:6])
	}
	a.Proofs = []int64{500} // the topic is empty, or the job starts at its end
	if got := evaluationCutPositions(a); !slices.Equal(got[:8], []int64{500, 520, 540, 560, 580, 600, 625, 656}) {
		t.Errorf("cuts at %v", got[:8])
	}
	for _, change := range []func(s *tidemill.Spec){
		func(s *tidemill.Spec) { s.Gate.Every = time.Minute },
		func(s *tidemill.Spec) { s.Gate.Every, s.Train.Snapshot.Rows = 0, 1000 },
	} {
		change(&a.Spec)
		if len(evaluationCutPositions(a)) != 1 {
			t.Errorf("cuts at %v, although versions have a pace", evaluationCutPositions(a))
		}
	}
}
