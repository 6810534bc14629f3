package versions

import (
	"errors"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/trainer/control"
)

// Data that a running job needs cannot be deleted. After the job and the model are deleted, nothing serves. A new job
// of the same name continues the version numbers.
func TestDeleteJobAndModel(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 600)
	// A replica is not notified when a model is deleted, and by default polls only every ten seconds.
	s := e2e.Start(t, t.TempDir(), node.Config{ServePoll: 50 * time.Millisecond})
	s.Produce("power", 2, csv)
	job := func(ends bool) {
		s.Submit(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
			sp.Train.Snapshot.Time, sp.Train.Snapshot.Rows, sp.Gate.Mode, sp.Train.UntilEnd = 0, 100, tidemill.GateOff, ends
		}))
	}
	versions := func() []int64 {
		t.Helper()
		all, err := registry.ListVersions(t.Context(), s.Bucket(), "power")
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	job(false)
	s.Until("a version serves", func() bool { return s.Serving().Live("power") > 0 })
	for _, kind := range []string{control.DeletesJob, control.DeletesModel} {
		if _, err := s.Jobs().Delete(t.Context(), kind, "power", false, "me"); !errors.Is(err, tidemill.ErrConflict) {
			t.Errorf("a %s that is in use: %v", kind, err)
		}
	}
	s.End("power")
	s.Finish("power")
	before := versions()
	would, err := s.Jobs().Delete(t.Context(), control.DeletesModel, "power", true, "me")
	if err != nil || would.Versions != len(before) || would.Serves == 0 || would.Bytes == 0 || would.Deleted || len(versions()) != len(before) {
		t.Fatalf("what would go: %+v %v", would, err)
	}
	if d, err := s.Jobs().Delete(t.Context(), control.DeletesModel, "power", false, "me"); err != nil || !d.Deleted {
		t.Fatalf("%+v %v", d, err)
	}
	s.Until("nothing serves", func() bool { return s.Serving().Live("power") == 0 })
	if d, err := s.Jobs().Delete(t.Context(), control.DeletesJob, "power", false, "me"); err != nil || !d.Deleted || d.Snapshots == 0 {
		t.Fatalf("%+v %v", d, err)
	}
	if jobs, err := s.Jobs().Names(t.Context()); err != nil || len(jobs) > 0 || len(versions()) > 0 {
		t.Fatalf("left: jobs %v, versions %v, %v", jobs, versions(), err)
	}
	for _, kind := range []string{control.DeletesJob, control.DeletesModel} {
		if _, err := s.Jobs().Delete(t.Context(), kind, "power", false, "me"); !errors.Is(err, tidemill.ErrNotFound) {
			t.Errorf("a %s that is not there: %v", kind, err)
		}
	}

	job(true)
	if st := s.Finish("power"); st.Examples != 600 {
		t.Errorf("the next job of the name trained %d rows", st.Examples)
	}
	if after := versions(); len(after) == 0 || after[0] <= before[len(before)-1] {
		t.Errorf("versions %v were deleted, and the next are %v", before, after)
	}
	s.Until("a new version serves", func() bool { return s.Serving().Live("power") > before[len(before)-1] })
}
