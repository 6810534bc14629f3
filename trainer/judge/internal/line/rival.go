package line

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// rival is a job that competes with the model's own, and has a model and a gate of its own. Its champion is scored on this model's
// rows, and copied into this model while the gate wants it to serve here.
type rival struct {
	name   string
	scorer *predict.Scorer // the version that answers the next rows; nil if there is none yet
	copied bool            // whether the loaded version has been copied into this model, or cannot be copied

	marks  []gate.Mark       // the versions up to that one by which its own gate scores rows at the label delay
	marked []*predict.Scorer // those of them that are loaded; the most recently loaded is last
	lost   int64             // the last of them that could not be loaded

	record   int64 // number of the last champion record of the rival's model that was read
	promoted bool  // whether an operator lets the rival take over although requests lack a column

	next int64        // the rival's newest known champion
	from tidemill.Cut // cut from which the rival's next version scores rows; nil once that version is loaded or skipped
}

// refreshRivals updates the list of rivals, and finds the champion of each.
func (p *Driver) refreshRivals(ctx context.Context) error {
	lineages, left := p.cfg.Rivals(), p.rivals
	names := slices.Sorted(maps.Keys(lineages))
	p.rivals = nil
	for _, name := range names {
		rv := &rival{name: name}
		if at := slices.IndexFunc(left, func(o *rival) bool { return o.name == name }); at >= 0 {
			rv = left[at]
			left = slices.Delete(left, at, at+1)
		} else {
			p.quality.stale = true
		}
		p.rivals = append(p.rivals, rv)
	}
	p.quality.stale = p.quality.stale || len(left) > 0
	closeRivals(left)
	for _, rv := range p.rivals {
		err := retry.DoRead(ctx, p.cfg.Logger, "read a rival's champion", func() error { return p.updateRivalChampion(ctx, rv, lineages[rv.name]) })
		if err != nil && !retry.IsDataLoss(err) {
			return err
		}
	}
	return p.stepGateIgnoringOutcomes(ctx, gate.Rivals{Names: names})
}

// updateRivalChampion records a rival's champion if it is new and was made by the rival's current job.
func (p *Driver) updateRivalChampion(ctx context.Context, rv *rival, lineage string) error {
	b := p.cfg.Records.Bucket
	rec, err := registry.Serving(ctx, b, rv.name)
	if err != nil || rec == nil {
		return err
	}
	if err := p.detectRivalPromotion(ctx, rv, rec); err != nil || rv.from != nil || len(rec.Constant) > 0 || rec.Version == rv.next {
		return err // a pending version is kept, or a judge that is behind would never reach the rows of the rival's newest
	}
	m, err := snapshot.ReadVersionManifest(ctx, b, rv.name, rec.Version)
	if err != nil {
		return err
	}
	rv.next = rec.Version
	if m.Version.Lineage == lineage && m.Spec.SameTask(&p.rows.Spec) {
		rv.from = p.rows.PadCutToPartitionCount(m.Version.Ready).Max(p.rows.PaddedVersionCut(&m.Version, &m.Spec))
	}
	return nil
}

// loadDueRivalVersions loads a rival's next version once the judge has reached the rows that it answers. It returns true after it has copied a
// version that is due to serve.
func (p *Driver) loadDueRivalVersions(ctx context.Context) (copied bool, err error) {
	if p.line.Counted() == nil {
		return false, nil
	}
	for _, rv := range p.rivals {
		if rv.from != nil && rows.CutCovers(p.line.Counted(), rv.from) {
			if err := p.loadNextRivalVersion(ctx, rv); err != nil {
				return false, err
			}
			p.reportMissingRequestColumns(ctx)
		}
		if !p.line.Due(rv.name) {
			rv.copied = false
		} else if rv.scorer != nil && !rv.copied {
			if copied, err := p.storeRivalAsNextVersion(ctx, rv); copied || err != nil {
				return copied, err
			}
		}
	}
	return false, nil
}

