package sim

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	trainercore "github.com/tidemill/tidemill/trainer/core"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// simJudge makes model versions from committed snapshots, and carries out the gate's decisions on them. It models both
// the trainer's code that makes versions and the judge that evaluates them. The default gate (gate.Line) and the
// stored files are real; only the losses are synthetic. Package roles tests the real judge.
//
// A simJudge runs as a coroutine, which is suspended whenever it waits for the store, the stream or more work.
type simJudge struct {
	t     *trainerNode
	yield func(start func(resume func())) bool
	wake  func() // ends the current pause; nil before the first

	line    *gate.Line
	next    int64                      // number of the next version
	last    int64                      // number of the last champion record that this judge wrote
	offered map[int64]bool             // snapshots from which a version was made
	loaded  map[int64]tidemill.Version // the versions that can score rows
	orders  []func() error             // operators' orders that wait for their turn
	final   bool                       // true once no further snapshot will arrive
	done    bool                       // true once no further snapshot will arrive and every candidate has a decision
}

// startJudge starts a judge, which recovers its state from the store. final is true if the job has ended. After an error
// a new judge begins.
func (t *trainerNode) startJudge(final bool) {
	w, v := t.w, &simJudge{t: t, next: 1, offered: map[int64]bool{}, loaded: map[int64]tidemill.Version{}, final: final}
	t.val = v
	var err error
	next, stop := iter.Pull(func(yield func(func(func())) bool) {
		v.yield = yield
		err = v.main()
	})
	w.processes = append(w.processes, stop)
	var resume func()
	resume = func() {
		if !v.isCurrentJudge() {
			return
		}
		if start, more := next(); more {
			start(resume)
			return
		}
		w.tracef("%s: judging begins again: %v", t.n.id(), err)
		t.val = nil
		w.runOnNode(t.n, t.n.incarnation, leaseTTL/3, func() {
			if t.val == nil && t.leads && (t.core != nil || v.final) {
				t.startJudge(v.final)
			}
		})
	}
	resume()
}

func (v *simJudge) isCurrentJudge() bool { return v.t.val == v }

// store runs f on the store until it succeeds or fails permanently.
func (v *simJudge) store(f func(ctx context.Context, b *blob.Bucket) error) (err error) {
	var missing error
	answered := false
	try := func(ctx context.Context, b *blob.Bucket) error {
		if answered { // a late copy of the request: a real write has chosen its record number by then, and finds it taken
			return nil
		}
		if missing = f(ctx, b); errors.Is(missing, tidemill.ErrNotFound) {
			return nil
		}
		return missing
	}
	if !v.yield(func(resume func()) {
		v.t.w.retryOnStore(v.t.n, v.isCurrentJudge, v.t.w.runOnStore, try, func(e error) {
			answered, err = true, e
			if errors.Is(missing, tidemill.ErrNotFound) {
				err = missing
			}
			resume()
		})
	}) {
		return errGone
	}
	return err
}

// pause waits until notify is called, or the given time has passed.
func (v *simJudge) pause(d int64) error {
	if !v.yield(func(resume func()) {
		over := false
		wake := func() {
			if !over {
				over = true
				resume()
			}
		}
		v.wake = wake
		v.t.w.runOnNode(v.t.n, v.t.n.incarnation, d, wake)
	}) {
		return errGone
	}
	return nil
}

// notify tells the judge that there is new work.
func (v *simJudge) notify() {
	if v.wake != nil {
		v.t.w.runOnNode(v.t.n, v.t.n.incarnation, 0, v.wake)
	}
}

// queueSnapshotForGate queues a committed snapshot to be offered to the gate.
func (t *trainerNode) queueSnapshotForGate(m *snapshot.Manifest) {
	t.left = append(t.left, m)
	if t.val != nil {
		t.val.notify()
	}
}

// main judges until an error occurs.
func (v *simJudge) main() error {
	err := v.recover()
	for err == nil {
		switch t := v.t; {
		case len(v.orders) > 0:
			order := v.orders[0]
			v.orders = v.orders[1:]
			err = order()
		case len(t.left) > 0:
			if err = v.offerSnapshot(t.left[0]); err == nil {
				t.left = t.left[1:]
			}
		case v.hasUnscoredRows():
			err = v.scoreLiveRows(v.topicEnd())
		case v.final && !v.done:
			err = v.finish()
		default:
			err = v.pause(watchEvery)
		}
	}
	return err
}

// finish offers the last snapshot of a finished job, unless that was done before, and ends the gate's work.
func (v *simJudge) finish() error {
	var m *snapshot.Manifest
	err := v.store(func(ctx context.Context, b *blob.Bucket) error {
		chain, err := snapshot.ManifestChain(b, jobName)
		if err == nil {
			_, m, err = snapshot.LatestRecordNumber(ctx, chain)
		}
		return err
	})
	if err == nil && m != nil {
		err = v.offerSnapshot(m)
	}
	if err == nil {
		err = v.step(gate.End{})
	}
	v.done = err == nil
	return err
}

