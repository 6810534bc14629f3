package feature

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// # Scores start at the baseline
//
// From a zero bias, a regression on prices needs millions of steps to reach their mean, or diverges. With 1 % positives, the first thousand
// rows would only train the intercept.
//
// The label statistics so far are therefore part of the transform state. The bias starts at the log-odds or log class shares, and a
// regression's labels are standardised. Output layers start at 0, so the first predictions equal this baseline. With random output layers,
// a DCN started at 700 times the baseline's loss.
//
// Rejected:
//   - A first pass over the topic. Streams have no end, and later rows differ.
//   - A higher rate for the bias. The right rate depends on the label's unit.

// labelMemory is the effective number of rows in the label statistics. It exceeds momentRows because rare classes need
// more rows.
const labelMemory = 100_000

// labelStats holds statistics of the labels so far. They determine the model's initial scores, and the scale in which a
// regression label is learned.
type labelStats struct {
	moments           // moments of the label as a number: its value, 0 or 1, or its class index
	counts  []float64 // total row weight of each class; only for multiclass labels
}

func (l *labelStats) merge(b *labelStats) {
	l.moments.merge(b.moments)
	for k, n := range b.counts {
		l.counts[k] += n
	}
	if l.n > labelMemory {
		f := labelMemory / l.n
		for k := range l.counts {
			l.counts[k] *= f
		}
		l.capRowCount(labelMemory)
	}
}

// initializesFromLabelStats reports whether a model of s is initialized from label statistics and has its numeric features standardized by
// default. Two architectures are exempt: "graph" has its own initialization, and "auto" does both things itself.
func initializesFromLabelStats(s *tidemill.Spec) bool {
	return !s.Former.ZeroStart && s.Architecture.Kind != tidemill.Graph && s.Architecture.Kind != tidemill.Auto
}

// Starts reports whether the plan's models are initialized from label statistics (engine.BaselineStartModel).
func (p *Plan) Starts() bool { return p.starts }

// classCount returns the number of per-class counts in the label statistics.
func (p *Plan) classCount() int {
	if p.starts && p.label.kind == tidemill.Multiclass {
		return p.shape.Outputs
	}
	return 0
}

// appendBatchLabelStats appends the label statistics of one batch.
func (p *Plan) appendBatchLabelStats(dst []byte, w *Workspace, in *engine.Inputs) []byte {
	x := grow(&w.x, len(in.Labels))
	for i, y := range in.Labels {
		x[i] = float64(y)
	}
	l := labelStats{moments: momentsOf(x, in.Weights), counts: grow(&w.counts, p.classCount())}
	if p.negatives > 1 {
		l.moments = p.momentsOfAllLabels(w, x, in)
	}
	clear(l.counts)
	if len(l.counts) > 0 {
		for i, y := range in.Labels {
			weight := 1.0
			if len(in.Weights) > 0 {
				weight = float64(in.Weights[i])
			}
			l.counts[int(y)] += weight
		}
	}
	return p.encodeLabelStats(dst, &l)
}

// momentsOfAllLabels estimates the moments of the labels of which x holds all positives and a sample of the negatives. The
// statistics of a job therefore do not depend on its sampling rate.
func (p *Plan) momentsOfAllLabels(w *Workspace, x []float64, in *engine.Inputs) moments {
	w.kept = w.kept[:0]
	var skipped float64
	for i, y := range in.Labels {
		weight := in.WeightInLog(i, p.negatives)
		w.kept = append(w.kept, weight)
		if y == 0 && weight > 0 {
			skipped += float64(p.negatives - 1)
		}
	}
	m := momentsOf(x, w.kept)
	m.n += skipped
	return m
}

func (p *Plan) encodeLabelStats(dst []byte, l *labelStats) []byte {
	dst = p.encodeMoments(dst, &l.moments)
	for _, n := range l.counts {
		dst = putFloat(dst, n)
	}
	return dst
}

// labelStats decodes the output of encodeLabelStats. It stores the class counts in counts.
func (r *stateDecoder) labelStats(counts []float64) labelStats {
	l := labelStats{r.moments(true), counts}
	for k := range counts {
		if counts[k] = r.float(); counts[k] < 0 && r.err == nil {
			r.err = corruptStateError("a class has the negative weight %v", counts[k])
		}
	}
	return l
}

// Start copies the label statistics in st to in.Start, from which the engine derives the model's initial scores.
// Plan.Numeric calls it too.
func (p *Plan) Start(in *engine.Inputs, st *State) {
	if !p.starts || st == nil {
		in.Start = engine.Start{}
		return
	}
	l := &st.labels
	in.Start = engine.Start{Rows: l.n, Weight: l.weight, Mean: l.mean, M2: l.m2, Classes: l.counts}
}
