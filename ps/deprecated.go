package ps

import (
	"github.com/tidemill/tidemill/ps/core"
)

// Types of the protocol core.
//
// Deprecated: Use package ps/core.
type (
	Core       = core.Core
	Event      = core.Event
	EventKind  = core.EventKind
	Effect     = core.Effect
	EffectKind = core.EffectKind
	Base       = core.Base
)

// Kinds of events.
//
// Deprecated: Use package ps/core.
const (
	Assign   = core.Assign
	Restored = core.Restored
	Pull     = core.Pull
	Push     = core.Push
	Fence    = core.Fence
	Snapshot = core.Snapshot
	Adopt    = core.Adopt
	Settle   = core.Settle
	Fetched  = core.Fetched
	Settled  = core.Settled
	Copy     = core.Copy
	CopyRest = core.CopyRest
)

// Kinds of effects.
//
// Deprecated: Use package ps/core.
const (
	Refuse    = core.Refuse
	Restore   = core.Restore
	Serve     = core.Serve
	Apply     = core.Apply
	Accept    = core.Accept
	Fenced    = core.Fenced
	Capture   = core.Capture
	Fetch     = core.Fetch
	FetchRest = core.FetchRest
	Discard   = core.Discard
	Install   = core.Install
	Drop      = core.Drop
	Give      = core.Give
	GiveRest  = core.GiveRest
	Forget    = core.Forget
)

// Bases of a capture.
//
// Deprecated: Use package ps/core.
const (
	NoBase   = core.NoBase
	LastBase = core.LastBase
	SameBase = core.SameBase
)

// NewCore returns a core without an assignment.
//
// Deprecated: Use core.New.
func NewCore(staleness int) *core.Core { return core.New(staleness) }
