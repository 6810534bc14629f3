package gate

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/judge/gate"
)

// Types of the gate.
//
// Deprecated: Use package judge/gate.
type (
	Book      = gate.Book
	ByHand    = gate.ByHand
	Config    = gate.Config
	End       = gate.End
	Event     = gate.Event
	Facts     = gate.Facts
	Fallback  = gate.Fallback
	Finding   = gate.Finding
	Mechanics = gate.Mechanics
	Offer     = gate.Offer
	Outcome   = gate.Outcome
	Rival     = gate.Rival
	Rows      = gate.Rows
	Serving   = gate.Serving
	Standing  = gate.Standing
	Want      = gate.Want
)

// Kinds of champions, names and results of checks, roles, and the limit on candidates.
//
// Deprecated: Use package judge/gate.
const (
	KindGate       = gate.KindGate
	KindPromote    = gate.KindPromote
	KindRollback   = gate.KindRollback
	CheckIntegrity = gate.CheckIntegrity
	CheckFinite    = gate.CheckFinite
	CheckLoads     = gate.CheckLoads
	CheckParity    = gate.CheckParity
	CheckRows      = gate.CheckRows
	CheckPrior     = gate.CheckPrior
	CheckChampion  = gate.CheckChampion
	CheckAnchor    = gate.CheckAnchor
	Passed         = gate.Passed
	Failed         = gate.Failed
	Missing        = gate.Missing
	Skipped        = gate.Skipped
	RoleCandidate  = gate.RoleCandidate
	RoleChampion   = gate.RoleChampion
	RoleAnchor     = gate.RoleAnchor
	MaxUnderTest   = gate.MaxUnderTest
)

// NewBook returns the state of the gate of one model.
//
// Deprecated: Use NewBook of package judge/gate.
func NewBook(cfg gate.Config) (*gate.Book, error) { return gate.NewBook(cfg) }

// FindingOf converts the error of a check.
//
// Deprecated: Use FindingOf of package judge/gate.
func FindingOf(err error) gate.Finding { return gate.FindingOf(err) }

// Decide returns the decision on a candidate, its reason, and the checks that were made.
//
// Deprecated: Use Decide of package judge/gate.
func Decide(spec tidemill.GateSpec, f gate.Facts) (decision, reason string, checks []tidemill.Check) {
	v, reason, checks := gate.Decide(spec, f)
	return v.Decision, reason, checks
}
