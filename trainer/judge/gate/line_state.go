package gate

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// LineState is the state of a Line. It is stored as JSON with each decision, so its fields keep their names. A missing field is a valid zero.
type LineState struct {
	Serves int   `json:"serves"`
	Newest int64 `json:"newest"`         // the job's newest accepted version, whether or not it serves
	Kept   int64 `json:"kept,omitempty"` // the anchor, which takes over if the newest versions fall behind it
	// Outside is true if the anchor is an import, a rival's version, a version of an earlier job, or Start.
	Outside bool `json:"outside,omitempty"`
	ByHand  bool `json:"by_hand,omitempty"`
	// Start is the job's first version if that was trained before the job began, and otherwise 0.
	Start int64 `json:"start,omitempty"`
	// Began is the end of the topic at the time the first version was ready to serve.
	Began tidemill.Cut `json:"began,omitempty"`
	// Counted holds the offsets up to which the gate has processed the losses of live rows.
	Counted tidemill.Cut `json:"counted"`
	// Caught is true once the job has made a version from all rows that were in the topic at its start.
	Caught bool  `json:"caught,omitempty"`
	Held   int   `json:"held,omitempty"`  // number of versions that were rejected since Newest last began to serve
	Judged int64 `json:"judged"`          // number of rows whose losses the gate has counted
	Steps  int64 `json:"steps,omitempty"` // number of steps that have produced decisions

	// Lost sums the champion's excess loss over each other predictor, and Stretch describes the rows in each of these
	// sums. Saved sums the anchor's excess loss over the newest versions.
	Lost    [numPredictors]Account              `json:"lost"`
	Stretch [numPredictors]meanLossesSinceReset `json:"stretch,omitzero"`
	Saved   Account                             `json:"saved,omitzero"`
	// High is the peak that each sum in Lost has reached while a version served. Record is the highest peak from which
	// that sum has later returned to 0.
	High   [numPredictors]float64 `json:"high,omitzero"`
	Record [numPredictors]float64 `json:"record,omitzero"`
	// Updated is true if the last rows were scored with live updates.
	Updated bool `json:"updated,omitempty"`

	// Whole is each predictor's excess loss over the newest versions, on the whole initial backlog. Parts splits the
	// baseline's excess loss by version.
	Whole [numPredictors]float64 `json:"whole"`
	Parts backlogLeads           `json:"parts,omitzero"`
	// Debt is the excess loss of serving versions over the baseline that they have not made up for.
	Debt float64 `json:"debt,omitempty"`

	Units natConverter       `json:"units"`
	Means lossVersusBaseline `json:"means"` // mean losses since the last takeover
	Label stuckLabelDetector `json:"label"`
	// Tested holds the mean losses on the whole initial backlog, in a job with few versions.
	Tested lossVersusBaseline `json:"tested,omitzero"`
	// Challengers are the imports and rivals that are compared with the champion.
	Challengers []Challenger `json:"challengers,omitempty"`
	// Lacks lists the columns that the newest version reads, and that both the anchor and requests lack.
	Lacks string `json:"lacks,omitempty"`
	// Delayed is the state of scoring at the label delay. The registry also reads Delayed.Marks, and keeps the files of
	// the versions listed there.
	Delayed delayedLossState `json:"delayed,omitzero"`
	Figures servedLossState  `json:"figures,omitzero"`
	Present Present          `json:"present,omitzero"`
	History backfillState    `json:"history,omitzero"`
	Slices  sliceState       `json:"slices,omitzero"`
}

// clone returns a copy that further events do not change.
func (s *LineState) clone() LineState {
	out := *s
	out.Figures, out.Slices = s.Figures.clone(), s.Slices.clone()
	out.Counted, out.Challengers = s.Counted.Clone(), slices.Clone(s.Challengers)
	return out
}

// resetExcessLoss restarts the sum of the champion's excess loss over one predictor.
func (s *LineState) resetExcessLoss(against int) {
	s.Lost[against], s.Stretch[against] = Account{}, meanLossesSinceReset{}
}

// meanLossesSinceReset has the weighted mean losses of the champion and another predictor, in the loss's own unit. It covers the
// rows since the champion's summed excess loss over that predictor was last 0.
type meanLossesSinceReset struct {
	Rows   int64   `json:"rows,omitempty"`
	Weight float64 `json:"weight,omitempty"`
	Served float64 `json:"served,omitempty"`
	Other  float64 `json:"other,omitempty"`
}

func (s *meanLossesSinceReset) add(weight, served, other float64) {
	s.Rows++
	s.Weight += weight
	s.Served += weight / s.Weight * (served - s.Served)
	s.Other += weight / s.Weight * (other - s.Other)
}

// backlogLeads summarizes each version's lead on the initial backlog: the baseline's total loss minus the version's, in nats.
type backlogLeads struct {
	Open  float64    `json:"open,omitempty"` // nats by which the newest version has beaten the baseline so far
	Won   int        `json:"won,omitempty"`  // number of earlier versions that beat the baseline
	Lost  int        `json:"lost,omitempty"` // number of earlier versions that did worse than the baseline
	Worst [2]float64 `json:"worst,omitzero"` // the two worst results against the baseline, in nats, ascending; neither is above 0
}

// tallyVersionWinOrLoss adds the newest version's result against the baseline to the summary, and starts a new sum for the next
// version.
func (p *backlogLeads) tallyVersionWinOrLoss() {
	switch {
	case p.Open > 0:
		p.Won++
	case p.Open < 0:
		p.Lost++
		p.Worst = [2]float64{min(p.Worst[0], p.Open), min(p.Worst[1], max(p.Worst[0], p.Open))}
	}
	p.Open = 0
}

// lossVersusBaseline holds the weighted mean losses of a predictor (Newest) and the baseline (Constant), in the loss's own unit.
type lossVersusBaseline struct {
	Rows     int64   `json:"rows,omitempty"`
	Weight   float64 `json:"weight,omitempty"`
	Newest   float64 `json:"newest,omitempty"`
	Constant float64 `json:"constant,omitempty"`
}

func (m *lossVersusBaseline) add(weight, newest, constant float64) {
	m.Rows++
	m.Weight += weight
	m.Newest += weight / m.Weight * (newest - m.Newest)
	m.Constant += weight / m.Weight * (constant - m.Constant)
}

// Newer reports whether s is later than another stored gate state of the same job.
func (s *LineState) Newer(than *LineState) bool {
	if s.Judged != than.Judged {
		return s.Judged > than.Judged
	}
	if a, b := s.Counted.Rows(), than.Counted.Rows(); a != b {
		return a > b
	}
	if s.Steps != than.Steps && s.Steps > 0 && than.Steps > 0 {
		return s.Steps > than.Steps
	}
	if s.Newest != than.Newest {
		return s.Newest > than.Newest
	}
	return s.Kept > than.Kept
}
