package worker

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/worker/core"
)

// Types of the protocol core.
//
// Deprecated: Use package worker/core.
type (
	Core       = core.Core
	CoreConfig = core.Config
	Batch      = core.Batch
	Event      = core.Event
	EventKind  = core.EventKind
	Effect     = core.Effect
	EffectKind = core.EffectKind
)

// Kinds of events.
//
// Deprecated: Use package worker/core.
const (
	Begin    = core.Begin
	Fenced   = core.Fenced
	Pulled   = core.Pulled
	Pushed   = core.Pushed
	Granted  = core.Granted
	Computed = core.Computed
)

// Kinds of effects.
//
// Deprecated: Use package worker/core.
const (
	SendFence = core.SendFence
	SendPull  = core.SendPull
	SendPush  = core.SendPush
	Joined    = core.Joined
	Compute   = core.Compute
	Acked     = core.Acked
	Torn      = core.Torn
	Fault     = core.Fault
	Over      = core.Over
)

// NewCore returns a core that waits for Begin.
//
// Deprecated: Use core.New.
func NewCore(cfg core.Config) *core.Core { return core.New(cfg) }

// Keeps returns for how many batches a pulled row may be reused.
//
// Deprecated: Use core.Keeps.
func Keeps(t *tidemill.TrainSpec) int { return core.Keeps(t) }
