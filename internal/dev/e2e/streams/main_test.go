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
	testrun.Prepare()
	if served, code := brokertest.Main(); served {
		os.Exit(code)
	}
	goleak.VerifyTestMain(proctest.Settled{M: m})
}
