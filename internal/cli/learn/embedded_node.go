package learn

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// isNodeRunning reports whether a node answers. It waits for a node that holds the data directory but is slow.
func (l *learnRun) isNodeRunning(ctx context.Context) bool {
	if l.Target.Server != "" || l.StreamURL != "" {
		return true
	}
	if l.Target.NamesDataDir() {
		if info, err := node.ReadInfoFile(connect.DataDir(l.Target.DataDir)); err != nil || info.RPC == "" {
			return false // a node at the default address would belong to another data directory
		}
	}
	c, err := l.Target.Connect()
	if err != nil {
		return false
	}
	defer c.Close()
	answers := func() bool {
		ctx, cancel := context.WithTimeout(ctx, connect.DialTimeout)
		defer cancel()
		_, err := c.Jobs.List(ctx)
		return err == nil || !errors.Is(err, tidemill.ErrUnavailable)
	}
	dir := connect.DataDir(l.Target.DataDir)
	for began, noted := time.Now(), false; !answers(); noted = true {
		if !fileblob.IsDirLocked(dir) {
			return false
		}
		if !noted {
			l.Console.Notef("a node runs in %s, but does not answer; waiting for it", dir)
		}
		if time.Since(began) > connect.CallTimeout || !retry.Sleep(ctx, time.Second) {
			break // the next call reports the error
		}
	}
	return true
}

// trainOnEmbeddedNode starts a node in this process and trains on it. Unless l.Exit is set, the node then serves until ctx ends.
func (l *learnRun) trainOnEmbeddedNode(ctx context.Context) error {
	l.Node.Node.DataDir, l.Node.Node.Security, l.Node.Node.DrainTimeout = l.Target.DataDir, l.Target.Security, 20*time.Second
	cfg, err := l.Node.Config()
	if err != nil {
		return err
	}
	cfg.ServePoll, cfg.Worker.Scored = 200*time.Millisecond, l.observeScores
	n, err := node.New(cfg)
	if err != nil {
		return err
	}
	l.Target.DataDir, l.embedded = cfg.DataDir, true
	nctx, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan error, 1)
	go func() { done <- n.Run(nctx) }()
	select {
	case <-n.Ready():
	case err := <-done:
		return start.WrapStartupError(err)
	}
	err = l.loadAndTrain(nctx)
	if err == nil && !l.Exit {
		l.Console.Notef("\nThe model is served until Ctrl-C; its data is kept in %s.", cfg.DataDir)
		select {
		case <-ctx.Done():
		case err := <-done:
			return err
		}
	}
	stop()
	if nerr := <-done; nerr != nil && !errors.Is(nerr, context.Canceled) && err == nil {
		err = nerr
	}
	if errors.Is(err, context.Canceled) {
		l.Console.Notef("stopped; the progress is saved in %s, and the same command continues the training", cfg.DataDir)
	}
	return err
}
