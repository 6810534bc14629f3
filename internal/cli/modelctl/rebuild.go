package modelctl

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// RebuildOptions selects a version to rebuild, and the cluster that has its rows and snapshots.
type RebuildOptions struct {
	// Config selects the version. Its Version 0 means the champion, or the newest version if none serves. Rebuild fills
	// in the stores, the source and the progress callback.
	Config    rebuild.Config
	Target    connect.Target
	StreamURL string // if set, replaces the stream URL that Target finds
	StoreURL  string // if set, replaces the object store that Target finds
	Console   display.Console
}

// Rebuild retrains a version in this process, and compares the result with the stored version.
func Rebuild(ctx context.Context, o RebuildOptions) (*rebuild.Result, error) {
	cfg, p := o.Config, &o.Target
	if cfg.Version == 0 {
		c, err := p.Connect()
		if err != nil {
			return nil, err
		}
		cfg.Version, err = c.ChampionOrNewestVersion(ctx, cfg.Model)
		c.Close()
		if err != nil {
			return nil, err
		}
	}
	store, closeStore, err := p.OpenStore(ctx, o.StoreURL)
	if err != nil {
		return nil, err
	}
	defer closeStore()
	cfg.Store = store
	nc, err := p.DialStream(ctx, o.StreamURL)
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	stream, err := natsource.New(nc, natsource.Config{Logger: cfg.Logger})
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	router := kafka.NewExternalTopicRouter(stream, kafka.Config{Logger: cfg.Logger, Registry: p.DefaultSchemaRegistry()})
	defer router.Close()
	cfg.Source = router
	dir, err := os.MkdirTemp("", "tidemill-rebuild-")
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary directory; free space or set TMPDIR: %w", err)
	}
	defer os.RemoveAll(dir)
	if cfg.Scratch, err = fileblob.Open(filepath.Join(dir, "store"), fileblob.Options{}); err != nil {
		return nil, err
	}
	defer cfg.Scratch.Close()
	b := o.Console.NewBar()
	cfg.Progress = func(done, all int64) {
		b.Show(float64(done)/float64(max(1, all)), fmt.Sprintf("%s of %s rows", display.Count(done), display.Count(all)))
	}
	defer b.Done()
	return rebuild.Run(ctx, cfg)
}