// readRivalVersionFiles reads a version of a rival. It returns nil without an error if the version is damaged or gone.
func (p *Driver) readRivalVersionFiles(ctx context.Context, rv *rival, version int64) (*snapshot.VersionFiles, error) {
	files, err := p.models.ReadModelVersion(ctx, rv.name, version)
	if retry.IsDataLoss(err) {
		p.cfg.Logger.Warn("a rival's version cannot be read", "rival", rv.name, "version", version, "err", err)
		return nil, nil
	}
	return files, err
}

// openRivalVersion loads a version of a rival. It returns nil without an error if that is impossible.
func (p *Driver) openRivalVersion(ctx context.Context, rv *rival, version int64) (*predict.Scorer, error) {
	files, err := p.readRivalVersionFiles(ctx, rv, version)
	if files == nil {
		return nil, err
	}
	m, err := p.models.Open(files)
	if wire.IsTransient(err) {
		return nil, err
	} else if err != nil {
		p.cfg.Logger.Warn("a rival's version cannot be loaded", "rival", rv.name, "version", version, "err", err)
		return nil, nil
	}
	return m.NewScorer(), nil
}

func (p *Driver) loadNextRivalVersion(ctx context.Context, rv *rival) error {
	rv.from = nil
	s, err := p.openRivalVersion(ctx, rv, rv.next)
	if s == nil {
		return err
	}
	if rv.scorer != nil {
		rv.scorer.Model().Close()
	}
	rv.scorer, rv.copied, p.quality.stale = s, false, true
	return p.readMarksOfRival(ctx, rv)
}

// readMarksOfRival sets rv.marks from the gate state that is stored with the rival's next version. If that is lost, the last ones stay.
func (p *Driver) readMarksOfRival(ctx context.Context, rv *rival) error {
	if delay := p.cfg.Gate.Delay; gate.Lag(delay) == 0 || rv.scorer.Model().Spec().Label.Delay != delay {
		return nil
	}
	d, err := registry.ReadDecision(ctx, p.cfg.Records.Bucket, rv.name, rv.next)
	if err != nil && !retry.IsDataLoss(err) {
		return err
	}
	var state gate.LineState
	if err == nil && json.Unmarshal(d.Line, &state) == nil {
		rv.marks = slices.DeleteFunc(state.Delayed.Marks, func(m gate.Mark) bool { return m.Version > rv.next })
	}
	return nil
}

// markedVersionOfRival returns one of the versions in rv.marks, or nil if it is lost. It keeps maxLoaded of them loaded.
func (p *Driver) markedVersionOfRival(ctx context.Context, rv *rival, version int64) (*predict.Scorer, error) {
	if at := slices.IndexFunc(rv.marked, func(s *predict.Scorer) bool { return s.Model().Version().Number == version }); at >= 0 {
		return rv.marked[at], nil
	}
	if version == rv.lost {
		return nil, nil
	}
	s, err := p.openRivalVersion(ctx, rv, version)
	if s == nil {
		if err == nil {
			rv.lost = version
		}
		return nil, err
	}
	if len(rv.marked) == maxLoaded {
		rv.marked[0].Model().Close()
		rv.marked = slices.Delete(rv.marked, 0, 1)
	}
	rv.marked = append(rv.marked, s)
	return s, nil
}

// storeRivalAsNextVersion stores a rival's loaded version as this model's next one, and reports whether it did.
func (p *Driver) storeRivalAsNextVersion(ctx context.Context, rv *rival) (bool, error) {
	number, champion := rv.scorer.Model().Version().Number, p.line.Champion().Version
	rv.copied = true
	if s := p.models.Scorer(champion); s != nil && s.Model().Version().Job == rv.name && s.Model().Version().CopyOf == number {
		return false, nil // a copy of this version already serves, for example after a restart
	}
	files, err := p.readRivalVersionFiles(ctx, rv, number)
	if files == nil {
		return false, err
	}
	files.Detach() // the copy must outlive the rival's files
	v := &files.Version
	v.Model, v.CopyOf, v.Parent = p.cfg.Gate.Model, number, champion
	err = registry.AddVersion(ctx, p.cfg.Records.Bucket, files)
	return err == nil, err
}

// closeRivals frees the models of rivals.
func closeRivals(rivals []*rival) {
	for _, rv := range rivals {
		for _, s := range append(rv.marked, rv.scorer) {
			if s != nil {
				s.Model().Close()
			}
		}
	}
}
