package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/judge/gate"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// simJudge makes model versions from committed snapshots, and carries out the gate's decisions on them. It models both
// the trainer's code that offers versions and the judge that evaluates them. The decision logic (gate.Book) and the
// stored files are real; only the losses are synthetic. Package roles tests the real judge with the default gate.
type simJudge struct {
	t     *trainerNode
	book  *gate.Book
	next  int64 // number of the next version
	last  int64 // number of the last known champion record
	queue []func(done func())
	busy  bool
	final bool // true once no further snapshot will arrive
	done  bool // true once no further snapshot will arrive and every candidate has a decision

	offered  map[int64]bool  // snapshots from which a version was made
	examples map[int64]int64 // number of training examples, by version
	scoring  bool
}

func newSimJudge(t *trainerNode) *simJudge {
	v := &simJudge{t: t, next: 1, offered: map[int64]bool{}, examples: map[int64]int64{}}
	v.enqueueTask(v.recoverGateState)
	left := t.left
	t.left = nil
	for _, m := range left {
		v.queueSnapshotForGate(m)
	}
	return v
}

func (v *simJudge) isCurrentJudge() bool { return v.t.val == v }

// enqueueTask runs f after all previously queued functions.
func (v *simJudge) enqueueTask(f func(done func())) {
	v.queue = append(v.queue, f)
	if !v.busy {
		v.runNextTask()
	}
}

func (v *simJudge) runNextTask() {
	if len(v.queue) == 0 {
		v.busy = false
		v.scheduleEvaluation()
		return
	}
	f := v.queue[0]
	v.queue, v.busy = v.queue[1:], true
	f(func() {
		if v.isCurrentJudge() {
			v.runNextTask()
		}
	})
}

func (v *simJudge) runOnStoreWithRetry(f func(ctx context.Context, b *blob.Bucket) error, done func(error)) {
	v.t.w.retryOnStore(v.t.n, v.isCurrentJudge, v.t.w.runOnStore, f, done)
}

// restart abandons this validator after an error. A new validator later recovers its state from the store.
func (v *simJudge) restart(err error) {
	v.t.w.tracef("%s: validation begins again: %v", v.t.n.id(), err)
	final := v.final
	v.t.val = nil
	t := v.t
	t.w.runOnNode(t.n, t.n.incarnation, leaseTTL/3, func() {
		if t.val == nil && t.leads && (t.core != nil || final) {
			t.val = newSimJudge(t)
			if final {
				t.val.submitFinalSnapshotToGate()
				t.val.markNoMoreSnapshots()
			}
		}
	})
}

// appendFenceRecord appends a fence record to the chain that records which version serves. A paused predecessor then finds its
// record number taken, and cannot publish when it resumes.
func (v *simJudge) appendFenceRecord(then func(rec *tidemill.Champion)) {
	var last int64
	var rec *tidemill.Champion
	v.runOnStoreWithRetry(func(ctx context.Context, b *blob.Bucket) error {
		chain, err := registry.ChampionChain(b, modelName)
		if err == nil {
			last, rec, err = registry.LastChampionRecord(ctx, chain)
		}
		return err
	}, func(err error) {
		if err != nil {
			v.restart(err)
			return
		}
		v.runOnStoreWithRetry(func(ctx context.Context, b *blob.Bucket) error {
			chain, err := registry.ChampionChain(b, modelName)
			if err != nil {
				return err
			}
			return registry.AppendChampion(ctx, chain, tidemill.Champion{
				Model: modelName, Seq: last + 1, Fence: last, Since: registry.FirstFenceAfterChampion(rec), Kind: registry.ChampionFence, By: v.t.n.id(),
			})
		}, func(err error) {
			switch {
			case errors.Is(err, tidemill.ErrExists):
				v.appendFenceRecord(then)
			case err != nil:
				v.restart(err)
			default:
				v.last = last + 1
				then(rec)
			}
		})
	})
}

