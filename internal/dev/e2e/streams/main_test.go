package streams

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	if served, code := brokertest.RunIfServerProcess(); served {
		os.Exit(code)
	}
	goleak.VerifyTestMain(proctest.GoroutineExitWaiter{M: m})
}
