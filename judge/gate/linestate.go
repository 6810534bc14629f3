package gate

import "github.com/tidemill/tidemill"

// LineState is what a Line goes on from after a restart. It is stored as JSON with each decision, so its fields keep their names.
type LineState struct {
	Serves int   `json:"serves"`
	Newest int64 `json:"newest"`         // the head of the line, whether it serves or not
	Kept   int64 `json:"kept,omitempty"` // an earlier version that takes over where the newest ones fall behind it
	ByHand bool  `json:"by_hand,omitempty"`
	// Began is where the first version's rows began: those before it were there when no version could serve.
	Began tidemill.Cut `json:"began,omitempty"`
	// Counted: live rows before it are in the accounts, by partition.
	Counted tidemill.Cut `json:"counted"`
	// Caught: the versions have come to the end of the rows that were there before the job.
	Caught bool  `json:"caught,omitempty"`
	Held   int   `json:"held,omitempty"` // versions rejected for their predecessor since the newest
	Judged int64 `json:"judged"`

	// Lost is what the one who serves has lost against each other one, Saved what the newest versions have against the kept one.
	Lost  [answerers]Account `json:"lost"`
	Saved Account            `json:"saved,omitzero"`
	// Whole is by how much, over all rows that were there before the job, others lost more than the newest versions.
	Whole [answerers]float64 `json:"whole"`
	// Debt is what versions have cost more than the constant while they served, as far as they have not made good for it.
	Debt float64 `json:"debt,omitempty"`
	Due  bool    `json:"due,omitempty"` // in deep debt, the constant was to be replaced at the last row
	// What the constant lost since the newest version came, and between that one and the one before.
	Since   float64 `json:"since,omitempty"`
	Between float64 `json:"between,omitempty"`
	Units   nats    `json:"units"`
	Means   means   `json:"means"` // since somebody else began to serve
	Label   labels  `json:"label"`
	// Challengers are versions from outside the line that are compared with whoever serves.
	Challengers []Challenger `json:"challengers,omitempty"`
}

// means are weighted mean losses, in the loss's own unit.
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

// labels notices when the label stands still.
type labels struct {
	Last    float32 `json:"last"`
	Run     int64   `json:"run"`
	Longest int64   `json:"longest"`
	Changes int64   `json:"changes"`
	Before  int64   `json:"before"` // head of the line when the label last changed
	Stands  bool    `json:"stands,omitempty"`
}

// Newer reports whether s is a later state of the same line.
func (s *LineState) Newer(than *LineState) bool {
	if s.Judged != than.Judged {
		return s.Judged > than.Judged
	}
	if a, b := s.Counted.Rows(), than.Counted.Rows(); a != b {
		return a > b
	}
	if s.Newest != than.Newest {
		return s.Newest > than.Newest
	}
	return s.Kept > than.Kept
}
