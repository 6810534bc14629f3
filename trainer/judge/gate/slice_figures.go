package gate

import (
	"slices"
	"sort"
	"strings"

	"github.com/tidemill/tidemill"
)

// This file measures the served answers on each slice. The figures are only reported, and affect no decision.

// Answers holds what the figures need to know about a model's answers, besides their losses.
type Answers struct {
	// Predicted holds the prediction of each row. It is nil if a prediction is not one number.
	Predicted []float32
	// Ranked is set for a binary model with a column that only training has. It holds the log losses of predictions that are in
	// the order of the served ones.
	Ranked []float32
	// Hits is 1 for each row whose most probable class is its label, and otherwise 0. It is nil unless the model is a classifier.
	Hits []float32
}

// ranked returns the losses from which the ranking metrics are computed.
func (a *Answers) ranked(losses []float32) []float32 {
	if a.Ranked != nil {
		return a.Ranked
	}
	return losses
}

// A period ends when it spans a quarter of the scored stream and leastPeriodRows rows, or once it has maxFigureRows rows and
// periodEvents events. The figures cover the current period and the one before.
const (
	leastPeriodRows = 1000
	periodEvents    = 1000
)

// sliceFigures holds a slice's sums for each window of servedLossState.
type sliceFigures struct {
	Fresh   slicePeriods `json:"fresh,omitzero"`
	Delayed slicePeriods `json:"delayed,omitzero"`
	Kept    slicePeriods `json:"kept,omitzero"`
}

type slicePeriods struct {
	Open   sliceSums `json:"open,omitzero"`
	Closed sliceSums `json:"closed,omitzero"`
}

// sliceSums holds the weighted sums of some rows.
type sliceSums struct {
	Rows      int64             `json:"rows,omitempty"`
	Events    int64             `json:"events,omitempty"`
	Positives int64             `json:"positives,omitempty"`
	Span      float64           `json:"span,omitempty"` // number of stream rows that the rows represent
	Weight    float64           `json:"weight,omitempty"`
	Loss      float64           `json:"loss,omitempty"`
	Baseline  float64           `json:"baseline,omitempty"`
	Means     tidemill.MeanSums `json:"means,omitzero"`
}

func (a *sliceSums) add(b *sliceSums) {
	a.Rows, a.Events, a.Positives, a.Span = a.Rows+b.Rows, a.Events+b.Events, a.Positives+b.Positives, a.Span+b.Span
	a.Weight, a.Loss, a.Baseline = a.Weight+b.Weight, a.Loss+b.Loss, a.Baseline+b.Baseline
	a.Means.Merge(b.Means)
}

// periodsOf returns a slice's sums for one of the windows of the served loss.
func (l *Line) periodsOf(x *slice, w *recentMeanLosses) *slicePeriods {
	switch w {
	case &l.s.Figures.Delayed:
		return &x.Figures.Delayed
	case &l.s.Figures.Kept:
		return &x.Figures.Kept
	}
	return &x.Figures.Fresh
}

// addSliceFigures adds the row that l.row describes to its slices. Call it before the row is added to the window w, with the same
// weight, losses and stride. row is the index into a and labels.
func (l *Line) addSliceFigures(w *recentMeanLosses, a *Answers, labels []float32, row int, weight, loss, baseline, stride float64) {
	if len(l.row.slices) == 0 {
		return
	}
	open := &l.periodsOf(&l.s.Slices.All, w).Open
	switch isFull := open.Rows >= maxFigureRows && open.Events >= periodEvents; {
	case w.Span == 0: // the window has been restarted
		l.s.Slices.each(func(_ int, x *slice) { *l.periodsOf(x, w) = slicePeriods{} })
	case isFull || (open.Rows >= leastPeriodRows && open.Span >= w.Span/4):
		l.s.Slices.each(func(_ int, x *slice) { *l.periodsOf(x, w) = slicePeriods{Closed: l.periodsOf(x, w).Open} })
	}

	one := sliceSums{Rows: 1, Span: stride, Weight: weight, Loss: weight * loss, Baseline: weight * baseline}
	if l.row.event {
		one.Events = 1
	}
	if row < len(a.Predicted) && isFinite(float64(a.Predicted[row])) {
		one.Means.Add(weight, float64(a.Predicted[row]), float64(labels[row]))
		if l.logs && labels[row] >= 0.5 {
			one.Positives = 1
		}
	}
	for _, x := range l.row.slices {
		l.periodsOf(x, w).Open.add(&one)
	}
}

// servedSlices returns the figures of all rows, and then those of each column's large slices, the largest first. w is the window of the
// served loss.
func (l *Line) servedSlices(w *recentMeanLosses) (out []tidemill.Slice) {
	s := &l.s.Slices
	s.each(func(column int, x *slice) {
		sums := l.periodsOf(x, w).Closed
		sums.add(&l.periodsOf(x, w).Open)
		if sums.Rows == 0 || (column >= 0 && !s.isLarge(x)) {
			return
		}
		f := tidemill.Slice{Value: x.Value, Rows: sums.Rows, Loss: sums.Loss / sums.Weight, Baseline: sums.Baseline / sums.Weight, Means: sums.Means.Means(l.cfg.LabelOffset)}
		if column >= 0 {
			f.Column, f.Verdict = l.cfg.Gate.Slices[column], l.describeVerdicts(x)
		}
		if l.logs && f.MeanLabel != nil {
			f.Positives = &sums.Positives
			if sums.Positives < leastEvents { // the ratio would be off by half or more
				f.PredictedOverObserved = nil
			}
		}
		out = append(out, f)
	})
	sort.SliceStable(out, func(i, j int) bool {
		if a, b := out[i].Column, out[j].Column; a != b {
			return slices.Index(l.cfg.Gate.Slices, a) < slices.Index(l.cfg.Gate.Slices, b)
		}
		return out[i].Rows > out[j].Rows
	})
	return out
}

// describeVerdicts names the contenders that lead in all rows and that a slice keeps waiting, or returns "".
func (l *Line) describeVerdicts(x *slice) string {
	s := &l.s
	var all []string
	add := func(name string, leads bool) {
		switch {
		case !leads || !s.Slices.blocks(x, name):
		case s.Slices.verdict(x, name) < 0:
			all = append(all, "worse with "+name)
		default:
			all = append(all, "too few rows to judge "+name)
		}
	}
	if s.newestMustClearSlices() {
		add(newestVersions, s.Slices.RolledBack || s.Lost[byNewest].Owed() >= l.excessLossForTakeover(byNewest))
	}
	for i := range s.Challengers {
		if c := &s.Challengers[i]; !l.isRivalChampion(c) {
			add(c.name(), c.Lead.Proven(l.leastLimit) > 0)
		}
	}
	return strings.Join(all, "; ")
}
