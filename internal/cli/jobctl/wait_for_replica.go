package jobctl

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/net/oipclient"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// WaitForReplica waits until the node in the data directory has loaded the job's champion, which takes seconds for a large
// model or a TensorFlow model. The function gives up after connect.ReadyTimeout, and at once if the node cannot be asked.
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
	for retry.Sleep(ctx, 20*time.Millisecond) {
		newest, err := replica.NewestLoadedVersion(ctx, st.Model)
		if !isStillLoading(st.Champion, newest, err) {
			return
		}
	}
}

// isStillLoading reports whether a serving replica has yet to load the model version champion. newest is the newest version that the
// replica has loaded, and err is the error from asking for that version.
func isStillLoading(champion, newest int64, err error) bool {
	if err != nil {
		return errors.Is(err, tidemill.ErrNotReady)
	}
	return newest < champion
}
