package ps

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	goleak.VerifyTestMain(m)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
