package snapshot_test

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/inspect"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/store/snapshot/storetest"
)

// No reader calls a file damaged, or passes over its snapshot, because the file cannot be downloaded.
func TestUnreadableIsNotDamaged(t *testing.T) {
	dir := t.TempDir()
	snapshot.RotStore(t, dir)
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		files, err := fileblob.Open(dir, fileblob.Options{ReadOnly: true})
		if err != nil {
			t.Fatal(err)
		}
		defer files.Close()
		b, faults := storetest.WithFaults(t, files)
		faults.BreakDownloads(4000, io.ErrUnexpectedEOF)
		want, damaged, err := snapshot.NewestIntactSnapshot(ctx, b, "job")
		if err != nil || len(damaged) > 0 {
			t.Fatalf("with downloads that continue: %v, %v", damaged, err)
		}
		err = snapshot.List(ctx, b, "", func(broken string) error {
			faults.Download.Store(new(func(name string) (int64, error) {
				if name != broken {
					return 0, nil
				}
				return 0, io.ErrUnexpectedEOF
			}))
			check := func(what string, err error) {
				if err != nil && (!errors.Is(err, tidemill.ErrUnavailable) || errors.Is(err, tidemill.ErrCorrupt)) {
					t.Errorf("%s without %s: %v", what, broken, err)
				}
			}
			m, damaged, err := snapshot.NewestIntactSnapshot(ctx, b, "job")
			check("the search for a snapshot", err)
			if len(damaged) > 0 || err == nil && m.Number != want.Number {
				t.Errorf("without %s, a snapshot is passed over: %v", broken, damaged)
			}
			check("the check of blobs", snapshot.CheckBlobs(ctx, b, want.Parts[0].Blobs))
			report, err := inspect.ScanStore(ctx, b, inspect.Options{Verify: true})
			check("inspect", err)
			if err == nil && len(report.Damage) > 0 {
				t.Errorf("without %s, inspect reports %q", broken, report.Damage)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}

// A writer recognizes its own record after a lost response, and never takes an unreadable one for another writer's.
func TestRepeatedAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, faults := storetest.WithFaults(t, memblob.OpenBucket(nil))
		faults.RepeatWrites.Store(true)
		c := snapshot.NewChain(b, "c/", ".json")
		if err := c.AppendUnique(t.Context(), 1, []byte("mine")); err != nil {
			t.Errorf("the writer's own record: %v", err)
		}
		if err := c.AppendUnique(t.Context(), 1, []byte("next")); !errors.Is(err, tidemill.ErrExists) {
			t.Errorf("another writer's record: %v", err)
		}
		faults.BreakDownloads(0, io.ErrUnexpectedEOF)
		if err := c.AppendUnique(t.Context(), 2, []byte("mine")); !errors.Is(err, tidemill.ErrUnavailable) || errors.Is(err, tidemill.ErrExists) {
			t.Errorf("an unreadable record: %v", err)
		}
	})
}
