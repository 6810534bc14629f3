package backup_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/storetest"
)

// A backup is taken, verified and restored although downloads break off and responses are lost. A file that cannot be read
// at all fails the command, and is not called damaged.
func TestBackupOverBrokenConnections(t *testing.T) {
	ctx := t.Context()
	own, ownFaults := storetest.WithFaults(t, memblob.OpenBucket(nil))
	to, faults := storetest.WithFaults(t, memblob.OpenBucket(nil))
	c := open(t, t.TempDir(), own)
	c.add("", 1, 2, 3)
	c.write("label.json", strings.Repeat("some text", 20))
	ownFaults.BreakDownloads(150, io.ErrUnexpectedEOF)
	faults.BreakDownloads(150, io.ErrUnexpectedEOF)
	faults.RepeatWrites.Store(true)
	c.take(to)
	cut, err := backup.NewestAsOf(ctx, to, time.Time{})
	must(t, err)
	restore := func() error {
		store := memblob.OpenBucket(nil)
		defer store.Close()
		must(t, store.WriteAll(ctx, snapshot.ProbePrefix+"late", nil, nil)) // left by a write that was given up
		_, err := backup.Restore(ctx, to, cut, backup.RestoreTarget{Stream: t.TempDir(), Store: store, Records: records})
		return err
	}
	must(t, restore())
	if all, err := backup.List(ctx, to, backup.ListOptions{Verify: true}); err != nil || !all[0].Verified {
		t.Errorf("verified %+v, %v", all, err)
	}

	for _, prefix := range []string{"store/", "stream/"} {
		faults.Download.Store(new(func(name string) (int64, error) {
			if !strings.HasPrefix(name, prefix) {
				return 0, nil
			}
			return 0, io.ErrUnexpectedEOF
		}))
		_, err := backup.List(ctx, to, backup.ListOptions{Verify: true})
		for _, err := range []error{err, restore()} {
			if !errors.Is(err, tidemill.ErrUnavailable) || errors.Is(err, tidemill.ErrCorrupt) {
				t.Errorf("without %s: %v", prefix, err)
			}
		}
	}
}