// recoverGateState rebuilds the gate's state (gate.Book) from the records in the store.
func (v *simJudge) recoverGateState(done func()) {
	v.appendFenceRecord(func(rec *tidemill.Champion) {
		type found struct {
			number  int64
			version tidemill.Version
			decided bool // true if the decision is final: rejected or superseded
			known   bool // true if the version has any decision
			err     error
		}
		var all []found
		v.runOnStoreWithRetry(func(ctx context.Context, b *blob.Bucket) error {
			all = nil
			numbers, err := registry.ListVersions(ctx, b, modelName)
			for _, n := range numbers {
				f := found{number: n}
				if files, err := snapshot.ReadVersion(ctx, b, modelName, n); err != nil {
					f.err = err
				} else {
					f.version = files.Version
				}
				d, derr := registry.ReadDecision(ctx, b, modelName, n)
				f.known = derr == nil
				f.decided = derr == nil && (d.Decision == tidemill.Rejected || d.Decision == tidemill.Superseded)
				if derr != nil && !errors.Is(derr, tidemill.ErrNotFound) {
					return derr
				}
				all = append(all, f)
			}
			return err
		}, func(err error) {
			if err != nil {
				v.restart(err)
				return
			}
			cfg := gate.Config{Model: modelName, Partitions: v.t.w.cfg.Partitions, Gate: v.t.w.records.asg.Spec.Gate}
			for _, f := range all {
				v.next = max(v.next, f.number+1)
				if f.err != nil {
					continue
				}
				v.examples[f.number] = f.version.Examples
				s := gate.Serving{Version: f.number, Cut: v.cutOfInitialPartitions(f.version.Cut)}
				if rec != nil && rec.Version == f.number {
					cfg.Champion = s
				}
				if rec != nil && rec.Anchor == f.number && rec.Anchor != rec.Version {
					cfg.Anchor = s
				}
				v.offered[f.version.Snapshot] = true
			}
			if v.book, err = gate.NewBook(cfg); err != nil {
				v.t.w.fail("a gate cannot be made: %v", err)
				return
			}
			present := func() {
				champion := v.book.Champion().Version
				for _, f := range all {
					if f.err != nil || f.decided || f.number <= champion && (f.known || f.number == champion) {
						continue
					}
					v.enqueueTask(func(done func()) { v.submitCandidate(f.version, nil, done) })
				}
				done()
			}
			if rec != nil && cfg.Champion.Version == 0 {
				v.replaceDamagedChampion(rec, present)
				return
			}
			present()
		})
	})
}

// replaceDamagedChampion is called if the version that rec names as serving is damaged. It rolls back to the newest intact version
// that served earlier.
func (v *simJudge) replaceDamagedChampion(rec *tidemill.Champion, then func()) {
	var found *tidemill.Version
	v.runOnStoreWithRetry(func(ctx context.Context, b *blob.Bucket) error {
		found = nil
		chain, err := registry.ChampionChain(b, modelName)
		for n, below := rec.Seq-1, rec.Version; err == nil && n > 0 && found == nil; n-- {
			c, rerr := registry.ReadChampion(ctx, chain, n)
			if rerr != nil || c.Version == 0 || c.Version >= below {
				continue
			}
			below = c.Version
			if files, rerr := snapshot.ReadVersion(ctx, b, modelName, c.Version); rerr == nil {
				found = &files.Version
			}
		}
		return err
	}, func(err error) {
		switch {
		case err != nil:
			v.restart(err)
		case found == nil:
			then()
		default:
			fine := gate.FindingOf(nil)
			v.examples[found.Number] = found.Examples
			v.stepGate(gate.Fallback{
				Version: found.Number, Cut: v.cutOfInitialPartitions(found.Cut), Why: fmt.Sprintf("version %d is damaged", rec.Version),
				Mechanics: gate.Mechanics{Integrity: fine, Loads: fine, Finite: fine, ParityRows: 1},
			}, func([]gate.Outcome, error) { then() })
		}
	})
}

// queueSnapshotForGate queues a committed snapshot to be offered to the gate.
func (v *simJudge) queueSnapshotForGate(m *snapshot.Manifest) {
	v.t.left = append(v.t.left, m)
	v.enqueueTask(func(done func()) {
		v.submitSnapshotToGate(m, func() {
			v.t.left = slices.DeleteFunc(v.t.left, func(x *snapshot.Manifest) bool { return x == m })
			done()
		})
	})
}

// submitFinalSnapshotToGate offers the last snapshot of a finished job, unless a previous trainer offered it before it died.
func (v *simJudge) submitFinalSnapshotToGate() {
	v.enqueueTask(func(done func()) {
		var m *snapshot.Manifest
		v.runOnStoreWithRetry(func(ctx context.Context, b *blob.Bucket) error {
			chain, err := snapshot.ManifestChain(b, jobName)
			if err == nil {
				_, m, err = snapshot.LatestRecordNumber(ctx, chain)
			}
			return err
		}, func(err error) {
			switch {
			case err != nil:
				v.restart(err)
			case m == nil:
				done()
			default:
				v.submitSnapshotToGate(m, done)
			}
		})
	})
}

// markNoMoreSnapshots signals that no further snapshot will arrive.
func (v *simJudge) markNoMoreSnapshots() {
	v.final = true
	v.enqueueTask(func(done func()) { done() })
}

