package sim

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// This file models how package trainer/judge/internal/line scores rows for the gate. The gate sees only the partitions that the
// job started with.

const (
	// examplesPerRow is the number of scored examples that a simulated row stands for. The gate needs a hundred to decide.
	examplesPerRow = 8
	baselineLoss   = 0.69
	comparedRows   = 8 // number of rows of each partition on which a version is compared with its predecessor
)

// topicEnd returns the end of the judged partitions.
func (v *simJudge) topicEnd() tidemill.Cut { return v.t.w.topicEndOffsets()[:v.t.w.cfg.Partitions] }

// cutOf returns the offsets up to which a loaded version was trained, or nil if it is not loaded.
func (v *simJudge) cutOf(version int64) tidemill.Cut {
	if x, ok := v.loaded[version]; ok {
		return x.Cut[:v.t.w.cfg.Partitions]
	}
	return nil
}

// offerVersion scores the rows that the job's newest version had to answer before a new one was ready, and then offers
// the new one to the gate. damage is the error with which it was read, or nil.
func (v *simJudge) offerVersion(version tidemill.Version, damage error) error {
	e := gate.Offer{Version: version.Number, Cut: version.Cut[:v.t.w.cfg.Partitions], Mechanics: mechanicsOf(damage), Examples: version.Examples}
	e.Ready = version.Ready.Max(e.Cut)
	began := v.line.Began()
	if began == nil {
		began = e.Ready
	}
	e.Last = e.Cut.Rows() >= began.Rows()
	if before := v.line.Newest(); damage == nil && v.cutOf(before.Version) != nil && before.Version < e.Version {
		if err := v.scoreLiveRows(e.Ready); err != nil {
			return err
		}
		for p := 0; p < len(before.Cut) && !v.line.Caught(); p++ {
			if err := v.scoreRows(p, tidemill.Range{First: before.Cut[p], Next: min(e.Cut[p], began[p])}, false); err != nil {
				return err
			}
		}
		for p, next := range e.Cut {
			r := tidemill.Range{First: max(0, next-comparedRows), Next: next}
			was := v.losses(before.Version, p, r)
			for i, loss := range v.losses(e.Version, p, r) {
				e.Worse = append(e.Worse, float64(loss-was[i]))
				e.Loss += (float64(loss) - e.Loss) / float64(len(e.Worse))
				e.Before += (float64(was[i]) - e.Before) / float64(len(e.Worse))
			}
		}
		e.Baseline = baselineLoss
	}
	return v.step(e)
}

// hasUnscoredRows reports whether the topic has rows that a version should score.
func (v *simJudge) hasUnscoredRows() bool {
	counted := v.line.Counted()
	return v.line.Newest().Version != 0 && !slices.Equal(counted.Max(v.topicEnd()), counted)
}

// scoreLiveRows scores the rows that the gate has not counted, up to the given offsets.
func (v *simJudge) scoreLiveRows(end tidemill.Cut) error {
	for p, next := range end {
		if err := v.scoreRows(p, tidemill.Range{First: v.line.Counted()[p], Next: next}, true); err != nil {
			return err
		}
	}
	return nil
}

// scoreRows reads rows from the stream, and gives the gate the losses of the job's newest version, the anchor and the
// baseline. live is false for rows that existed before the first version.
func (v *simJudge) scoreRows(p int, r tidemill.Range, live bool) error {
	if r.First >= r.Next {
		return nil
	}
	w := v.t.w
	for !w.nodes["log"].up || !w.decideMessageDelivery("log", v.t.n.name, "log") {
		if err := v.pause(watchEvery); err != nil {
			return err
		}
	}
	e := gate.Answered{Partition: p, Range: r, By: v.line.Newest().Version, Live: live, Gap: !live, Updated: live && w.cfg.Deltas}
	e.Newest = v.losses(e.By, p, r)
	for i := range e.Newest { // if the version is not loaded there are none, and the gate skips the rows
		e.Prior, e.Labels = append(e.Prior, baselineLoss), append(e.Labels, float32(i%2))
	}
	if a := v.line.Anchor(); e.Newest != nil && (a.Version == e.By || a.Cut == nil || r.First >= a.Cut[p]) {
		e.Kept = v.losses(a.Version, p, r)
	}
	return v.step(e)
}

// losses returns the synthetic losses of a version on the examples of some rows, or nil if it is not loaded. The loss is
// noisy, and falls with the number of training examples. Outside of scenarios, the seed also selects:
//   - broken versions, which are worse than the baseline on all rows, so that the gate rejects them;
//   - overfitted versions, which are bad only on rows that they were not trained on, so that the gate rolls back;
//   - stretches of rows on which all versions are worse than the baseline, so that the gate withdraws the champion.
func (v *simJudge) losses(version int64, p int, r tidemill.Range) (out []float32) {
	x, ok := v.loaded[version]
	if !ok {
		return nil
	}
	cfg := &v.t.w.cfg
	luck := func(kind, n int64) uint64 { return tidemill.Mix(tidemill.Mix(cfg.Seed<<8+uint64(kind)) + uint64(n)) }
	for o := r.First; o < r.Next; o++ {
		mean := 0.1 + 0.3/(1+float32(x.Examples)/100)
		switch flaw := luck(0, x.Examples) % 6; {
		case cfg.Steady:
		case flaw == 0:
			mean = 2
		case luck(1, o/16)%8 == 0:
			mean = 1.2
		case flaw == 1 && o >= x.Cut[p]:
			mean = 0.9
		}
		for i := range int64(examplesPerRow) {
			out = append(out, mean+float32(luck(2+int64(p), o*examplesPerRow+i)%100)/1000)
		}
	}
	return out
}
