package judge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/judge/gate"
)

// This file finds who answers after a champion was withdrawn: until then, and where there is nobody, the constant does.

// mostStandIns is how many former champions are tried.
const mostStandIns = 5

// leadsAgain is the lead over the constant that a former champion needs, in standard errors.
const leadsAgain = 2

// standIn makes the newest of the champions before that of rec serve again that leads the constant on the rows on which
// rec's fell behind it.
func (r *run) standIn(ctx context.Context, rec tidemill.Champion, over []tidemill.Range) error {
	if r.book.Champion().Version != 0 {
		return nil // a better one has come meanwhile
	}
	rows, err := r.read(ctx, over)
	defer release(rows)
	if err != nil {
		return err
	}
	was := &rec
	for range mostStandIns {
		if was, err = registry.FormerChampion(ctx, r.champ, was); err != nil || was == nil {
			return err
		}
		files, err := r.stored(ctx, was.Version)
		if err != nil {
			if !retry.Lost(err) {
				return err
			}
			continue
		}
		mech, m := examine(files, r.j.cfg.Isolator)
		if m == nil {
			continue
		}
		lead, err := r.lead(m, rows)
		if err == nil && lead > leadsAgain {
			r.scoreWith(was.Version, m)
			why := fmt.Sprintf("version %d was withdrawn, and on the same rows this one leads a constant prediction by %.1f standard errors", rec.Version, lead)
			_, err = r.decide(ctx, gate.Fallback{Version: was.Version, Cut: r.cutOf(&files.Version, &files.Spec), Why: why, Mechanics: mech})
			if !errors.Is(err, tidemill.ErrInvalid) {
				return err
			}
			continue
		}
		m.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// lead returns a model's lead over the constant on rows.
func (r *run) lead(m *predict.Model, rows []tidemill.Batch) (float64, error) {
	s := m.NewScorer()
	var l gate.Lead
	for _, b := range rows {
		losses, err := s.Losses(nil, b.Rows)
		if err != nil {
			return 0, err
		}
		labels, weights, err := s.Truth(b.Rows)
		if err != nil {
			return 0, err
		}
		for i, constant := range r.constant.Losses(labels, weights, len(labels)) {
			w := 1.0
			if len(weights) > 0 {
				w = float64(weights[i])
			}
			if d := w * (float64(constant) - float64(losses[i])); w > 0 && d-d == 0 {
				l.Add(d)
			}
		}
	}
	lead, _ := l.Errors()
	return lead, nil
}

// read returns the usable rows of ranges, one for each partition, as far as the topic still has them.
func (r *run) read(ctx context.Context, over []tidemill.Range) ([]tidemill.Batch, error) {
	topic, err := source.OpenSpec(ctx, r.j.cfg.Source, &r.spec.Stream)
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	over = slices.Clone(over)
	from := r.pad(nil)
	for p := range over {
		if p < len(info.First) {
			over[p].First, over[p].Next = max(over[p].First, info.First[p]), min(over[p].Next, info.Next[p])
		}
		if p < len(from) {
			from[p] = over[p].First
		}
	}
	if r.merges(&r.spec, r.memory) {
		return r.readMerged(ctx, over, from)
	}
	start, past, err := r.windowsAt(ctx, from, r.pad(info.First))
	if err != nil {
		return nil, err
	}
	var out []tidemill.Batch
	for p, part := range over {
		if part.First >= part.Next {
			continue
		}
		reader, err := topic.Reader(ctx, p, start[p])
		if err != nil {
			return out, err
		}
		for reader.Position() < part.Next {
			to := part.Next
			if reader.Position() < part.First { // of these only what is remembered counts
				to = part.First
			}
			b, err := reader.Next(ctx, int(min(to-reader.Position(), int64(r.j.cfg.ScoreBatch))))
			if err != nil {
				reader.Close()
				return out, err
			}
			if r.memory != nil {
				if b, err = r.memory.Follow(r.plan, past[p], b); err != nil {
					reader.Close()
					return out, err
				}
				if b.Range.Next <= part.First {
					b.Rows.Release()
					continue
				}
			}
			if bad := r.plan.Check(b.Rows, true); len(bad) > 0 {
				good := feature.Drop(b.Rows, bad)
				b.Rows.Release()
				b.Rows = good
			}
			out = append(out, b)
		}
		reader.Close()
	}
	return out, nil
}
