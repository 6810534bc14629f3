package line

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// This file finds out whether a model that learns no further labels loses its lead over the baseline within its table. The served loss
// cannot show that, because each version is scored only up to the next one. So one early version also scores the sample of the last rows.

const (
	// The early version is the first that was trained on earlyVersionShare of the table. The last rows are those after the first
	// version from lastRowsShare on.
	earlyVersionShare = 0.49
	lastRowsShare     = 0.74
	// A model ages if the early version keeps less than keptLead of its lead on the last rows. The lead must have been at least
	// leastLead of the baseline's loss.
	keptLead  = 0.8
	leastLead = 0.02
	// It also ages if the early version's loss there exceeds both the baseline's and its own earlier loss, by this share of the former.
	behindBaseline = 0.1
)

// ageingTest is the state of that measurement. It is not stored, so a judge that starts late in the table gives no verdict.
type ageingTest struct {
	early gate.Serving
	// soon has the early version's losses on the rows that follow it, and late those on the last rows. newer has the losses of the
	// newer versions on the last rows.
	soon, late, newer summedLosses
	behind            gate.Lead // the early version's losses minus those of the newer versions
}

// summedLosses holds the weighted sums of the losses of versions and of their baselines.
type summedLosses struct{ loss, baseline float64 }

func (s *summedLosses) add(e *gate.Delayed) {
	for i, loss := range e.Loss {
		s.loss += weightOfRow(e, i) * float64(loss)
		s.baseline += weightOfRow(e, i) * float64(e.Prior[i])
	}
}

// lead returns the share of the baseline's loss that the versions save. It is NaN without rows.
func (s *summedLosses) lead() float64 { return 1 - s.loss/s.baseline }

func weightOfRow(e *gate.Delayed, row int) float64 {
	if e.Weights == nil {
		return 1
	}
	return float64(e.Weights[row])
}

// measureAgeing adds sampled rows of the initial backlog. newer holds the losses of the version that has scored them.
func (p *Driver) measureAgeing(sample tidemill.Batch, newer *gate.Delayed) error {
	t, by := &p.ageing, p.delayed.tenth
	if t.early.Version == 0 && p.shareOfTable(by) >= earlyVersionShare {
		t.early = by
	}
	s := p.models.Scorer(t.early.Version)
	if by.Version == t.early.Version {
		t.soon.add(newer)
		return nil
	}
	if s == nil || p.shareOfTable(by) < lastRowsShare {
		return nil
	}
	e := gate.Delayed{By: t.early.Version}
	if err := p.fillVersionLosses(s, sample, &e); err != nil {
		return err
	}
	t.late.add(&e)
	t.newer.add(newer)
	for i, loss := range e.Loss {
		t.behind.Add(weightOfRow(&e, i) * float64(loss-newer.Loss[i]))
	}
	return nil
}

// shareOfTable returns the share of the job's rows that a version was trained on.
func (p *Driver) shareOfTable(v gate.Serving) float64 {
	first := tidemill.Cut(p.rows.Spec.Stream.Offsets).Rows()
	return float64(v.Cut.Rows()-first) / float64(p.rows.Spec.Train.End.Rows()-first)
}

// addAgeingEvidence adds a check to the decisions on the job's last version if the model ages. The early version must have lost its lead
// in two comparisons. That with its own earlier lead rules out that it had too few rows. That with the newer versions on the same rows
// rules out that the last rows are harder, and must be significant.
func (p *Driver) addAgeingEvidence(outs []gate.Outcome) {
	t := &p.ageing
	margin, enough := t.behind.Margin()
	lead := min(t.soon.lead(), t.newer.lead())
	lostLead := t.soon.lead() >= leastLead && t.late.lead() < keptLead*lead
	fellBehind := t.late.lead() < min(0, t.soon.lead())-behindBaseline
	ages := enough && (lostLead || fellBehind) && t.late.loss-t.newer.loss > margin
	if !ages || !p.line.Caught() {
		return
	}
	u := numtext.LossUnit{Regression: p.cfg.Gate.Regression}
	soon, late := u.LossRatioForDisplay(1-t.soon.lead()), u.LossRatioForDisplay(1-t.late.lead())
	check := tidemill.Check{
		Name: history.CheckAgeing, Status: gate.Passed, Values: map[string]float64{"ratio_soon": soon, "ratio_late": late},
		Detail: fmt.Sprintf("the model ages: a version that was trained on the first %.0f %% of the rows had %.2f of the baseline's %s on the rows that followed, but %.2f on the last rows",
			100*p.shareOfTable(t.early), soon, u.Name(), late),
	}
	for i := range outs {
		outs[i].Decision.Evidence = append(slices.Clip(outs[i].Decision.Evidence), check)
	}
}
