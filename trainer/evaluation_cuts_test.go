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
	got := evaluationCutPositions(a, 0)
	if !slices.Equal(got[:6], []int64{600, 700, 750, 812, 890, 987}) || len(got) > 200 {
		t.Errorf("%d cuts, the first at %v", len(got), got[:6])
	}
	a.Proofs = []int64{500} // the topic is empty, or the job starts at its end
	if got := evaluationCutPositions(a, 0); !slices.Equal(got[:8], []int64{500, 520, 540, 560, 580, 600, 625, 656}) {
		t.Errorf("cuts at %v", got[:8])
	}
	for _, change := range []func(s *tidemill.Spec){
		func(s *tidemill.Spec) { s.Gate.Every = time.Minute },
		func(s *tidemill.Spec) { s.Gate.Every, s.Train.Snapshot.Rows = 0, 1000 },
	} {
		change(&a.Spec)
		if len(evaluationCutPositions(a, 0)) != 1 {
			t.Errorf("cuts at %v, although versions have a pace", evaluationCutPositions(a, 0))
		}
	}
}

// A large model has fewer versions in its initial backlog and after it, unless the gate or the spec needs them.
func TestCutsOfALargeModel(t *testing.T) {
	tenths := []int64{100, 200, 300, 400, 500, 600, 700, 800, 900, 1000}
	a := &tidemill.Assignment{Proofs: tenths}
	if got := evaluationCutPositions(a, 1000); !slices.Equal(got[:9], []int64{100, 400, 700, 1000, 2000, 3000, 4000, 5000, 6250}) {
		t.Errorf("cuts at %v", got)
	}
	if got := evaluationCutPositions(a, 100); !slices.Equal(got, evaluationCutPositions(a, 0)) {
		t.Errorf("cuts at %v, although they were far enough apart", got)
	}
	for name, change := range map[string]func(a *tidemill.Assignment){
		"label delay":       func(a *tidemill.Assignment) { a.Spec.Label.Delay.Rows = 50 },
		"few versions":      func(a *tidemill.Assignment) { a.FewVersions = true },
		"snapshot interval": func(a *tidemill.Assignment) { a.Spec.Train.Snapshot.Rows = 50 },
	} {
		a := &tidemill.Assignment{Proofs: tenths}
		change(a)
		if got := evaluationCutPositions(a, 1000); !slices.Equal(got[:10], tenths) {
			t.Errorf("%s: cuts at %v", name, got)
		}
	}
}
