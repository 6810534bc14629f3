package gate

import (
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file detects an outage of labels, in which all rows get the same one. It misleads the learner and the gate
// alike, so the gate returns to the version from before the run of equal labels.

const (
	leastChanges = 40 // minimum number of label changes before stuck labels are detected
	leastRun     = 50 // shortest run of equal labels that can count as stuck
	runFactor    = 3  // labels are stuck once a run's unexpected part is this many times as long as the longest earlier run
)

// stuckLabelDetector is the state of the detector of stuck labels.
type stuckLabelDetector struct {
	Last    float32 `json:"last"`
	Run     int64   `json:"run"`
	Longest int64   `json:"longest"`
	Changes int64   `json:"changes"`
	Before  int64   `json:"before"` // the job's newest version at the time the label last changed
	Stands  bool    `json:"stands,omitempty"`

	// Surprise is the mean surprise of the model at the run's Scored rows. Usual is that of the baseline at the first.
	Surprise float64 `json:"surprise,omitempty"`
	Usual    float64 `json:"usual,omitempty"`
	Scored   int64   `json:"scored,omitempty"`
	// Gaps is true if Run and Longest were measured on rows that are not consecutive.
	Gaps bool `json:"gaps,omitempty"`
}

// LabelRuns is an event with the lengths of runs of equal labels, measured on consecutive rows. It answers
// Line.NeedsRuns. The zero value means that the rows cannot be read.
type LabelRuns struct {
	Run     int64 // length of the run that ends with the last scored row
	Longest int64 // length of the longest run before that
}

func (LabelRuns) event() {}

// add adds the next label. newest is the job's newest version.
func (b *stuckLabelDetector) add(label float32, newest int64) {
	if label != b.Last || b.Changes == 0 {
		if b.Stands {
			b.Run /= 2 // such runs may be normal, so only a longer one counts as stuck again
		}
		*b = stuckLabelDetector{Last: label, Longest: max(b.Longest, b.Run), Changes: b.Changes + 1, Before: newest, Gaps: b.Gaps}
	}
	b.Run++
}

// unexpectedRunLength returns the length of the run, less the share that the model has predicted. The empty rooms of a weekend
// are thus no evidence of an outage.
func (b *stuckLabelDetector) unexpectedRunLength() float64 {
	switch {
	case b.Scored == 0:
		return 0
	case b.Surprise >= b.Usual:
		return float64(b.Run)
	}
	return float64(b.Run) * b.Surprise / b.Usual
}

// justBecameStuck reports whether the run has just become long enough to count as stuck.
func (b *stuckLabelDetector) justBecameStuck() bool {
	return !b.Stands && b.Changes >= leastChanges && b.Run >= leastRun && b.unexpectedRunLength() > float64(runFactor*b.Longest)
}

// wrongLabelProbability returns the probability that a predictor with the given loss gave to the other labels. For a regression it
// returns the loss.
func (l *Line) wrongLabelProbability(loss float32) float64 {
	x := max(0, float64(loss))
	switch {
	case !isFinite(x):
		return 1
	case l.logs:
		return -math.Expm1(-x)
	}
	return x
}

// detectStuckLabels adds a scored row to the detector, and reports whether the labels are stuck.
func (l *Line) detectStuckLabels(e *Answered, row int) bool {
	b, loss := &l.s.Label, e.Newest[row]
	b.add(e.Labels[row], l.s.Newest)
	if e.Before != nil && b.Run > int64(row) { // the run began before these rows
		loss = e.Before[row]
	}
	if b.Scored == 0 {
		b.Usual = l.wrongLabelProbability(e.Prior[row])
	}
	b.Scored++
	b.Surprise += (l.wrongLabelProbability(loss) - b.Surprise) / float64(b.Scored)
	l.rollBackIfLabelsStuck(e.Live)
	return b.Stands
}

// trackUnscoredLabelsForStuck gives the detector the labels that precede scored row i and were not scored.
func (l *Line) trackUnscoredLabelsForStuck(e *Answered, i int) {
	if e.Unscored == nil || l.cfg.GraphLoss != nil {
		return
	}
	for _, label := range e.Unscored[i] {
		l.s.Label.add(label, l.s.Newest)
		l.rollBackIfLabelsStuck(e.Live)
	}
}

// BeforeRun returns the version whose losses the gate needs in Answered.Before, or 0. That is the version from before a
// run of equal labels that is longer than any earlier one.
func (l *Line) BeforeRun() int64 {
	if b := &l.s.Label; !b.Stands && b.Changes >= leastChanges && b.Run > b.Longest {
		return b.Before
	}
	return 0
}

// NeedsRuns reports whether the labels look stuck on rows with gaps (Answered.Gap). The gate then waits for a LabelRuns
// event.
func (l *Line) NeedsRuns() bool { return l.s.Label.Gaps && l.s.Label.justBecameStuck() }

func (l *Line) setEqualLabelRunLengths(e LabelRuns) {
	b := &l.s.Label
	if e.Run > 0 {
		b.Run, b.Longest = e.Run, max(b.Longest, e.Longest)
	}
	b.Gaps = false
	l.rollBackIfLabelsStuck(l.s.Caught)
}

// rollBackIfLabelsStuck returns to the version from before the run if the labels have just become stuck.
func (l *Line) rollBackIfLabelsStuck(live bool) {
	s, b := &l.s, &l.s.Label
	if b.Gaps || !b.justBecameStuck() {
		return
	}
	b.Stands = true
	was := l.servingVersion()
	if b.Before != 0 && b.Before != s.Newest {
		if l.open != nil {
			l.decide(l.open.Version, tidemill.Rejected, l.stuckLabelsReason(), l.evidence(Missing))
			l.open = nil
		}
		s.Newest = b.Before
		s.Delayed.dropScorersAfterVersion(s.Newest)
	}
	if s.Kept > s.Newest && !s.ByHand {
		l.setAnchor(s.Newest)
	}
	s.Lost, s.Stretch, s.Saved, s.High = [numPredictors]Account{}, [numPredictors]meanLossesSinceReset{}, Account{}, s.Record
	// If the same version keeps serving, it still needs a new champion record, which removes its live updates.
	if now := l.servingVersion(); now != 0 && (now != was || live && l.allowsLiveUpdates()) {
		l.publish(l.stuckLabelsReason())
	}
}

// Stuck reports whether the labels seem stuck at one value, as in an outage of their source.
func (l *Line) Stuck() bool { return l.s.Label.Stands }

func (l *Line) stuckLabelsReason() string {
	b := &l.s.Label
	who := l.cfg.baselineName()
	if v := l.servingVersion(); v != 0 {
		who = "version " + formatThousands(v)
	}
	return fmt.Sprintf("the labels look stuck: the last %s labels are all %s, although the model expected others, and the longest earlier run that the gate has seen was %s. Until they change, %s keeps serving",
		formatThousands(b.Run), numtext.Rounded(b.Last, 6), formatThousands(b.Longest), who)
}
