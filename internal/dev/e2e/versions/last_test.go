package versions

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
)

// If a trainer dies after a bounded job ends but before it makes a version from the last snapshot, the job is finished
// without that version. The next trainer must make it.
func TestLastSnapshotIsOfferedByTheSuccessor(t *testing.T) {
	for _, every := range []time.Duration{0, 24 * time.Hour} {
		t.Run(every.String(), func(t *testing.T) { lastOffered(t, every) })
	}
}

func lastOffered(t *testing.T, every time.Duration) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 1000)
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{Slots: 2})
	s.Produce("power", 2, csv)
	s.Submit(e2e.Parse(t, yaml, func(j *tidemill.Spec) { j.Train.Snapshot.Rows, j.Gate.Every = 300, every }))
	s.Finish("power")
	last := s.Manifest("power").Number
	numbers, err := registry.ListVersions(s.Ctx, s.Bucket(), "power")
	if err != nil || len(numbers) == 0 {
		t.Fatalf("versions %v, %v", numbers, err)
	}
	if every > 0 && (len(numbers) != 2 || last < 3) {
		t.Fatalf("versions %v of %d snapshots, of which only the first and the last are due", numbers, last)
	}
	n := numbers[len(numbers)-1]
	if v, err := registry.ReadVersionMetadata(s.Ctx, s.Bucket(), "power", n); err != nil || v.Snapshot != last {
		t.Fatalf("the last version is of snapshot %d, not %d: %v", v.Snapshot, last, err)
	}
	if _, err := registry.ReadDecision(s.Ctx, s.Bucket(), "power", n); err != nil {
		t.Fatal(err)
	}
	s.Stop() // stop the node, or its judge would decide again
	// Delete the objects that a trainer dying at that point would not have written.
	removed := 0
	store, err := fileblob.Open(filepath.Join(dir, "store"), fileblob.Options{})
	if err != nil {
		t.Fatal(err)
	}
	list := store.List(nil)
	for {
		o, err := list.Next(t.Context())
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if ofVersion(o, n) {
			removed++
			if err := store.Delete(t.Context(), o.Key); err != nil {
				t.Fatal(err)
			}
		}
	}
	if removed < 2 {
		t.Fatalf("%d objects of version %d were found", removed, n)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}

	s = e2e.Start(t, dir, node.Config{Slots: 2})
	s.Until("the last snapshot is a version with a decision", func() bool {
		for _, again := range []int64{n, n + 1} { // the new version is n+1 if the number n is already taken by the serving version
			v, err := registry.ReadVersionMetadata(s.Ctx, s.Bucket(), "power", again)
			if err != nil || v.Snapshot != last {
				continue
			}
			if _, err = registry.ReadDecision(s.Ctx, s.Bucket(), "power", again); err == nil {
				return true
			}
		}
		return false
	})
	s.Until("nothing is left to do", func() bool { return !s.Jobs().Busy("power") })
	if st := s.Status("power"); st.State != tidemill.JobFinished {
		t.Errorf("the job is %s: %s", st.State, st.Reason)
	}
}

// ofVersion reports whether an object belongs to version n of a model, including its decision.
func ofVersion(o *blob.ListObject, n int64) bool {
	parts := strings.Split(o.Key, "/")
	if len(parts) < 4 || parts[0] != "models" || parts[2] != "version" && parts[2] != "decision" {
		return false
	}
	number := strings.TrimLeft(strings.TrimSuffix(parts[3], ".json"), "0")
	return number == fmt.Sprint(n)
}
