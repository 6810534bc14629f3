package sim

import (
	"github.com/tidemill/tidemill"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// reportShardLoad reports the load of each shard to the leader's core. The real trainer polls the servers for these loads; here
// they are derived from World.heat. One shard in four is hot.
func (t *trainerNode) reportShardLoad() {
	if t.w.heat == 0 || t.core == nil || t.w.closing {
		return
	}
	a := t.core.Assignment()
	loads := make([]int64, len(a.Shards))
	for s := range loads {
		x := tidemill.Mix(t.w.heat ^ tidemill.Mix(uint64(s)+1))
		loads[s] = 1000 + int64(x%1000)
		if x>>32%4 == 0 {
			loads[s] += 20_000
		}
	}
	t.step(&trainercore.Event{Kind: trainercore.Loaded, Routes: a.Routes(), Loads: loads})
}
