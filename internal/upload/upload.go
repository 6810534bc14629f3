// Package upload stores graph files and models of other libraries in the object store, so that jobs
// submitted afterwards can refer to them.
package upload

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/exported"
	"github.com/tidemill/tidemill/internal/foreign"
	"github.com/tidemill/tidemill/internal/graphfile"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// Limits of graph files on their way.
const (
	PartBytes = 1 << 20 // of a part but the last, and of a piece at most
	maxParts  = graphfile.MaxBytes / PartBytes
	most      = 2 // files that are in memory at a time; of those in parts a third takes the place of the one that began first
	maxLately = 64
)

// Config of a Desk.
type Config struct {
	Bucket *blob.Bucket
	Logger *slog.Logger
	Member string // who collects files that nobody needs
	// Named returns the graphs that jobs name.
	Named func(ctx context.Context) (map[string]bool, error)
	// TryModel reads a model file of another library in a child process, before this one does; nil: files are not tried.
	TryModel func(ctx context.Context, file []byte) error
}

// Desk takes files in. Make one with New; it is safe for concurrent use.
type Desk struct {
	cfg    Config
	room   chan struct{} // holds one for each file that comes whole
	parted parted

	mu sync.Mutex
	// lately are the graphs that were sent or submitted last: the record of their job may be yet to come. Guarded by mu.
	lately []string
}

// New returns a desk without files.
func New(cfg Config) *Desk { return &Desk{cfg: cfg, room: make(chan struct{}, most)} }

// Note keeps a graph from being collected while a job that names it is on its way.
func (d *Desk) Note(graph string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lately = append(slices.DeleteFunc(d.lately, func(g string) bool { return g == graph }), graph)
	if len(d.lately) > maxLately {
		d.lately = slices.Delete(d.lately, 0, 1)
	}
}

// Has reports whether the store has a graph, which stays there for a while.
func (d *Desk) Has(ctx context.Context, graph string) (bool, error) {
	d.Note(graph) // first: who collects then spares it
	return snapshot.HasGraph(ctx, d.cfg.Bucket, graph)
}

// Take stores the file of a graph, which has size bytes that next returns in pieces until io.EOF. It asks for none where the store
// has the file. file is how errors call it.
func (d *Desk) Take(ctx context.Context, graph, file string, size int64, next func() ([]byte, error)) error {
	if has, err := d.Has(ctx, graph); has || err != nil {
		return err
	}
	if size < 1 || size > graphfile.MaxBytes {
		return &tidemill.InputError{Place: tidemill.Place{File: file}, What: fmt.Sprintf("a graph file of %d bytes", size), Remedy: fmt.Sprintf("it has at most %d", graphfile.MaxBytes)}
	}
	select {
	case d.room <- struct{}{}:
		defer func() { <-d.room }()
	case <-ctx.Done():
		return fmt.Errorf("graph file %s waits for others to arrive: %w: %w", file, tidemill.ErrUnavailable, ctx.Err())
	}
	var whole []byte // grows with what comes, whatever size says
	for {
		piece, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if len(piece) > PartBytes || int64(len(whole)+len(piece)) > size {
			return tidemill.Invalid("graph file %s has more than the %d bytes that were announced, or pieces of more than %d", "send the file again", file, size, PartBytes)
		}
		whole = append(whole, piece...)
	}
	return d.store(ctx, graph, file, whole)
}

// store checks a file and keeps it.
func (d *Desk) store(ctx context.Context, graph, file string, whole []byte) error {
	if sum := sha256.Sum256(whole); hex.EncodeToString(sum[:]) != graph {
		return tidemill.Invalid("the parts of graph %s have SHA-256 %x together", "send the file again", graph, sum)
	}
	check := d.check
	if exported.Known(whole) {
		check = d.checkExported
	}
	if err := check(ctx, whole, graph, file); err != nil {
		return err
	}
	if _, err := snapshot.WriteGraph(ctx, d.cfg.Bucket, whole); err != nil {
		return err
	}
	d.collect(ctx)
	return nil
}

// check reads a graph file, or the model of another library, which this process then holds.
func (d *Desk) check(ctx context.Context, whole []byte, sum, file string) error {
	if !graphfile.Known(whole) && foreign.Known(whole) {
		_, err := foreign.Hold(sum, func() ([]byte, error) {
			if d.cfg.TryModel == nil {
				return whole, nil
			}
			return whole, d.cfg.TryModel(ctx, whole)
		})
		return err
	}
	_, err := graphfile.Decode(whole, file)
	return err
}

// checkExported verifies an exported model, and checks each graph or model file in it.
func (d *Desk) checkExported(ctx context.Context, whole []byte, _, file string) error {
	f, err := exported.Decode(ctx, whole)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	defer f.Close()
	for _, sum := range f.Spec.Stored() {
		data, err := snapshot.ReadGraph(ctx, f.Store, sum)
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		if err := d.check(ctx, data, sum, file); err != nil {
			return err
		}
	}
	return nil
}

// collect removes the files that nobody needs: there are more of them when one came, and only then. What fails is tried again with
// the next.
func (d *Desk) collect(ctx context.Context) {
	n, err := snapshot.CollectGraphs(ctx, d.cfg.Bucket, d.inUse, func(ctx context.Context) (map[string]bool, error) { return registry.Graphs(ctx, d.cfg.Bucket) }, d.cfg.Member, time.Now())
	if err != nil && ctx.Err() == nil {
		d.cfg.Logger.Warn("graph files that nobody needs could not be removed", "err", err)
	} else if n > 0 {
		d.cfg.Logger.Debug("graph files were collected", "files", n)
	}
}

// inUse returns the graphs that jobs name, and those that one is about to.
func (d *Desk) inUse(ctx context.Context) (map[string]bool, error) {
	d.mu.Lock()
	lately := slices.Clone(d.lately)
	d.mu.Unlock()
	used, err := d.cfg.Named(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range lately {
		used[g] = true
	}
	return used, nil
}
