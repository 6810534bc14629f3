package gate

import "github.com/tidemill/tidemill"

// Rule decides which versions of a model serve. It is a step function that belongs to one goroutine: feed it events, carry out the
// outcomes in their order. Equal sequences of events give equal outcomes.
type Rule interface {
	// Step takes one event. One that cannot be right is refused with ErrInvalid and changes nothing.
	Step(e Event) ([]Outcome, error)
	// Champion is the version that serves, Anchor the one that has to stay at hand with it; 0: none.
	Champion() Serving
	Anchor() Serving
	// Standings lists the versions that wait for a decision, in their order.
	Standings() []Standing
	// Watch says what is wrong with what serves; "": nothing.
	Watch() string
	// Live returns how what serves does on the newest rows, and false where nothing does or too few rows have come.
	Live() (Reign, bool)
	// Tell returns how what served did since Tell was called last, and false where no row has come. A constant is version 0.
	Tell() (Reign, bool)
}

// Served returns the headline figure of a Line or a Book, or nil.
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
