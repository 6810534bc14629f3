// Package cores reports the number of processor cores on which the process computes. Pools and queues are sized by that
// number. A model's weights must not depend on the number of cores.
package cores

import (
	"runtime"
	"sync"
)

// runningServers counts the servers that have called AddThreadForNetworkPoll and have not yet stopped. While the count is above 0,
// GOMAXPROCS is raised by one.
var runningServers struct {
	sync.Mutex
	count int
}

// Count returns the number of cores for computing. It is GOMAXPROCS, without the thread that AddThreadForNetworkPoll adds.
func Count() int {
	runningServers.Lock()
	defer runningServers.Unlock()
	return max(1, runtime.GOMAXPROCS(0)-min(1, runningServers.count))
}

// AddThreadForNetworkPoll raises GOMAXPROCS by one until stop is called. The Go runtime polls the network only when a thread
// is idle. If all threads are computing, it polls only every 10 ms, and a request incurs that delay several times. The
// operating system schedules the extra thread as soon as data arrives.
func AddThreadForNetworkPoll() (stop func()) {
	change := func(n int) {
		runningServers.Lock()
		defer runningServers.Unlock()
		was := min(1, runningServers.count)
		runningServers.count += n
		if is := min(1, runningServers.count); is != was {
			runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + is - was)
		}
	}
	change(1)
	return func() { change(-1) }
}
