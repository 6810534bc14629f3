package doctor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/node"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// compareTimeout is the time limit for comparing two copies of a stream.
const compareTimeout = 2 * time.Minute

// checkDuplicateStreamHost adds a finding about the rows that exist only in this data directory's stream. It applies if the cluster
// refused the directory because another node hosts a copy of the same stream.
func (e *checker) checkDuplicateStreamHost(ctx context.Context) {
	const check = "copy of the stream"
	rival, ok, err := node.ReadOtherStreamHost(e.cfg.DataDir)
	if err != nil || !ok || e.running {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	all, err := e.findRowsOnlyInDataDir(ctx, rival)
	bring := fmt.Sprintf("tidemill recover %s", e.cfg.DataDir)
	switch {
	case err != nil:
		e.addFinding(check, Warn, "node %s hosts this directory's stream, at %s; the two copies could not be compared: %v", "once that node answers, add any missing rows with: "+bring, rival.Node, rival.Stream, err)
	case len(all) == 0:
		e.addFinding(check, OK, "node %s hosts this directory's stream, at %s, and has all rows of this copy", "", rival.Node, rival.Stream)
	}
	for _, a := range all {
		inputs := ""
		if len(a.Inputs) > 0 {
			inputs = ", from the inputs " + strings.Join(a.Inputs, " ")
		}
		e.addFinding(check, Warn, "topic %s, partition %d: %d rows that node %s at %s lacks (offsets %v here, appended %s to %s%s)",
			"add them to that node's stream with: "+bring+"; or produce the same inputs again",
			a.Topic, a.Partition, a.Rows, rival.Node, rival.Stream, a.Offsets, timetext.Format(a.From), timetext.Format(a.To), inputs)
	}
}

func (e *checker) findRowsOnlyInDataDir(ctx context.Context, rival node.OtherStreamHost) ([]natsource.PartitionDiff, error) {
	own, done, err := node.OpenStoppedNodeStream(ctx, e.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	defer done()
	cfg := broker.DialConfig{Name: "doctor", Refused: requestTimeout, Access: broker.Access{Caller: connect.Caller()}}
	if e.cfg.Security.TLS() {
		if cfg.TLS, err = e.cfg.Security.ClientTLS(); err != nil {
			return nil, err
		}
	}
	nc, err := broker.Dial(ctx, rival.Stream, cfg)
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	other, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		return nil, err
	}
	defer other.Close()
	return own.RowsMissingFrom(ctx, other)
}
