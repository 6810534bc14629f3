package training

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	goleak.VerifyTestMain(proctest.GoroutineExitWaiter{M: m})
}