// offerSnapshot makes a version from a snapshot and offers it to the gate.
func (v *simJudge) offerSnapshot(m *snapshot.Manifest) error {
	if v.offered[m.Number] || m.Examples == 0 {
		return nil
	}
	version := tidemill.Version{
		Model: modelName, Number: v.next, Job: jobName, Lineage: m.Lineage, Snapshot: m.Number, Cut: m.Cut, Ready: v.topicEnd(),
		Examples: m.Examples, Digest: m.Digest.String(), Parent: v.line.Champion().Version,
	}
	err := v.store(func(ctx context.Context, b *blob.Bucket) error {
		shards, err := readSnapshotParts(ctx, b, m.Parts, v.t.w.cfg.Shards, acceptAllShards)
		if err != nil {
			return err
		}
		t := snapshot.Frozen{TableSpec: tidemill.TableSpec{Name: "counts", Dim: 1}}
		for _, s := range shards {
			for _, id := range sortedKeys(s.count) { // sort the ids, because the file names depend on their order
				t.IDs, t.Weights = append(t.IDs, id), append(t.Weights, float32(s.count[id]))
			}
		}
		err = snapshot.WriteVersion(ctx, b, &snapshot.VersionFiles{Version: version, Spec: m.Spec, Tables: []snapshot.Frozen{t}})
		if errors.Is(err, tidemill.ErrExists) {
			// An earlier attempt may have succeeded although its reply was lost.
			was, rerr := registry.ReadVersionMetadata(ctx, b, modelName, version.Number)
			if rerr == nil && was.Snapshot == m.Number && was.Digest == version.Digest {
				return nil
			}
		}
		return err
	})
	switch {
	case errors.Is(err, errGone):
		return err
	case errors.Is(err, tidemill.ErrExists):
		return fmt.Errorf("version %d was written by another trainer: %w", version.Number, tidemill.ErrFenced)
	case err != nil:
		v.t.w.tracef("%s: snapshot %d could not be made a candidate: %v", v.t.n.id(), m.Number, err)
		if errors.Is(err, tidemill.ErrCorrupt) {
			v.t.postEventToCore(v.t.core, trainercore.Event{Kind: trainercore.Damaged, Number: m.Number})
		}
		return nil
	}
	v.next++
	v.offered[m.Number] = true
	damage := v.load(version.Number)
	if errors.Is(damage, errGone) {
		return damage
	}
	return v.offerVersion(version, damage)
}

// load reads and verifies a version, so that it can score rows.
func (v *simJudge) load(n int64) error {
	var files *snapshot.VersionFiles
	err := v.store(func(ctx context.Context, b *blob.Bucket) (err error) {
		files, err = snapshot.ReadVersion(ctx, b, modelName, n)
		return err
	})
	if err == nil {
		v.loaded[n] = files.Version
	}
	return err
}

// mechanicsOf returns the results of the checks of a version's files. damage may be nil.
func mechanicsOf(damage error) gate.Mechanics {
	fine := gate.FindingOf(nil)
	return gate.Mechanics{Integrity: gate.FindingOf(damage), Loads: fine, Finite: fine, ParityRows: 1}
}

// promote makes an arbitrary version serve at an operator's request.
func (v *simJudge) promote(by, why string) error {
	var n int64
	err := v.store(func(ctx context.Context, b *blob.Bucket) error {
		numbers, err := registry.ListVersions(ctx, b, modelName)
		if err == nil && len(numbers) == 0 {
			return fmt.Errorf("no version: %w", tidemill.ErrInvalid)
		} else if err == nil {
			slices.Reverse(numbers)
			n = numbers[len(why)%7%len(numbers)]
		}
		return err
	})
	if err == nil {
		err = v.prepareUntestedVersion(n, by)
	}
	if err != nil {
		return err
	}
	return v.step(gate.ByHand{Version: n, Cut: v.cutOf(n), Kind: gate.KindPromote, By: by, Why: why, Mechanics: mechanicsOf(nil)})
}

// prepareUntestedVersion loads a version that is to serve without a test, and protects it from retirement.
func (v *simJudge) prepareUntestedVersion(n int64, by string) error {
	if err := v.load(n); err != nil {
		return err
	}
	return v.store(func(ctx context.Context, b *blob.Bucket) error {
		return registry.ProtectFromRetirement(ctx, b, modelName, n, by, v.t.w.disk.now())
	})
}

// queueOrder queues an operator's order: a promotion, or the end of a manual choice if release is true. As in the real
// judge, an order that fails makes the judge begin again only if it was fenced.
func (v *simJudge) queueOrder(release bool, by, why string, answer func(any, error)) {
	v.orders = append(v.orders, func() (err error) {
		if release {
			err = v.step(gate.Release{By: by, Why: why})
		} else {
			err = v.promote(by, why)
		}
		if errors.Is(err, errGone) {
			return err
		}
		answer(nil, err)
		if errors.Is(err, tidemill.ErrFenced) {
			return err
		}
		return nil
	})
	v.notify()
}
