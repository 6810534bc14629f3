package ps

import (
	"runtime"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/cores"
	"github.com/tidemill/tidemill/ps/optim"
)

// A request is shared among cores if it is large or a core is free. The thread that polls the network is no core.
func TestWhichRequestsAreShared(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	ids := make([]uint64, 5000)
	for i := range ids {
		ids[i] = uint64(i)
	}
	sortByShard(ids, tidemill.DefaultShards)
	for _, c := range []struct {
		cores, dim int
		shared     bool
	}{{1, 16, false}, {2, 1, false}, {2, 16, true}, {3, 1, true}} {
		runtime.GOMAXPROCS(c.cores)
		stop := cores.AddThreadForNetworkPoll()
		r := optim.SGD{LR: 1}
		j := tableJob(layout(r, c.dim, false, 0), r)
		j.shape.Store(&jobShape{len(j.shards), j.model})
		for _, written := range []bool{false, true} {
			if parts := j.splitRequest(nil, [][]uint64{ids}, written)[0]; (parts.n > 1) != c.shared || parts.cuts[parts.n] != len(ids) {
				t.Errorf("%+v, written %v: the ids are cut at %v", c, written, parts.cuts[:parts.n+1])
			}
		}
		stop()
	}
}
