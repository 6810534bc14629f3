package topicctl

import (
	"context"
	"fmt"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/topics"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// Refusals returns the counts of refused appends to all topics. It asks the node that p.Server names, or else the stream of the
// node in the data directory.
func Refusals(ctx context.Context, p *connect.Target) ([]refusals.Count, error) {
	if p.Server != "" {
		conn, err := p.Dial(p.Server)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		return topics.NewClient(conn).Refusals(ctx)
	}
	stream, disconnect, err := p.OpenStream(ctx, "")
	if err != nil {
		return nil, err
	}
	defer disconnect()
	return refusals.Read(ctx, stream)
}

// refusalsOfTopic returns the counts of the topic that o names. If they cannot be read, it prints a note.
func refusalsOfTopic(ctx context.Context, stream source.Stream, o *Options) []refusals.Count {
	all, err := refusals.Read(ctx, stream)
	if err != nil {
		o.Console.Notef("refused appends are not shown: %v", err)
	}
	return refusals.OfTopic(all, o.Name)
}

// DescribeRefusal returns a count with the time and the reason of its last append, as one line.
func DescribeRefusal(c refusals.Count) string {
	return fmt.Sprintf("%s; last at %s: %s", c.Describe(), timetext.Format(c.Last), display.EscapeCell(c.Reason))
}
