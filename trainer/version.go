package trainer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/trainer/core"
)

// offerer makes versions of a job's committed snapshots, in their order and at the pace that due sets. A version that is in the
// store is all that a judge needs; what becomes of it is none of the trainer's business. Its state belongs to the goroutine of run.
type offerer struct {
	r     *run
	log   *slog.Logger
	model string
	kick  chan struct{} // capacity 1

	mu    sync.Mutex
	queue []*snapshot.Manifest // guarded by mu
	final bool                 // guarded by mu: no further snapshot will come

	next    int64              // number of the next version
	offered int64              // the newest snapshot that a version was made of
	made    time.Time          // when the newest version of this job was made; zero: it has none
	passed  *snapshot.Manifest // a later snapshot, which is no candidate yet (due)
	probes  []byte
	proofs  []int64     // the cuts that the job takes so that their versions can be tested
	cost    versionCost // the size of the newest version

	last                      *snapshot.VersionFiles // the newest version if it is thin, and otherwise nil
	layerFiles                []snapshot.Blob        // the files of its layers
	layerScrub, snapshotScrub scrubber

	champion int64 // number of the last champion record that was read

	cut      tidemill.Cut            // of the newest snapshot that was dealt with, by the topic's partitions
	all      tidemill.Cut            // the same by the job's partitions
	unseen   []unseen                // versions that no judge has said to know
	needed   tidemill.Cut            // what the judge needs, as last said, by the topic's partitions
	retained time.Time               // when it was last looked at what the streams have to know of that
	told     map[string]tidemill.Cut // by topic: what they know
	toldAll  time.Time               // when they were last told without need
	still    bool                    // nothing was new at the last look
}

// unseen is a version that is to be judged on the rows after its cut.
type unseen struct {
	version int64
	cut     tidemill.Cut // by the topic's partitions
}

// What fails soon after offering has begun again is tried after longer and longer.
const (
	offerFirst = time.Second
	offerMost  = time.Minute
)

func newOfferer(r *run) *offerer {
	return &offerer{r: r, log: r.log, model: r.spec.Model, kick: make(chan struct{}, 1), proofs: proofs(&r.asg)}
}

// committed hands over a committed snapshot, which is kept until it is dealt with.
func (o *offerer) committed(m *snapshot.Manifest) {
	o.r.keep.offer(m.Number)
	o.mu.Lock()
	o.queue = append(o.queue, m)
	o.mu.Unlock()
	wake(o.kick)
}

// finish tells that no further snapshot will come.
func (o *offerer) finish() {
	o.mu.Lock()
	o.final = true
	o.mu.Unlock()
	wake(o.kick)
}

