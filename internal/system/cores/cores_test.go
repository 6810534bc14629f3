package cores

import (
	"runtime"
	"testing"
)

// While servers run, GOMAXPROCS is raised by one, so that a thread is free to read requests.
func TestThreadForNetworkPoll(t *testing.T) {
	n := Count()
	one, two := AddThreadForNetworkPoll(), AddThreadForNetworkPoll()
	if got := runtime.GOMAXPROCS(0); got != n+1 || Count() != n {
		t.Errorf("%d threads and %d cores, of %d", got, Count(), n)
	}
	one()
	two()
	if got := runtime.GOMAXPROCS(0); got != n {
		t.Errorf("%d threads are left, of %d", got, n)
	}
}
