package training

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/tidemill/tidemill/internal/proctest"
	"github.com/tidemill/tidemill/internal/testrun"
)

func TestMain(m *testing.M) {
	testrun.Prepare()
	goleak.VerifyTestMain(proctest.Settled{M: m})
}