// run makes versions until ctx ends, or until the job is over and its last snapshot is one. What cannot go on begins again from what
// is stored.
func (o *offerer) run(ctx context.Context) {
	o.r.t.offers(o.model, nil, true)
	defer o.r.t.offers(o.model, nil, false)
	for wait := (retry.Backoff{First: offerFirst, Most: offerMost}); ctx.Err() == nil; wait.Wait(ctx) {
		began := time.Now()
		err := o.main(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		o.log.Error("making versions begins again", "err", err)
		if time.Since(began) > offerMost {
			wait.Reset()
		}
	}
}

// main makes versions until the job is over, ctx ends, or somebody else has made one of the same number.
func (o *offerer) main(ctx context.Context) error {
	if err := retry.Do(ctx, o.log, "read the model's versions", func() error { return o.recover(ctx) }); err != nil {
		return err
	}
	retain := time.NewTimer(time.Second)
	defer retain.Stop()
	for ctx.Err() == nil {
		o.mu.Lock()
		var m *snapshot.Manifest
		if len(o.queue) > 0 {
			m = o.queue[0]
		}
		final := o.final
		o.mu.Unlock()
		queued := m != nil
		if !queued && o.passed != nil && (final || !time.Now().Before(o.due(o.passed))) {
			m = o.passed // nothing has come after it that could be a candidate instead
		}
		if m != nil {
			err := o.offer(ctx, m)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if errors.Is(err, tidemill.ErrFenced) {
				if !queued {
					o.passed = m
				}
				return err
			}
			if err != nil { // the snapshot is kept; its version is not
				o.log.Error("a snapshot could not be made a candidate", "err", err)
			}
			if queued {
				o.mu.Lock()
				o.queue = o.queue[1:]
				o.mu.Unlock()
			}
			o.r.keep.offered(m.Number)
			continue
		}
		if final {
			return nil
		}
		var due <-chan time.Time
		if o.passed != nil {
			due = time.After(time.Until(o.due(o.passed)))
		}
		retain.Reset(max(0, o.retainIn()))
		select {
		case <-ctx.Done():
		case <-o.kick:
		case <-due:
		case <-retain.C:
			o.retain(ctx)
		}
	}
	return ctx.Err()
}

// recover finds out which version comes next, and how far a predecessor came.
func (o *offerer) recover(ctx context.Context) error {
	b := o.r.t.cfg.Bucket
	numbers, err := registry.ListVersions(ctx, b, o.model)
	if err != nil {
		return err
	}
	rec, err := registry.Serving(ctx, b, o.model)
	if err != nil {
		return err
	}
	o.next, o.unseen = 1, nil
	o.keepLast(nil)
	if rec != nil { // of which there may be nothing left
		o.next = rec.Version + 1
	}
	head, err := registry.Head(ctx, b, o.model) // of those that are gone
	if err != nil {
		return err
	}
	o.next = max(o.next, head+1)
	if len(numbers) > 0 {
		o.next = max(o.next, numbers[len(numbers)-1]+1)
	}
	intact := false // the newest of this job whose files are whole was found
	for i, n := range slices.Backward(numbers) {
		if len(numbers)-i > mostRecovered {
			break
		}
		v, err := registry.ReadVersionRecord(ctx, b, o.model, n)
		if err != nil && !retry.Lost(err) {
			return err
		}
		if err != nil || v.Lineage != o.r.line {
			continue // of an earlier job of this name, or from elsewhere
		}
		if rec == nil || n > rec.Version {
			o.unseen = append(o.unseen, unseen{n, o.r.ofTopic(v.Cut, v.Origins)})
		}
		if intact {
			continue
		}
		// Of a snapshot whose version is damaged another one is made.
		var files *snapshot.VersionFiles
		if err = snapshot.CheckVersion(ctx, b, o.model, n); err == nil {
			files, err = o.r.t.cfg.Tables.Read(ctx, b, o.model, n)
		}
		if err != nil && !retry.Lost(err) {
			return err
		}
		if intact = err == nil; intact {
			o.offered = max(o.offered, v.Snapshot)
			o.stored(ctx, files)
			if v.Created.After(o.made) {
				o.made = v.Created
			}
			if o.probes == nil && len(files.Probes.Rows) > 0 { // the topic may not have them any more
				o.probes = files.Probes.Rows
			}
		}
	}
	return nil
}

// mostRecovered is how many of the newest versions are looked at: more are not judged at a time.
const mostRecovered = 20

// offer makes a version of a snapshot, unless a later one is to be it.
func (o *offerer) offer(ctx context.Context, m *snapshot.Manifest) error {
	late, at := o.passed == m, m.Created
	if late {
		at = time.Now()
	}
	o.passed = nil
	cut := m.Cut.OfTopic(m.StreamTopic, m.StreamTopic, m.Origins)
	defer func() { // a version takes rows from before its cut
		o.cut, o.all, o.still = cut, m.Cut.Clone(), false
		o.r.t.offers(o.model, cut, true)
		o.retain(ctx)
	}()
	if m.Number <= o.offered || !trained(m) || o.behind(m) {
		return nil // there is a version of it or a later one will be, or nothing that this job has trained
	}
	if err := o.choose(ctx, cut); err != nil {
		return err
	}
	if !late && at.Before(o.due(m)) {
		o.passed = m
		return nil
	}
	b := o.r.t.cfg.Bucket
	files, err := o.export(ctx, m)
	if err != nil {
		o.damaged(ctx, m, err)
		return fmt.Errorf("snapshot %d cannot be made a version: %w", m.Number, err)
	}
	files.Version.Number = o.next
	files.Version.Created = time.Now().UTC()
	if files.Version.Parent, err = o.serves(ctx); err != nil {
		return err
	}
	if err := o.probe(files); err != nil {
		return err
	}
	files.Over = files.Version.Parent // replicas have it
	info, err := source.InfoOf(ctx, o.r.t.cfg.Source, &o.r.asg, o.r.spec.Stream.Topic)
	if err != nil { // the judge takes the version's cut instead
		o.log.Warn("where the topic ends is not known", "err", err)
	}
	files.Version.Ready = info.Next
	err = retry.Do(ctx, o.log, "write a version", func() error { return o.r.t.cfg.Tables.Write(ctx, b, files) })
	for errors.Is(err, tidemill.ErrExists) {
		was, rerr := registry.ReadVersionRecord(ctx, b, o.model, files.Version.Number)
		if rerr == nil && was.Outside() {
			o.next++
			files.Version.Number = o.next
			err = retry.Do(ctx, o.log, "write a version", func() error { return o.r.t.cfg.Tables.Write(ctx, b, files) })
			continue
		}
		// An earlier try may have arrived although its answer did not.
		if rerr != nil || was.Lineage != files.Version.Lineage || was.Snapshot != m.Number || was.Digest != files.Version.Digest {
			return fmt.Errorf("version %d of model %s is somebody else's: %w", files.Version.Number, o.model, tidemill.ErrFenced)
		}
		if !files.Thin {
			err = nil
		} else if files, err = o.r.t.cfg.Tables.Read(ctx, b, o.model, was.Number); err != nil { // to learn the names of its layers
			return fmt.Errorf("version %d of model %s cannot be read back: %w: %w", was.Number, o.model, tidemill.ErrFenced, err)
		}
	}
	if err != nil {
		return err
	}
	o.stored(ctx, files)
	o.next++
	o.offered = m.Number
	o.made = at // a moment before the version was, or every second snapshot would come too early
	o.unseen = append(o.unseen, unseen{files.Version.Number, cut})
	if f := o.r.t.cfg.Events.Offered; f != nil {
		f(files.Version)
	}
	o.r.t.offered(o.model)
	return nil
}

// serves returns the version that serves, or 0.
func (o *offerer) serves(ctx context.Context) (version int64, err error) {
	err = retry.Do(ctx, o.log, "read what serves", func() error {
		rec, err := registry.ServingFrom(ctx, o.r.t.cfg.Bucket, o.model, o.champion)
		if rec != nil {
			if o.champion = rec.Seq; len(rec.Constant) == 0 {
				version = rec.Version
			}
		}
		return err
	})
	return version, err
}

// damaged has the next snapshot written whole if err says that m is damaged: the state is still
// in memory, and what is written on top of damaged files would be as useless as they are.
func (o *offerer) damaged(ctx context.Context, m *snapshot.Manifest, err error) {
	// A damaged graph file is no part of a snapshot, and not written with it.
	if errors.Is(err, tidemill.ErrCorrupt) && errors.Is(snapshot.Verify(ctx, o.r.t.cfg.Bucket, m), tidemill.ErrCorrupt) {
		o.r.post(ctx.Done(), core.Event{Kind: core.Damaged, Number: m.Number})
	}
}
