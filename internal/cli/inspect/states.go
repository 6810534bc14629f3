package inspect

import (
	"context"
	"time"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/node"
)

// AddStates asks the node that uses dir, if there is one, for the states of its jobs.
func AddStates(ctx context.Context, dir string, r *Report) {
	if info, err := node.ReadInfo(dir); err != nil || info.RPC == "" || len(r.Jobs) == 0 {
		return
	}
	p := connect.Target{DataDir: dir}
	c, err := p.Connect()
	if err != nil {
		return
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	jobs, err := connect.Call(ctx, c, c.Jobs.List)
	if err != nil {
		return // nobody there, or a cluster that wants certificates
	}
	for i := range r.Jobs {
		for _, j := range jobs {
			if j.Job == r.Jobs[i].Job {
				r.Jobs[i].State = j.State
			}
		}
	}
	if len(r.Jobs) == 1 {
		r.State = r.Jobs[0].State
	}
}
