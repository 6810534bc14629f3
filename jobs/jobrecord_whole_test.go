package jobs_test

import (
	"reflect"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// An old binary drops unknown fields from a job's record and fails the job. A newer binary restores the fields and
// resumes it. A job that failed for its own reasons stays failed.
func TestComplete(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	records, err := lease.NewMem(lease.Options{})
	must(t, err)
	whole := tidemill.Assignment{
		Job: "m", Lineage: "1", State: tidemill.JobRunning, Program: jobrecord.Program, Proofs: []int64{3},
		Spec: tidemill.Spec{Model: "m", Columns: []tidemill.MemorySpec{{Name: "n"}}},
	}
	must(t, jobrecord.StoreDowngradeBackup(t.Context(), records, &whole))
	older := whole
	older.Program, older.Proofs, older.Spec.Columns = 0, nil, nil
	for _, c := range []struct {
		what    string
		change  func(a *tidemill.Assignment)
		revived bool
		spec    bool // whether the dropped spec fields must be restored
	}{
		{"failed by the older program", func(a *tidemill.Assignment) { a.State, a.Reason = tidemill.JobFailed, "no column n" }, true, true},
		{"led by the older program", func(*tidemill.Assignment) {}, false, true},
		{"failed by this program", func(a *tidemill.Assignment) { a.State, a.Program = tidemill.JobFailed, jobrecord.Program }, false, false},
		{"cancelled meanwhile", func(a *tidemill.Assignment) { a.State = tidemill.JobCancelled }, false, false},
		{"a later job of the name", func(a *tidemill.Assignment) { a.State, a.Lineage = tidemill.JobFailed, "2" }, false, false},
		{"submitted before records were kept whole", func(a *tidemill.Assignment) {
			a.State, a.Lineage, a.Reason = tidemill.JobFailed, "0", `unknown architecture kind "auto" (use one of [linear])`
		}, true, false},
	} {
		a := older
		c.change(&a)
		revived, err := jobrecord.RestoreFieldsAfterDowngrade(t.Context(), records, b, &a)
		must(t, err)
		if revived != c.revived || c.revived && a.State != tidemill.JobRunning || reflect.DeepEqual(a.Spec, whole.Spec) != c.spec {
			t.Errorf("%s: revived %v, %s with columns %v", c.what, revived, a.State, a.Spec.Columns)
		}
	}
}
