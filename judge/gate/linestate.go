package gate

import "github.com/tidemill/tidemill"

// LineState is the state of a Line. It is stored as JSON with each decision, so its fields keep their names. Earlier releases ignore the
// fields that they do not know, and a missing field is a valid zero.
type LineState struct {
	Serves int   `json:"serves"`
	Newest int64 `json:"newest"`         // the line's newest version, whether or not it serves
	Kept   int64 `json:"kept,omitempty"` // the anchor, which takes over if the newest versions fall behind it
	// Outside is true if the anchor is not a version of this line.
	Outside bool `json:"outside,omitempty"`
	ByHand  bool `json:"by_hand,omitempty"`
	// Began is the end of the topic at the time the first version was ready to serve.
	Began tidemill.Cut `json:"began,omitempty"`
	// Counted is the cut up to which live rows are in the accounts.
	Counted tidemill.Cut `json:"counted"`
	// Caught is true once the versions have reached the end of the initial backlog.
	Caught bool  `json:"caught,omitempty"`
	Held   int   `json:"held,omitempty"`  // number of versions after Newest that were rejected for trailing it
	Judged int64 `json:"judged"`          // number of rows added to the accounts
	Steps  int64 `json:"steps,omitempty"` // number of steps that have produced decisions

	// Lost is the champion's excess loss over each other predictor, and Stretch describes the rows in each of these accounts. Saved is
	// the anchor's excess loss over the newest versions.
	Lost    [numPredictors]Account `json:"lost"`
	Stretch [numPredictors]stretch `json:"stretch,omitzero"`
	Saved   Account                `json:"saved,omitzero"`
	// High is the highest sum that each account in Lost has had while a version served. Record is the highest sum from
	// which the account has later returned to 0.
	High   [numPredictors]float64 `json:"high,omitzero"`
	Record [numPredictors]float64 `json:"record,omitzero"`
	// Updated is true if Lost, Stretch, Saved and High currently count rows that were scored with live updates. Parked
	// holds the same fields for the other kind of row.
	Updated bool     `json:"updated,omitempty"`
	Parked  accounts `json:"parked,omitzero"`
	// Ahead is the lead of the newest versions over the baseline since the last takeover, held within ±mostLimit.
	Ahead float64 `json:"ahead,omitempty"`
	// Whole is each predictor's excess loss over the newest versions, on the whole initial backlog. Parts splits the
	// baseline's excess loss by version.
	Whole [numPredictors]float64 `json:"whole"`
	Parts parts                  `json:"parts,omitzero"`
	// Debt is the excess loss of serving versions over the baseline that they have not made up for.
	Debt float64 `json:"debt,omitempty"`
	// a takeover from the baseline was due at the last row, but was delayed by one row because Debt is high
	Due bool `json:"due,omitempty"`
	// Since is the baseline's total loss since the newest version arrived. Between is its total loss between the last
	// two versions.
	Since   float64 `json:"since,omitempty"`
	Between float64 `json:"between,omitempty"`
	Units   nats    `json:"units"`
	Means   means   `json:"means"` // mean losses since the last takeover
	Label   labels  `json:"label"`
	// Challengers are the imports and rivals that are compared with the champion.
	Challengers []Challenger `json:"challengers,omitempty"`
	// Delayed has the marked versions and their account. The registry reads Delayed.Marks too, and keeps these versions' files.
	Delayed delayed `json:"delayed,omitzero"`
	Figures figures `json:"figures,omitzero"`
	Present Present `json:"present,omitzero"`
	History history `json:"history,omitzero"`
}

// accounts has the fields of LineState that are kept apart for rows with and without live updates.
type accounts struct {
	Lost    [numPredictors]Account `json:"lost"`
	Stretch [numPredictors]stretch `json:"stretch"`
	Saved   Account                `json:"saved"`
	High    [numPredictors]float64 `json:"high"`
}

// selectAccounts selects the accounts for rows with or without live updates.
func (s *LineState) selectAccounts(updated bool) {
	if p := s.Parked; s.Updated != updated {
		s.Updated, s.Parked = updated, accounts{s.Lost, s.Stretch, s.Saved, s.High}
		s.Lost, s.Stretch, s.Saved, s.High = p.Lost, p.Stretch, p.Saved, p.High
	}
}

// clearLost restarts the accounts of both kinds against one predictor.
func (s *LineState) clearLost(against int) {
	s.Lost[against], s.Stretch[against] = Account{}, stretch{}
	s.Parked.Lost[against], s.Parked.Stretch[against] = Account{}, stretch{}
}

// stretch has the weighted mean losses of the champion and another predictor since their account was last 0, in the loss's own unit.
type stretch struct {
	Rows   int64   `json:"rows,omitempty"`
	Weight float64 `json:"weight,omitempty"`
	Served float64 `json:"served,omitempty"`
	Other  float64 `json:"other,omitempty"`
}

func (s *stretch) add(weight, served, other float64) {
	s.Rows++
	s.Weight += weight
	s.Served += weight / s.Weight * (served - s.Served)
	s.Other += weight / s.Weight * (other - s.Other)
}

// parts summarizes each version's lead over the baseline on the initial backlog, in nats.
type parts struct {
	Open  float64    `json:"open,omitempty"` // the lead of the newest version so far
	Won   int        `json:"won,omitempty"`  // number of earlier versions with a positive lead
	Lost  int        `json:"lost,omitempty"` // number of earlier versions with a negative lead
	Worst [2]float64 `json:"worst,omitzero"` // the two lowest leads in ascending order; neither is above 0
}

// close adds the newest version's lead to the summary, and resets it for the next version.
func (p *parts) close() {
	switch {
	case p.Open > 0:
		p.Won++
	case p.Open < 0:
		p.Lost++
		p.Worst = [2]float64{min(p.Worst[0], p.Open), min(p.Worst[1], max(p.Worst[0], p.Open))}
	}
	p.Open = 0
}

// means holds the weighted mean losses of a predictor (Newest) and the baseline (Constant), in the loss's own unit.
type means struct {
	Rows     int64   `json:"rows,omitempty"`
	Weight   float64 `json:"weight,omitempty"`
	Newest   float64 `json:"newest,omitempty"`
	Constant float64 `json:"constant,omitempty"`
}

func (m *means) add(weight, newest, constant float64) {
	m.Rows++
	m.Weight += weight
	m.Newest += weight / m.Weight * (newest - m.Newest)
	m.Constant += weight / m.Weight * (constant - m.Constant)
}

// labels is the state of the detector of stuck labels.
type labels struct {
	Last    float32 `json:"last"`
	Run     int64   `json:"run"`
	Longest int64   `json:"longest"`
	Changes int64   `json:"changes"`
	Before  int64   `json:"before"` // the line's newest version at the time the label last changed
	Stands  bool    `json:"stands,omitempty"`
}

// Newer reports whether s is a later state than another state of the same line.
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