// submitSnapshotToGate makes a version from a snapshot and submits it to the gate.
func (v *simJudge) submitSnapshotToGate(m *snapshot.Manifest, done func()) {
	if v.offered[m.Number] || m.Examples == 0 {
		done()
		return
	}
	number, taken := v.next, false
	var read *snapshot.VersionFiles
	var rerr error
	v.runOnStoreWithRetry(func(ctx context.Context, b *blob.Bucket) error {
		shards, err := readSnapshotParts(ctx, b, m.Parts, v.t.w.cfg.Shards, acceptAllShards)
		if err != nil {
			return err
		}
		files := &snapshot.VersionFiles{
			Version: tidemill.Version{
				Model: modelName, Number: number, Job: jobName, Lineage: m.Lineage, Snapshot: m.Number, Cut: m.Cut,
				Examples: m.Examples, Digest: m.Digest.String(), Parent: v.book.Champion().Version,
			},
			Spec:   m.Spec,
			Tables: []snapshot.Frozen{{TableSpec: tidemill.TableSpec{Name: "counts", Dim: 1}}},
		}
		t := &files.Tables[0]
		for _, s := range shards {
			for _, id := range sortedKeys(s.count) { // sort the ids, because the file names depend on their order
				t.IDs, t.Weights = append(t.IDs, id), append(t.Weights, float32(s.count[id]))
			}
		}
		err = snapshot.WriteVersion(ctx, b, files)
		if errors.Is(err, tidemill.ErrExists) {
			// An earlier attempt may have succeeded although its reply was lost.
			was, rerr := registry.ReadVersionMetadata(ctx, b, modelName, number)
			if taken = rerr != nil || was.Snapshot != m.Number || was.Digest != m.Digest.String(); taken {
				return nil
			}
			err = nil
		}
		if err == nil {
			read, rerr = snapshot.ReadVersion(ctx, b, modelName, number)
		}
		return err
	}, func(err error) {
		switch {
		case taken:
			v.restart(fmt.Errorf("version %d was written by another trainer: %w", number, tidemill.ErrFenced))
		case err != nil:
			v.t.w.tracef("%s: snapshot %d could not be made a candidate: %v", v.t.n.id(), m.Number, err)
			if errors.Is(err, tidemill.ErrCorrupt) {
				v.t.postEventToCore(v.t.core, trainercore.Event{Kind: trainercore.Damaged, Number: m.Number})
			}
			done()
		default:
			v.next++
			v.offered[m.Number] = true
			version := tidemill.Version{Number: number, Cut: m.Cut, Examples: m.Examples}
			if read != nil {
				version = read.Version
			}
			v.submitCandidate(version, rerr, done)
		}
	})
}

// cutOfInitialPartitions returns the offsets of the partitions that the job started with, which are the only ones that the gate uses.
func (v *simJudge) cutOfInitialPartitions(cut tidemill.Cut) tidemill.Cut {
	return cut[:v.t.w.cfg.Partitions]
}

// submitCandidate submits a stored version to the gate as a candidate.
func (v *simJudge) submitCandidate(version tidemill.Version, damage error, done func()) {
	v.examples[version.Number] = version.Examples
	fine := gate.FindingOf(nil)
	mech := gate.Mechanics{Integrity: gate.FindingOf(damage), Loads: fine, Finite: fine, ParityRows: 1}
	v.stepGate(gate.Offer{Version: version.Number, Cut: v.cutOfInitialPartitions(version.Cut), Mechanics: mech}, func([]gate.Outcome, error) { done() })
}

// stepGate passes an event to the gate and stores the resulting decisions. It writes each decision with its evidence
// first, and then the champion record, which makes the decision take effect.
func (v *simJudge) stepGate(e gate.Event, then func([]gate.Outcome, error)) {
	outs, err := v.book.Step(e)
	var next func(i int)
	next = func(i int) {
		if i == len(outs) {
			then(outs, err)
			return
		}
		o := outs[i]
		v.runOnStoreWithRetry(func(ctx context.Context, b *blob.Bucket) error {
			_, err := registry.WriteDecision(ctx, b, o.Decision)
			return err
		}, func(err error) {
			switch {
			case err != nil:
				v.restart(err)
			case o.Champion != nil:
				v.appendChampion(o.Champion, func() { next(i + 1) })
			default:
				next(i + 1)
			}
		})
	}
	next(0)
}

// appendChampion appends a champion record after the last one known to this validator. If another writer has appended a
// record in the meantime, this validator is fenced.
func (v *simJudge) appendChampion(rec *tidemill.Champion, then func()) {
	rec.Seq = v.last + 1
	fenced := false
	v.runOnStoreWithRetry(func(ctx context.Context, b *blob.Bucket) error {
		chain, err := registry.ChampionChain(b, modelName)
		if err != nil {
			return err
		}
		err = registry.AppendChampion(ctx, chain, *rec)
		if errors.Is(err, tidemill.ErrExists) {
			was, rerr := registry.ReadChampion(ctx, chain, rec.Seq)
			// The real judge recognizes its own record by the timestamp. The simulation compares the writer instead.
			fenced = rerr != nil || was.Version != rec.Version || v.t.w.checks.champions[rec.Seq] != v.t.n.id()
			return nil
		}
		return err
	}, func(err error) {
		if err == nil && fenced {
			err = fmt.Errorf("somebody else publishes: %w", tidemill.ErrFenced)
		}
		if err != nil {
			v.restart(err)
			return
		}
		v.last = rec.Seq
		then()
	})
}

