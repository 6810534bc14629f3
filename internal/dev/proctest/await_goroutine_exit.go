package proctest

import (
	"time"

	"go.uber.org/goleak"
)

// GoroutineExitWaiter runs a package's tests for goleak.VerifyTestMain, and then waits up to ten seconds for remaining goroutines
// to exit. This is needed on a busy machine, because the embedded stream's server and client do not wait for all of
// theirs.
type GoroutineExitWaiter struct {
	M      goleak.TestingM
	Ignore []goleak.Option
}

// Run implements goleak.TestingM.
func (m GoroutineExitWaiter) Run() int {
	code := m.M.Run()
	for until := time.Now().Add(10 * time.Second); time.Now().Before(until); {
		if goleak.Find(m.Ignore...) == nil { // Find waits briefly itself, so this loop does not spin
			break
		}
	}
	return code
}
