package gate

import (
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	m.Run()
}
