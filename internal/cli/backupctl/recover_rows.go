package backupctl

import (
	"cmp"
	"context"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/node"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// RecoverRowsFromDataDir copies rows from the stream in the data directory dir to the cluster's active stream at url. It appends only
// the rows that the active stream lacks, and returns their number. If url is empty, RecoverRowsFromDataDir uses the address that was
// recorded in dir when the cluster refused that directory in favour of another copy of the stream.
func RecoverRowsFromDataDir(ctx context.Context, p *connect.Target, url, dir string) (int64, error) {
	rival, _, err := node.ReadOtherStreamHost(dir)
	if err != nil {
		return 0, err
	}
	own, done, err := node.OpenStoppedNodeStream(ctx, dir)
	if err != nil {
		return 0, err
	}
	defer done()
	nc, err := p.DialStream(ctx, cmp.Or(url, rival.Stream))
	if err != nil {
		return 0, err
	}
	defer nc.Close()
	other, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		return 0, err
	}
	defer other.Close()
	return own.CopyMissingRows(ctx, other)
}
