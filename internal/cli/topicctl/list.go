package topicctl

import (
	"context"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// List returns the disk usage of every topic. url, if set, replaces the target's stream URL.
func List(ctx context.Context, p *connect.Target, url string) ([]diskspace.TopicUsage, error) {
	stream, disconnect, err := p.OpenStream(ctx, url)
	if err != nil {
		return nil, err
	}
	defer disconnect()
	parts, err := stream.(interface {
		Use(ctx context.Context, least int64) ([]diskspace.Part, error)
	}).Use(ctx, 0)
	if err != nil {
		return nil, err
	}
	return diskspace.UsageByTopic(parts), nil
}
