package trainer

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/classes"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/core"
)

// This file adds classes to a running classifier (docs/guide/training.md#new-classes). If rows were skipped because their
// label is a new class, the snapshot that omits them is not committed. The job rewinds instead, and its last snapshot
// is converted to the longer list of classes.
//
// # New classes
//
// A job with label.max_classes adds classes by a rewind and a warm start within its lineage. If the trainer accepts (classes/classes.go) an
// unknown label, it gives up the snapshot that lists the row as bad, converts the last committed one, and rewinds to it. rebuild starts
// from the converted snapshot.
//
// A position in the answer is never freed, and in auto each class costs as much time as the others. A value that may be a mistake therefore
// needs three rows, which the manifest counts.
//
// Rejected:
//   - Reserving outputs for the limit. Every table row would be as wide as 100 classes need, in jobs that never see a fourth.
//   - A new lineage. Its versions would have to beat the old champion before any could serve the new class.
//   - Replaying all rows of a new class. They would come as one block of the same label.

// rewindIfNewClasses checks whether the labels of the rows that snapshot m has skipped reveal new classes. If so it starts a
// rewind and returns true, and m must not be committed. Otherwise it records in m the label values that need more rows
// to become classes.
func (r *jobRunner) rewindIfNewClasses(ctx context.Context, m *snapshot.Manifest, bad []snapshot.BadRow) bool {
	label := &m.Spec.Label
	if label.MaxClasses == 0 {
		return false
	}
	bad = slices.DeleteFunc(slices.Clone(bad), func(b snapshot.BadRow) bool { return r.parentCut.Covers(b.Partition, b.Offset) })
	slices.SortStableFunc(bad, func(a, b snapshot.BadRow) int { return cmp.Compare(a.Offset, b.Offset) })
	var values []string
	for _, b := range bad {
		if v, ok := classes.Value(label, b.Reason); ok {
			values = append(values, v)
		}
	}
	// New values wait for more rows only in an unbounded job. A bounded job could end before the waiting rows are
	// replayed.
	added, waiting := classes.SelectClassesToAdd(label, values, r.waitingLabels, m.Spec.Train.End == nil)
	m.WaitingLabels = waiting
	if len(added) == 0 {
		return false
	}
	err := r.setNextSpec(ctx, autospec.WithAddedClasses(&m.Spec, added))
	if errors.Is(err, tidemill.ErrInvalid) { // two of the new classes may be different spellings of the same number
		err = r.setNextSpec(ctx, autospec.WithAddedClasses(&m.Spec, added[:1]))
	}
	if err != nil && ctx.Err() == nil {
		r.postEventFromStoreQueue(core.Event{Kind: core.Stop, Final: tidemill.JobFailed, Reason: fmt.Sprintf("cannot add the classes %q: %v", added, err)})
		return true
	}
	r.postEventFromStoreQueue(core.Event{Kind: core.Repeat, Number: m.Number})
	return true
}

// setNextSpec makes s the spec of the job's next generation.
func (r *jobRunner) setNextSpec(ctx context.Context, s *tidemill.Spec) error {
	m, err := r.compileSpec(ctx, s)
	if err == nil {
		r.model.Store(m)
	}
	return err
}

// syncClassesWithSnapshot makes the classes of the run's model agree with m, the snapshot that the job rewinds to. If m lacks the
// model's newest classes, it converts m, commits the result under the given name, and returns tidemill.ErrExists so
// that the snapshot chain is read again. If the classes differ in another way, those of m win: an earlier trainer
// converted the snapshot, but failed before it wrote the job's record.
func (r *jobRunner) syncClassesWithSnapshot(ctx context.Context, m *snapshot.Manifest, name snapshot.PartBlobNaming) error {
	to := r.model.Load()
	if m == nil || r.spec.Label.MaxClasses == 0 || slices.Equal(m.Spec.Label.Classes, to.Spec.Label.Classes) {
		return nil
	}
	if !classes.ExtendsClassList(to.Spec.Label.Classes, m.Spec.Label.Classes) {
		s := m.Spec
		return r.setNextSpec(ctx, &s)
	}
	name.Member = "classes-" + rand.Text()[:8] // use a fresh name, because an earlier attempt may have left files
	wide, err := warmstart.AddClasses(ctx, r.t.cfg.Bucket, m, to, name)
	if err == nil {
		err = snapshot.CommitManifest(ctx, r.chain, wide)
	}
	return cmp.Or(err, tidemill.ErrExists)
}

// logAddedClasses logs the classes that a job's record has gained.
func (r *jobRunner) logAddedClasses(ctx context.Context, was, now *tidemill.Assignment) {
	if l := &now.Spec.Label; classes.ExtendsClassList(l.Classes, was.Spec.Label.Classes) {
		r.t.logEvent(ctx, r.job, "classes", fmt.Sprintf("added %q at %d examples; the job has %d of at most %d classes",
			l.Classes[len(was.Spec.Label.Classes):], now.Examples, len(l.Classes), l.MaxClasses))
	}
}

// mayHaveNewClassDeadLetters reports whether the dead-letter topic may have rows of classes that were added to m's job later.
func mayHaveNewClassDeadLetters(m *snapshot.Manifest) bool {
	return m.Ancestor != nil && m.Ancestor.Lineage == m.Lineage && m.BadCounts[tidemill.BadLabel] > 0 && m.Spec.Train.End == nil
}

// replayNewClassDeadLetters replays the dead letters of newly added classes after each signal on r.rewound, until ctx ends. A
// replay never trains a row twice, so it is simply repeated after every rewind and needs no state.
func (r *jobRunner) replayNewClassDeadLetters(ctx context.Context) {
	for replay := r.t.cfg.ReplayClasses; replay != nil; {
		select {
		case <-ctx.Done():
			return
		case <-r.rewound:
		}
		for wait := (retry.Backoff{First: 50 * time.Millisecond, Most: time.Minute}); wait.Wait(ctx); {
			if rows, _ := r.dead.pendingRows(); rows > 0 {
				continue
			}
			err := replay(ctx, r.job, r.model.Load().Spec.Label)
			if err == nil || ctx.Err() != nil {
				break
			}
			r.log.Warn("will try again", "what", "replay the first rows of new classes", "err", err)
		}
	}
}
