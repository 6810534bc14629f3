package streams

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/tidemill/tidemill/internal/broker/brokertest"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	if served, code := brokertest.RunIfServerProcess(); served {
		os.Exit(code)
	}
	goleak.VerifyTestMain(proctest.GoroutineExitWaiter{M: m})
}
