package gate

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

// Rule decides which versions of a model serve. It is a step function that belongs to one goroutine: the caller passes
// it events and carries out the outcomes in order. Equal sequences of events give equal outcomes.
type Rule interface {
	// Step applies one event. An invalid event is refused with ErrInvalid and changes nothing.
	Step(e Event) ([]Outcome, error)
	// Champion returns the serving version, and Anchor the reference version that must stay loaded with it. Version 0
	// means that there is none.
	Champion() Serving
	Anchor() Serving
	// Standings lists the versions that wait for a decision, in order.
	Standings() []Standing
	// Watch returns a warning about the champion, or "" if there is none.
	Watch() string
	// Live returns the champion's loss on the newest rows. It returns false if no version serves, or too few rows have
	// arrived.
	Live() (jobs.Reign, bool)
	// Tell returns the loss of the served predictions since the last call of Tell, or false if no row has arrived.
	// Version 0 stands for the constant baseline.
	Tell() (jobs.Reign, bool)
}

// Served returns the served loss of a Line or a Book, or nil if there is none.
func Served(r Rule) *tidemill.ServedLoss {
	if r, ok := r.(interface{ Served() *tidemill.ServedLoss }); ok {
		return r.Served()
	}
	return nil
}

var (
	_ Rule = (*Book)(nil)
	_ Rule = (*Line)(nil)
)
