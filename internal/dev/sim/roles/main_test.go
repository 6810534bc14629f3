package roles

import (
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	m.Run()
}

// inBubble runs f in a synctest bubble. It then empties every sync.Pool, because the parameter server pools channels,
// and a channel of one bubble must not be used in another.
func inBubble(t *testing.T, f func(*testing.T)) {
	defer runtime.GC() // a pool releases its contents at the second collection
	defer runtime.GC()
	synctest.Test(t, f)
}
