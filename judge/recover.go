package judge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/foreign"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/judge/gate"
)

// recover rebuilds the Book from what is in the store.
func (r *run) recover(ctx context.Context) error {
	r.job, _ = r.j.trains(r.model)
	numbers, newest, err := r.newest(ctx)
	if err != nil {
		return err
	}
	r.spec, r.trained = newest.Spec, newest.Version.Job
	if err := r.open(ctx, newest); err != nil {
		return err
	}
	rec, err := r.fence(ctx)
	if err != nil {
		return err
	}
	cfg := gate.Config{Model: r.model, Partitions: r.parts, Gate: r.spec.Gate}
	serving := func(n int64) (gate.Serving, error) {
		files, err := r.stored(ctx, n)
		if err != nil {
			return gate.Serving{}, err
		}
		m, err := predict.LoadIn(files, r.j.cfg.Isolator)
		if err != nil {
			return gate.Serving{}, err
		}
		r.scoreWith(n, m)
		cut, err := r.within(ctx, files)
		return gate.Serving{Version: n, Cut: cut}, err
	}
	var damage error // of what serves
	switch {
	case rec != nil && rec.Kind == gate.KindWithdraw:
		cfg.Withdrawn = rec.Version
	case rec != nil:
		cfg.Provisional, cfg.ByHand = rec.Provisional, rec.Kind != gate.KindGate && rec.By != "gate"
		if cfg.Champion, err = serving(rec.Version); retry.Lost(err) {
			damage = err
		} else if err != nil {
			return err
		}
		if damage == nil && rec.Anchor != 0 && rec.Anchor != rec.Version {
			if cfg.Anchor, err = serving(rec.Anchor); retry.Lost(err) {
				r.log.Error("the anchor is damaged; candidates are held against the champion alone", "version", rec.Anchor, "err", err)
			} else if err != nil {
				return err
			}
		}
	}
	// What the constant is by now, and where the rows begin on which what serves already is watched: those after the newest snapshot.
	if err := r.constantOf(ctx, &snapshot.VersionFiles{Version: newest.Version, Spec: newest.Spec}); err != nil {
		return err
	}
	cfg.From = r.learned.Clone()
	r.asked = false
	r.line.closeWindows()
	r.book, r.line, r.ended = nil, nil, false
	if cfg.Gate.Lined() {
		err = r.newLine(ctx, cfg, &newest.Version)
	} else if r.book, err = gate.NewBook(cfg); err == nil {
		r.rule = r.book
	}
	if err != nil {
		return err
	}
	if damage != nil {
		if err := r.fallBack(ctx, rec, damage); err != nil {
			return err
		}
	}
	champion := max(r.rule.Champion().Version, cfg.Withdrawn)
	if r.line != nil { // the newest of a line may serve before a record says so
		champion = max(cfg.Champion.Version, cfg.Withdrawn)
	}
	for _, n := range numbers {
		r.seen = n
		if n <= champion {
			// One that was put forward and not decided on, since who judged it died, is older than what
			// serves, and gets its decision now. There are only so many at a time.
			if n == champion || n < champion-2*gate.MaxUnderTest {
				continue
			}
			if _, err := registry.ReadDecision(ctx, r.j.cfg.Bucket, r.model, n); err == nil || errors.Is(err, tidemill.ErrCorrupt) {
				continue // of a damaged decision only what it said is lost
			} else if !errors.Is(err, tidemill.ErrNotFound) {
				return err
			}
		}
		if err := r.again(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// again puts a version to the Book that was there before, unless it has its last decision.
func (r *run) again(ctx context.Context, n int64) error {
	v, err := registry.ReadVersionRecord(ctx, r.j.cfg.Bucket, r.model, n)
	if err != nil && !retry.Lost(err) {
		return err
	}
	if err == nil && !r.job.may(&v) {
		return nil
	}
	d, err := registry.ReadDecision(ctx, r.j.cfg.Bucket, r.model, n)
	if err == nil && (d.Decision == tidemill.Rejected || d.Decision == tidemill.Superseded) {
		return nil
	}
	if err != nil && !retry.Lost(err) {
		return err
	}
	if !errors.Is(err, tidemill.ErrNotFound) && d.Decision != tidemill.Held {
		served, err := registry.Crowned(ctx, r.j.cfg.Bucket, r.model, n)
		if err != nil {
			return err
		}
		if served != nil {
			return nil // it was gone back from
		}
	}
	// Undecided, held, published by somebody who did not live to append the record, or nobody
	// can read any more which.
	files, err := r.stored(ctx, n)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		if !errors.Is(err, tidemill.ErrNotFound) { // it is not retired
			r.log.Warn("a version cannot be read", "version", n, "err", err)
		}
		return nil
	}
	return r.present(ctx, files)
}

// newest returns the numbers of the model's versions and the record of the newest that can be read: of one that its own job made, if there is any.
func (r *run) newest(ctx context.Context) ([]int64, *snapshot.VersionManifest, error) {
	numbers, err := registry.ListVersions(ctx, r.j.cfg.Bucket, r.model)
	if err != nil {
		return nil, nil, err
	}
	var imported *snapshot.VersionManifest
	for _, n := range slices.Backward(numbers) {
		m, err := snapshot.ReadVersionManifest(ctx, r.j.cfg.Bucket, r.model, n)
		switch {
		case err != nil && !retry.Lost(err):
			return nil, nil, err
		case err != nil:
		case !m.Version.Outside():
			return numbers, m, nil
		case imported == nil:
			imported = m
		}
	}
	if imported == nil {
		return nil, nil, errNone
	}
	return numbers, imported, nil
}

// open finds out what the topic is like that is judged on. One that is gone leaves what can be done without: orders by hand.
func (r *run) open(ctx context.Context, v *snapshot.VersionManifest) error {
	r.plan, r.parts = nil, max(1, len(r.ofTopic(&v.Version, &v.Spec)))
	topic, err := source.OpenSpec(ctx, r.j.cfg.Source, &r.spec.Stream)
	if errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrInvalid) {
		r.log.Warn("versions cannot be judged without their topic", "topic", r.spec.Stream.Topic, "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	r.parts = max(r.parts, len(info.Next))
	r.known = r.pad(info.Next)
	err = foreign.HoldFiles(ctx, &r.spec, func(ctx context.Context, sum string) ([]byte, error) {
		return snapshot.ReadGraph(ctx, r.j.cfg.Bucket, sum)
	})
	if err != nil && !retry.Lost(err) {
		return err
	}
	if r.plan, r.memory, err = model.Plans(&r.spec, info.Schema); err != nil {
		r.log.Error("versions cannot be judged: the topic does not fit their spec any more", "topic", info.Name, "err", err)
		r.plan = nil
	}
	return nil
}

// next returns where the topic ends.
func (r *run) next(ctx context.Context) (tidemill.Cut, error) {
	if r.plan == nil {
		return r.pad(nil), nil
	}
	var next tidemill.Cut
	err := retry.Read(ctx, r.log, "ask the topic for its end", func() error {
		topic, err := source.OpenSpec(ctx, r.j.cfg.Source, &r.spec.Stream)
		if err != nil {
			return err
		}
		defer topic.Close()
		info, err := topic.Info(ctx)
		next = info.Next
		return err
	})
	if errors.Is(err, tidemill.ErrNotFound) {
		r.plan, err = nil, nil
	}
	return r.pad(next), err
}

// ofTopic returns a version's cut by the partitions of the topic that is judged on. s is its own spec, which may name another topic.
func (r *run) ofTopic(v *tidemill.Version, s *tidemill.Spec) tidemill.Cut {
	return v.Cut.OfTopic(r.spec.Stream.Topic, s.Stream.Topic, v.Origins)
}

// cutOf is ofTopic with as many components as there are partitions.
func (r *run) cutOf(v *tidemill.Version, s *tidemill.Spec) tidemill.Cut {
	return r.pad(r.ofTopic(v, s))
}

// within is cutOf for a version that may have been trained on another log of that name, as one from elsewhere was: beyond the end
// of this one there is nothing that it has seen, and all that comes is new to it.
func (r *run) within(ctx context.Context, v *snapshot.VersionFiles) (tidemill.Cut, error) {
	cut := r.cutOf(&v.Version, &v.Spec)
	if r.plan == nil || slices.Equal(cut.Max(r.known), r.known) {
		return cut, nil
	}
	next, err := r.next(ctx)
	if err != nil {
		return nil, err
	}
	r.known = next
	for p := range cut {
		cut[p] = min(cut[p], next[p])
	}
	return cut, nil
}

// pad makes cut as long as there are partitions that are judged on. What a cut does not name,
// the model has not seen; what is not read any more, nobody asks about.
func (r *run) pad(cut tidemill.Cut) tidemill.Cut {
	out := make(tidemill.Cut, r.parts)
	copy(out, cut)
	return out
}

// constantOf makes the constant of the rows before a version: as its job's newest snapshot has it, or, where there is
// none, as the rows before its cut do that the topic still has.
func (r *run) constantOf(ctx context.Context, v *snapshot.VersionFiles) error {
	outputs := max(1, len(r.spec.Label.Classes))
	m, err := r.snapshotOf(ctx, &v.Version)
	if err != nil {
		return err
	}
	if r.cut, err = r.within(ctx, v); err != nil {
		return err
	}
	if m != nil && len(m.Metrics) > 0 {
		values, weight := m.Prior(outputs)
		r.constant = predict.NewConstant(&r.spec, values, weight)
		r.learned = r.pad(m.Cut.OfTopic(m.StreamTopic, m.StreamTopic, m.Origins))
		return nil
	}
	r.constant, r.learned = predict.NewConstant(&r.spec, make([]float32, outputs), 0), r.cut.Clone()
	if m != nil {
		r.learned = r.pad(m.Cut.OfTopic(m.StreamTopic, m.StreamTopic, m.Origins))
	}
	if r.plan == nil {
		return nil
	}
	before := make([]tidemill.Range, r.parts)
	for p, next := range r.learned {
		before[p] = tidemill.Range{First: max(0, next-int64(max(1, warmRows/r.parts))), Next: next}
	}
	return r.learn(ctx, before)
}

// warmRows is how many rows before a cut the constant learns from where no snapshot says what it was.
const warmRows = 10_000

// snapshotOf returns the newest snapshot of the lineage that a version is of; nil: there is none.
func (r *run) snapshotOf(ctx context.Context, v *tidemill.Version) (*snapshot.Manifest, error) {
	if snapshot.CheckName("job", v.Job) != nil {
		return nil, nil
	}
	chain, err := snapshot.Snapshots(r.j.cfg.Bucket, v.Job)
	if err != nil {
		return nil, err
	}
	_, m, err := snapshot.Latest(ctx, chain)
	if err != nil && !retry.Lost(err) {
		return nil, err
	}
	if m != nil && m.Lineage != v.Lineage {
		return nil, nil
	}
	return m, nil
}

// stored reads a version; an error says that its files are damaged or gone.
func (r *run) stored(ctx context.Context, n int64) (files *snapshot.VersionFiles, err error) {
	err = retry.Read(ctx, r.log, "read a version", func() (err error) {
		files, err = snapshot.ReadVersion(ctx, r.j.cfg.Bucket, r.model, n)
		return err
	})
	return files, err
}

// fallBack makes a former champion serve again because that of rec is damaged: the newest intact
// one with a lower number, for those with a higher one were given up for it. Where there is none the
// Book has no champion, and the next version that beats a constant prediction will serve.
func (r *run) fallBack(ctx context.Context, rec *tidemill.Champion, damage error) error {
	r.log.Error("the version that serves is damaged", "version", rec.Version, "err", damage)
	why := fmt.Sprintf("version %d, which served, cannot be read any more: %v", rec.Version, damage)
	for {
		c, err := registry.FormerChampion(ctx, r.champ, rec)
		if err != nil {
			return err
		}
		if c == nil {
			break
		}
		rec = c
		cut, mech, err := r.examineStored(ctx, c.Version, r.j.cfg.Member.ID)
		if err == nil {
			var outs []gate.Outcome
			outs, err = r.decide(ctx, gate.Fallback{Version: c.Version, Cut: cut, Why: why, Mechanics: mech})
			if len(outs) > 0 { // it is decided; what is wrong now is wrong with the store
				return err
			}
		}
		if !retry.Lost(err) && !errors.Is(err, tidemill.ErrInvalid) {
			return err
		}
		r.log.Warn("an earlier champion cannot serve either", "version", c.Version, "err", err)
	}
	r.log.Error("no earlier champion is intact; the next version that beats a constant prediction will serve")
	return nil
}

// fence takes the next number of the champion chain, so that a predecessor that wakes up later
// cannot publish any more, and returns the record of what serves (nil: nothing yet). Where the
// last record is this run's own that is done already. Where it is damaged, the new one says
// again what it said.
func (r *run) fence(ctx context.Context) (*tidemill.Champion, error) {
	for {
		last, rec, err := registry.LastChampion(ctx, r.champ)
		if err != nil && last == 0 || err == nil && last > 0 && last == r.last {
			return rec, err
		}
		next := tidemill.Champion{Fence: last, Since: registry.FencesAfterChampion(rec), Kind: registry.ChampionFence}
		if err != nil {
			r.log.Error("a champion record is damaged; what serves is taken from the decisions", "err", err)
			version, derr := r.published(ctx, rec)
			if derr != nil {
				return nil, derr
			}
			if version != 0 {
				next = tidemill.Champion{Version: version, Anchor: version, Kind: gate.KindGate, Why: fmt.Sprintf("it served, and the record of that is damaged: %v", err)}
				rec = &next
			}
		}
		next.Model, next.Seq, next.By, next.At = r.model, last+1, r.j.cfg.Member.ID, time.Now().UTC()
		err = registry.AppendChampion(ctx, r.champ, next)
		if err == nil {
			r.last = last + 1
		}
		if !errors.Is(err, tidemill.ErrExists) {
			return rec, err
		}
	}
}

// published returns the version that was published last, as the decisions say, where that was after rec
// (nil: ever); else that of rec, or 0.
func (r *run) published(ctx context.Context, rec *tidemill.Champion) (version int64, err error) {
	var at time.Time
	if rec != nil {
		version, at = rec.Version, rec.At
	}
	numbers, err := registry.ListVersions(ctx, r.j.cfg.Bucket, r.model)
	if err != nil {
		return 0, err
	}
	for _, n := range numbers {
		d, err := registry.ReadDecision(ctx, r.j.cfg.Bucket, r.model, n)
		if err != nil && !retry.Lost(err) {
			return 0, err
		}
		if err == nil && d.Decision == tidemill.Published && d.At.After(at) {
			version, at = n, d.At
		}
	}
	return version, nil
}
