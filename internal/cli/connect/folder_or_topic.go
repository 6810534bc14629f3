package connect

import (
	"context"
	"os"
)

// NamesFolder reports whether an argument that could name a topic names a folder instead. That is the case if the folder exists, and the
// topic does not. url is as for OpenStream.
func (p *Target) NamesFolder(ctx context.Context, url, name string) bool {
	if info, err := os.Stat(name); err != nil || !info.IsDir() {
		return false
	}
	stream, disconnect, err := p.OpenStream(ctx, url)
	if err != nil {
		return true
	}
	defer disconnect()
	topic, err := stream.Open(ctx, name)
	if err == nil {
		_ = topic.Close()
	}
	return err != nil
}
