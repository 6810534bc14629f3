package backup_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Pruning while backups run never deletes a file of the newest backup.
func TestPruneDuringBackups(t *testing.T) {
	own, to := memblob.OpenBucket(nil), memblob.OpenBucket(nil)
	defer own.Close()
	defer to.Close()
	c := open(t, t.TempDir(), own)
	c.add("", 0)
	c.write("constant.json", "shared by all backups")
	c.take(to)

	ctx, stop := context.WithCancel(t.Context())
	var pruner sync.WaitGroup
	defer pruner.Wait()
	defer stop()
	pruner.Go(func() {
		for retry.Sleep(ctx, time.Millisecond) {
			if _, err := backup.Prune(t.Context(), to, backup.Keep{Last: 1}); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for i := range int64(30) {
		c.add("", i)
		c.write("changing.json", fmt.Sprintf("%*d", i+2, i))
		number := c.take(to).Number
		list, err := backup.List(t.Context(), to, backup.ListOptions{Verify: true, Only: number})
		must(t, err)
		if len(list) != 1 || !list[0].Verified {
			t.Fatalf("backup %d: %+v", number, list)
		}
	}
	stop()
	pruner.Wait()

	p, err := backup.Prune(t.Context(), to, backup.Keep{Last: 1})
	must(t, err)
	if p.Kept != 1 {
		t.Errorf("%+v", p)
	}
	cut, err := backup.NewestAsOf(t.Context(), to, time.Time{})
	must(t, err)
	dir, store := t.TempDir(), memblob.OpenBucket(nil)
	defer store.Close()
	_, err = backup.Restore(t.Context(), to, cut, backup.RestoreTarget{Stream: dir, Store: store, Records: records})
	must(t, err)
	if next := open(t, dir, store).add("", 0); next.First != 31 {
		t.Errorf("%d rows were restored, want 31", next.First)
	}
}
