package book

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

const (
	// maxFormer is the number of former champions that are tried after a withdrawal.
	maxFormer = 5
	// minLead is the lead over the baseline that a former champion needs, in standard errors.
	minLead = 2
)

// findFallbackChampion searches for a former champion that beats the baseline on the rows that caused the withdrawal rec. The newest
// such champion serves again. If there is none, the baseline keeps serving.
func (p *Driver) findFallbackChampion(ctx context.Context, rec tidemill.Champion, over []tidemill.Range) error {
	if p.book.Champion().Version != 0 {
		return nil // a better version has been published meanwhile
	}
	batches, err := p.rows.Read(ctx, over)
	defer rows.Release(batches)
	if err != nil {
		return err
	}
	for i := range batches {
		batches[i] = p.rows.KeepUsableRows(batches[i])
	}
	cache, was := p.cfg.Models, &rec
	defer cache.Retain(p.book)
	for range maxFormer {
		if was, err = registry.FallbackChampion(ctx, p.cfg.Records.Champions(), was); err != nil || was == nil {
			return err
		}
		files, err := cache.Read(ctx, was.Version)
		if retry.IsDataLoss(err) {
			continue
		} else if err != nil {
			return err
		}
		cache.Retain(p.book) // free the version that was tried before
		checks, err := cache.CheckAndAddVersion(files)
		if err != nil {
			return err
		}
		s := cache.Scorer(was.Version)
		if s == nil {
			continue
		}
		lead, err := p.leadOverBaseline(s, batches)
		if err != nil {
			return err
		}
		if lead > minLead {
			why := fmt.Sprintf("version %d was withdrawn, and on the same rows this version beats the %s by %.1f standard errors", rec.Version, task.BaselineName(&p.rows.Spec), lead)
			_, err = p.Step(ctx, gate.Fallback{Version: was.Version, Cut: p.rows.PaddedVersionCut(&files.Version, &files.Spec), Why: why, Mechanics: checks})
			if !errors.Is(err, tidemill.ErrInvalid) {
				return err
			}
		}
	}
	return nil
}

// leadOverBaseline returns a version's lead over the baseline, in standard errors.
func (p *Driver) leadOverBaseline(s *predict.Scorer, batches []tidemill.Batch) (float64, error) {
	var l gate.Lead
	for _, b := range batches {
		losses, err := p.rows.Losses(s, b.Rows)
		if err != nil {
			return 0, err
		}
		labels, weights, err := p.rows.LabelsAndWeights(s, b.Rows)
		if err != nil {
			return 0, err
		}
		baseline, _, err := p.rows.Baseline.LossesOn(s, b.Rows, labels, weights, len(labels))
		if err != nil {
			return 0, err
		}
		for i, constant := range baseline {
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
