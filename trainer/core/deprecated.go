package core

import (
	"github.com/tidemill/tidemill"
)

// Ended reports whether a job in this state is over.
//
// Deprecated: Use tidemill.JobOver.
func Ended(state string) bool { return tidemill.JobOver(state) }
