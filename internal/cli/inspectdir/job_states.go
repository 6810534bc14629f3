package inspectdir

import (
	"context"
	"time"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/inspect"
	"github.com/tidemill/tidemill/internal/node"
)

// AddJobStates sets the states of the report's jobs from the node that uses the data directory dir, if one is running.
func AddJobStates(ctx context.Context, dir string, r *inspect.Report) {
	if info, err := node.ReadInfoFile(dir); err != nil || info.RPC == "" || len(r.Jobs) == 0 {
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
	jobs, err := connect.CallWithRetry(ctx, c, c.Jobs.List)
	if err != nil {
		return // no node answers, or it requires a certificate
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
