package jobctl

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// WaitForReplica waits until the local node, which runs on the target's data directory, has loaded the job's champion. Loading takes
// seconds for a large model or a TensorFlow model. WaitForReplica gives up after connect.ReadyTimeout. It returns at once if it cannot
// query the node.
func WaitForReplica(ctx context.Context, p *connect.Target, st jobs.Status) {
	info, err := p.Info()
	otherNode := p.Server != "" && p.Server != info.RPC
	if err != nil || info.GRPC == "" || otherNode || st.Champion == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, connect.ReadyTimeout)
	defer cancel()
	conn, err := p.Dial(info.GRPC)
	if err != nil {
		return
	}
	defer conn.Close()
	replica := oipclient.New(conn)
	for wait := (retry.Backoff{First: 2 * time.Millisecond, Most: 20 * time.Millisecond}); ; {
		newest, err := replica.NewestLoadedVersion(ctx, st.Model)
		if !isStillLoading(st.Champion, newest, err) || !wait.Wait(ctx) {
			return
		}
	}
}

// isStillLoading reports whether a serving replica has yet to load the champion. champion is the champion's version number. newest and
// err are the result of asking the replica for the newest version that it has loaded.
func isStillLoading(champion, newest int64, err error) bool {
	if err != nil {
		return errors.Is(err, tidemill.ErrNotReady)
	}
	return newest < champion
}
