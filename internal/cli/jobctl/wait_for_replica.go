package jobctl

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/net/oipclient"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/judge"
)

// WaitForReplica waits until the node in the data directory has loaded the job's champion, if that is a TensorFlow model.
// Such a model loads slowly, because its process has to start. The function gives up after connect.ReadyTimeout, and at
// once if the node cannot be asked.
func WaitForReplica(ctx context.Context, p *connect.Target, c *connect.Cluster, st jobs.Status) {
	info, err := p.Info()
	otherNode := p.Server != "" && p.Server != info.RPC
	if err != nil || info.GRPC == "" || otherNode || st.Champion == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, connect.ReadyTimeout)
	defer cancel()
	versions, _ := c.Versions(ctx, st.Model, false) // without them, there is nothing to wait for
	loadsSlowly := func(v judge.VersionStatus) bool {
		return v.Number == st.Champion && strings.HasPrefix(v.Profile, "tensorflow")
	}
	if !slices.ContainsFunc(versions, loadsSlowly) {
		return
	}
	conn, err := p.Dial(info.GRPC)
	if err != nil {
		return
	}
	defer conn.Close()
	replica := oipclient.New(conn)
	for retry.Sleep(ctx, 20*time.Millisecond) {
		newest, err := replica.NewestLoadedVersion(ctx, st.Model)
		if !isStillLoading(st.Champion, newest, err) {
			return
		}
	}
}

// isStillLoading reports whether a replica has yet to load the champion, given the result of NewestLoadedVersion.
func isStillLoading(champion, newest int64, err error) bool {
	if err != nil {
		return errors.Is(err, tidemill.ErrNotReady)
	}
	return newest < champion
}
