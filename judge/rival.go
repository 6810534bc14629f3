package judge

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/judge/gate"
)

// This file feeds the gate's rivals. A rival is a job with a model and a gate of its own. The version that serves there is scored on this
// model's rows, and copied into this model while the gate wants it to serve here.

// rival is a job that competes with the model's own.
type rival struct {
	name   string
	scorer *predict.Scorer // of the version that answers the rows that are counted next; nil: none yet
	copied bool            // that version was copied, or cannot be

	seen int64        // the last version that was found serving
	from tidemill.Cut // where the rows begin that version seen answers; nil: it was dealt with
}

// rivalsOf returns the names of a model's rivals, sorted.
func (j *Judge) rivalsOf(model string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	var names []string
	for name, t := range j.jobs {
		if t.rivalOf == model {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// lookForRivals finds out which rivals there are, and which version of each serves under its own name.
func (r *run) lookForRivals(ctx context.Context) error {
	l, names := r.line, r.j.rivalsOf(r.model)
	var now []*rival
	for _, name := range names {
		rv := &rival{name: name}
		if at := slices.IndexFunc(l.rivals, func(o *rival) bool { return o.name == name }); at >= 0 {
			rv = l.rivals[at]
			l.rivals = slices.Delete(l.rivals, at, at+1)
		} else {
			l.unmeasured = true
		}
		now = append(now, rv)
	}
	l.unmeasured = l.unmeasured || len(l.rivals) > 0
	l.closeRivals() // those that have left
	l.rivals = now
	for _, rv := range l.rivals {
		if rv.from != nil { // a judge that is behind would never reach the rows of the very newest version
			continue
		}
		if err := retry.Read(ctx, r.log, "read a rival's champion", func() error { return r.nextOf(ctx, rv) }); err != nil && !retry.Lost(err) {
			return err
		}
	}
	return r.apply(ctx, gate.Rivals{Names: names})
}

// nextOf notes the version that serves in a rival's own model, if the rival's job made it and it is new.
func (r *run) nextOf(ctx context.Context, rv *rival) error {
	rec, err := registry.Serving(ctx, r.j.cfg.Bucket, rv.name)
	if err != nil || rec == nil || len(rec.Constant) > 0 || rec.Version == rv.seen {
		return err
	}
	m, err := snapshot.ReadVersionManifest(ctx, r.j.cfg.Bucket, rv.name, rec.Version)
	if err != nil {
		return err
	}
	rv.seen = rec.Version
	if job, _ := r.j.trains(rv.name); m.Version.Lineage == job.lineage && m.Spec.SameTask(&r.spec) {
		rv.from = r.pad(m.Version.Ready).Max(r.cutOf(&m.Version, &m.Spec))
	}
	return nil
}

// advanceRivals has each rival answer with its next version once the rows are reached that this has not learned, and copies versions that are
// due.
func (r *run) advanceRivals(ctx context.Context) error {
	if r.line == nil || r.line.Counted() == nil {
		return nil
	}
	for _, rv := range r.line.rivals {
		if counted := r.pad(r.line.Counted()); rv.from != nil && slices.Equal(counted.Max(rv.from), counted) {
			if err := r.loadRival(ctx, rv); err != nil {
				return err
			}
		}
		if !r.line.Due(rv.name) {
			rv.copied = false
		} else if rv.scorer != nil && !rv.copied {
			if err := r.copyRival(ctx, rv); err != nil {
				return err
			}
		}
	}
	return nil
}

// readRival reads a version of a rival; nil: it is damaged or gone.
func (r *run) readRival(ctx context.Context, rv *rival, version int64) (files *snapshot.VersionFiles, err error) {
	err = retry.Read(ctx, r.log, "read a rival's version", func() (err error) {
		files, err = snapshot.ReadVersion(ctx, r.j.cfg.Bucket, rv.name, version)
		return err
	})
	if retry.Lost(err) {
		r.log.Warn("a rival's version cannot be read", "rival", rv.name, "version", version, "err", err)
		return nil, nil
	}
	return files, err
}

func (r *run) loadRival(ctx context.Context, rv *rival) error {
	rv.from = nil
	files, err := r.readRival(ctx, rv, rv.seen)
	if files == nil {
		return err
	}
	m, err := predict.LoadIn(files, r.j.cfg.Isolator)
	if err != nil {
		r.log.Warn("a rival's version cannot be loaded", "rival", rv.name, "version", rv.seen, "err", err)
		return nil
	}
	if rv.scorer != nil {
		rv.scorer.Model().Close()
	}
	rv.scorer, rv.copied, r.line.unmeasured = m.NewScorer(), false, true
	return nil
}

// copyRival stores the version that a rival answers with as this model's next one, and offers it.
func (r *run) copyRival(ctx context.Context, rv *rival) error {
	b, number := r.j.cfg.Bucket, rv.scorer.Model().Version().Number
	rv.copied = true
	if s := r.scorers[r.line.Champion().Version]; s != nil && s.Model().Version().Job == rv.name && s.Model().Version().CopyOf == number {
		return nil // it serves already, as after a restart
	}
	files, err := r.readRival(ctx, rv, number)
	if files == nil {
		return err
	}
	v := &files.Version
	v.Model, v.CopyOf, v.Parent = r.model, number, r.line.Champion().Version
	files.Over = v.Parent
	if err := registry.AddVersion(ctx, b, files); err != nil {
		return err
	}
	numbers, err := registry.VersionsAfter(ctx, b, r.model, r.seen)
	if err != nil {
		return err
	}
	return r.offerAll(ctx, numbers)
}

// closeRivals frees the rivals' models.
func (l *line) closeRivals() {
	for _, rv := range l.rivals {
		if rv.scorer != nil {
			rv.scorer.Model().Close()
		}
	}
	l.rivals = nil
}
