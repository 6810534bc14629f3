package modelctl

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge"
)

// awaitVersionLabelServed waits until the local serving node accepts requests for a version label, such as canary, so that the next
// command can use it. It returns at once if the target is not a local node.
func awaitVersionLabelServed(ctx context.Context, p *connect.Target, model, label string) {
	if p.Server != "" {
		return
	}
	addr, err := p.ServingAddress()
	if err != nil {
		return
	}
	conn, err := p.Dial(addr)
	if err != nil {
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, connect.DialTimeout)
	defer cancel()
	for wait := (retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}); ; {
		_, err := oipclient.New(conn).Inputs(ctx, model, label)
		if !errors.Is(err, tidemill.ErrInvalid) && !errors.Is(err, tidemill.ErrNotReady) || !wait.Wait(ctx) {
			return
		}
	}
}

// SetVersionLabel gives a version a label, or removes the label if l.Version is 0. It returns all labels of the model with their versions.
func SetVersionLabel(ctx context.Context, p *connect.Target, l judge.Label) (map[string]int64, error) {
	c, err := p.Connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
	defer cancel()
	all, err := retry.WhileNotReady(ctx, connect.ReadyTimeout, func() (map[string]int64, error) {
		return c.Judge.Label(ctx, l)
	})
	if err != nil {
		return nil, c.AddHintIfUnreachable(ctx, err)
	}
	if l.Version != 0 {
		awaitVersionLabelServed(ctx, p, l.Model, l.Name)
	}
	return all, nil
}
