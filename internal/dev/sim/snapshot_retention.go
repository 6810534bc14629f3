package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// retainedSnapshotCount returns the number of newest snapshots that collectors retain in this simulation.
func (w *World) retainedSnapshotCount() int { return 1 + int(w.cfg.Seed%3) }

// collectGarbage deletes the blobs that no retained snapshot needs. It retains the newest snapshots, the one from which
// training started, and any that are not yet offered to the gate. Like the real collector, it runs concurrently with
// other work, one at a time per process. It continues after a change of leader, so two collectors can overlap.
func (t *trainerNode) collectGarbage() {
	if t.collecting {
		t.collectMore = true
		return
	}
	t.collecting, t.collectMore = true, false
	t.w.startStoreProcess(t.n, func(ctx context.Context, b *blob.Bucket) error {
		c, err := snapshot.NewGarbageCollector(b, jobName, t.n.id())
		if err == nil {
			_, err = c.Run(ctx, t.w.retainedSnapshotCount(), t.neededSnapshots, time.UnixMicro(t.w.now))
		}
		return err
	}, func(error) {
		t.retireVersions(func(error) {
			t.collecting = false
			if t.collectMore && t.core != nil {
				t.collectGarbage()
			}
		})
	})
}

// retireVersions deletes the files of old versions while the judge works. It keeps as few as the real collector does on
// a nearly full disk.
func (t *trainerNode) retireVersions(done func(error)) {
	var gone []int64
	t.w.runOnStore(t.n, func(ctx context.Context, b *blob.Bucket) (err error) {
		gone, err = registry.RetirableVersions(ctx, b, modelName, t.w.retainedSnapshotCount(), 2)
		return err
	}, func(error) {
		t.w.startStoreProcess(t.n, func(ctx context.Context, b *blob.Bucket) error {
			for _, n := range gone {
				if err := registry.RetireVersion(ctx, b, modelName, n, t.n.id(), t.w.disk.now()); err != nil {
					return err
				}
			}
			return nil
		}, done)
	})
}

// neededSnapshots returns the snapshots that this trainer still needs.
func (t *trainerNode) neededSnapshots(context.Context) (map[int64]bool, error) {
	out := map[int64]bool{}
	if t.core != nil {
		if a := t.core.Assignment(); a.Snapshot != 0 {
			out[a.Snapshot] = true
		}
	}
	for _, m := range t.left {
		out[m.Number] = true
	}
	return out, nil
}

// createSavepoint creates a savepoint of one of the newest snapshots. It waits a random time between listing the snapshots and
// creating the savepoint.
func (c *clients) createSavepoint(w *World) {
	c.tries++
	name, back := fmt.Sprintf("client-%d", c.tries), c.tries%4
	n := w.nodes["client"]
	var m *snapshot.Manifest
	w.startStoreProcess(n, func(ctx context.Context, b *blob.Bucket) error {
		chain, err := snapshot.ManifestChain(b, jobName)
		if err != nil {
			return err
		}
		numbers, err := chain.List(ctx, 0)
		for _, k := range slices.Backward(numbers) {
			x, err := snapshot.ReadManifest(ctx, chain, k)
			if err != nil {
				return err
			}
			if x.Fence == nil {
				m = x
				if back--; back < 0 {
					break
				}
			}
		}
		return err
	}, func(err error) {
		if err != nil || m == nil {
			return
		}
		w.runOnNode(n, n.incarnation, w.rng.Int64N(400*ms), func() {
			w.startStoreProcess(n, func(ctx context.Context, b *blob.Bucket) error {
				_, err := snapshot.NewSavepoint(ctx, b, m, name, "client", "", time.UnixMicro(w.now))
				return err
			}, func(err error) {
				if err == nil {
					w.tracef("savepoint %s keeps snapshot %d", name, m.Number)
					w.checks.onSavepointAcked(w, name, m)
				}
			})
		})
	})
}

// deleteSavepoint deletes the oldest acknowledged savepoint.
func (c *clients) deleteSavepoint(w *World) {
	names := sortedKeys(w.checks.kept)
	if len(names) == 0 {
		return
	}
	name := names[0]
	delete(w.checks.kept, name)
	w.startStoreProcess(w.nodes["client"], func(ctx context.Context, b *blob.Bucket) error {
		return snapshot.DeleteSavepoint(ctx, b, jobName, name)
	}, func(error) {})
}

// onSavepointAcked records an acknowledged savepoint, and checks that its snapshot is readable.
func (c *invariants) onSavepointAcked(w *World, name string, m *snapshot.Manifest) {
	if w.disk.lied {
		return
	}
	c.kept[name] = m
	c.checkSnapshotIntact(w, m, fmt.Sprintf("savepoint %s is acknowledged", name))
}

// checkSnapshotIntact checks that a snapshot is readable and has the correct counts.
func (c *invariants) checkSnapshotIntact(w *World, m *snapshot.Manifest, why string) {
	shards, err := readSnapshotParts(context.Background(), w.disk.bucket, m.Parts, w.cfg.Shards, acceptAllShards)
	if err != nil {
		_ = w.fail("%s, and snapshot %d cannot be read: %v", why, m.Number, err)
		return
	}
	if !w.broker.lied {
		c.checkExactlyOnce(w, m, shards)
	}
}

// checkDeletedBlobs checks that a collector has not removed a blob of one of the newest snapshots or of a savepoint.
func (c *invariants) checkDeletedBlobs(w *World, name string) {
	if w.disk.lied {
		return
	}
	c.collected++
	for _, m := range c.newest {
		if slices.Contains(m.BlobNames(), name) || m.Order != nil && m.Order.Name == name {
			_ = w.fail("%s was deleted, and snapshot %d needs it, one of the newest %d", name, m.Number, w.retainedSnapshotCount())
		}
	}
	for _, by := range sortedKeys(c.kept) {
		if m := c.kept[by]; slices.Contains(m.BlobNames(), name) {
			_ = w.fail("%s was deleted, and snapshot %d needs it, which savepoint %s keeps", name, m.Number, by)
		}
	}
}

// expectSnapshotRetained adds a new snapshot to the list of those that collectors must retain.
func (c *invariants) expectSnapshotRetained(w *World, m *snapshot.Manifest) {
	c.newest = append(c.newest, m)
	if n := len(c.newest) - w.retainedSnapshotCount(); n > 0 {
		c.newest = c.newest[n:]
	}
	for _, name := range m.BlobNames() {
		if !strings.Contains(name, fmt.Sprintf("/%09d/", m.Number)) {
			c.layers++
		}
	}
}