// promote makes a version serve at an operator's request.
func (v *simJudge) promote(by, why string, answer func(any, error)) {
	v.enqueueTask(func(done func()) {
		var version int64
		var files *snapshot.VersionFiles
		v.runOnStoreWithRetry(func(ctx context.Context, b *blob.Bucket) error {
			numbers, err := registry.ListVersions(ctx, b, modelName)
			if err != nil {
				return err
			}
			if len(numbers) == 0 {
				return fmt.Errorf("no version: %w", tidemill.ErrInvalid)
			}
			version = numbers[len(why)%len(numbers)]
			files, err = snapshot.ReadVersion(ctx, b, modelName, version)
			return err
		}, func(err error) {
			if err != nil {
				answer(nil, err)
				done()
				return
			}
			fine := gate.FindingOf(nil)
			mech := gate.Mechanics{Integrity: fine, Loads: fine, Finite: fine, ParityRows: 1}
			v.examples[version] = files.Version.Examples
			v.stepGate(gate.ByHand{Version: version, Cut: v.cutOfInitialPartitions(files.Version.Cut), Kind: gate.KindPromote, By: by, Why: why, Mechanics: mech},
				func(_ []gate.Outcome, err error) {
					answer(version, err)
					done()
				})
		})
	})
}

// scheduleEvaluation schedules the evaluation of the candidate versions on the next rows, as long as the gate needs more rows.
func (v *simJudge) scheduleEvaluation() {
	if v.scoring || !v.isCurrentJudge() || v.book == nil {
		return
	}
	if len(v.book.Wants()) == 0 && !v.final {
		return
	}
	v.scoring = true
	v.t.w.runOnNode(v.t.n, v.t.n.incarnation, 5*ms+v.t.w.messageDelay(), func() {
		v.scoring = false
		if !v.isCurrentJudge() || v.busy {
			return
		}
		v.enqueueTask(func(done func()) { v.scoreNextRows(done) })
	})
}

func (v *simJudge) scoreNextRows(done func()) {
	w := v.t.w
	if w.nodes["log"].up && w.decideMessageDelivery("log", v.t.n.name, "log") {
		for p := range w.cfg.Partitions {
			wants := v.book.Wants()
			from := int64(len(w.log[p]))
			for _, x := range wants {
				from = min(from, x.From[p])
			}
			next := min(int64(len(w.log[p])), from+16)
			if from >= next {
				continue
			}
			e := gate.Rows{Partition: p, Range: tidemill.Range{First: from, Next: next}, Losses: map[int64][]float32{}}
			for o := from; o < next; o++ {
				e.Prior = append(e.Prior, 0.69)
			}
			for _, x := range wants {
				if x.From[p] >= next {
					continue
				}
				for o := from; o < next; o++ {
					e.Losses[x.Version] = append(e.Losses[x.Version], syntheticLoss(v.examples[x.Version], p, o))
				}
			}
			v.stepGate(e, func(_ []gate.Outcome, err error) {
				if err != nil {
					w.fail("the gate refuses rows: %v", err)
				}
				done()
			})
			return
		}
	} else if !w.closing {
		done()
		return
	}
	if v.final && !v.done {
		v.stepGate(gate.End{}, func([]gate.Outcome, error) {
			v.done = true
			done()
		})
		return
	}
	v.waitBeforeScoringAgain()
}

// waitBeforeScoringAgain ends a step that found no rows to score. It waits before trying again, because calling score at once would spin.
func (v *simJudge) waitBeforeScoringAgain() {
	v.busy = false
	if len(v.queue) > 0 {
		v.runNextTask()
		return
	}
	if len(v.book.Wants()) > 0 {
		v.t.w.runOnNode(v.t.n, v.t.n.incarnation, watchEvery, func() {
			if v.isCurrentJudge() && !v.busy {
				v.scheduleEvaluation()
			}
		})
	}
}

// syntheticLoss returns a synthetic, noisy loss of a version on a row. The loss falls with the number of training examples.
func syntheticLoss(examples int64, partition int, offset int64) float32 {
	noise := float32(tidemill.Mix(uint64(offset)<<8+uint64(partition))%1000) / 1000
	return 0.1 + 0.4/(1+float32(examples)/100) + 0.1*noise
}
