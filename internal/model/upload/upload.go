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
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/model/modelkind"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// Limits on uploads of graph files.
const (
	maxUploads = 2 // maximum number of files in memory
	maxRecent  = 64
)

// Config configures a Desk, the receiver of uploaded files.
type Config struct {
	Bucket *blob.Bucket
	Logger *slog.Logger
	Member string // id of this node, recorded when it deletes unused files
	// Named returns the graphs that job records refer to.
	Named func(ctx context.Context) (map[string]bool, error)
	// TryModel tests a model file from another library in a child process before this process loads it. If it is nil,
	// the test is skipped.
	TryModel func(ctx context.Context, file []byte) error
}

// Desk receives and stores uploaded files. Create one with New; it is safe for concurrent use.
type Desk struct {
	cfg   Config
	slots chan struct{} // semaphore that limits concurrent streaming uploads

	mu sync.Mutex
	// recent lists the most recently uploaded or submitted graphs, whose job records may not exist yet. It is guarded
	// by mu.
	recent []string
}

// New returns a Desk with no uploads in progress.
func New(cfg Config) *Desk { return &Desk{cfg: cfg, slots: make(chan struct{}, maxUploads)} }

// Note protects a graph from collection while a job that refers to it is being submitted.
func (d *Desk) Note(graph string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.recent = append(slices.DeleteFunc(d.recent, func(g string) bool { return g == graph }), graph)
	if len(d.recent) > maxRecent {
		d.recent = slices.Delete(d.recent, 0, 1)
	}
}

// Has reports whether the store has a graph, and protects the graph from collection for a while.
func (d *Desk) Has(ctx context.Context, graph string) (bool, error) {
	d.Note(graph) // protect the graph first, so that a concurrent collection keeps it
	return snapshot.HasGraphFile(ctx, d.cfg.Bucket, graph)
}

// Take receives and stores a graph file of the given size in bytes. It reads the file in chunks by calling the function
// next until that returns io.EOF. If the store already has the file, next is not called. file is the name to use in
// error messages.
func (d *Desk) Take(ctx context.Context, graph, file string, size int64, next func() ([]byte, error)) error {
	if has, err := d.Has(ctx, graph); has || err != nil {
		return err
	}
	if size < 1 || size > graphfile.MaxBytes {
		return &tidemill.InputError{Place: tidemill.Place{File: file}, What: fmt.Sprintf("the graph file has an invalid size of %d bytes", size), Remedy: fmt.Sprintf("it must have 1 to %d bytes", graphfile.MaxBytes)}
	}
	select {
	case d.slots <- struct{}{}:
		defer func() { <-d.slots }()
	case <-ctx.Done():
		return fmt.Errorf("graph file %s is still waiting for other uploads to finish: %w: %w", file, tidemill.ErrUnavailable, ctx.Err())
	}
	var whole []byte // not preallocated, because the client's size is untrusted
	for {
		piece, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if len(piece) > jobs.PartBytes || int64(len(whole)+len(piece)) > size {
			return tidemill.Invalid("graph file %s has more than the %d bytes that were announced, or pieces of more than %d", "send the file again", file, size, jobs.PartBytes)
		}
		whole = append(whole, piece...)
	}
	return d.verifyAndStore(ctx, graph, file, whole)
}

// verifyAndStore verifies a file and writes it to the object store.
func (d *Desk) verifyAndStore(ctx context.Context, graph, file string, whole []byte) error {
	if sum := sha256.Sum256(whole); hex.EncodeToString(sum[:]) != graph {
		return tidemill.Invalid("the data uploaded for graph %s has a different SHA-256, %x", "send the file again", graph, sum)
	}
	check := d.validateFile
	if modelkind.Of(whole) == modelkind.Exported {
		check = d.checkExportedModel
	}
	if err := check(ctx, whole, graph, file); err != nil {
		return err
	}
	if _, err := snapshot.WriteGraph(ctx, d.cfg.Bucket, whole); err != nil {
		return err
	}
	d.deleteUnusedGraphs(ctx)
	return nil
}

// validateFile validates a graph file, or a model file from another library. The latter stays loaded in this process.
func (d *Desk) validateFile(ctx context.Context, whole []byte, sum, file string) error {
	if modelkind.Of(whole) == modelkind.Foreign {
		_, err := foreign.LoadCached(sum, func() ([]byte, error) {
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

// checkExportedModel verifies an exported model, and checks each graph or model file in it.
func (d *Desk) checkExportedModel(ctx context.Context, whole []byte, _, file string) error {
	f, err := exported.Decode(ctx, whole)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	defer f.Close()
	for _, sum := range f.Spec.Stored() {
		data, err := snapshot.ReadGraphFile(ctx, f.Store, sum)
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		if err := d.validateFile(ctx, data, sum, file); err != nil {
			return err
		}
	}
	return nil
}

// deleteUnusedGraphs deletes unused graph files. It runs after each upload, because only uploads add files. After a failure, the
// next upload tries again.
func (d *Desk) deleteUnusedGraphs(ctx context.Context) {
	n, err := snapshot.DeleteUnusedGraphs(ctx, d.cfg.Bucket, d.graphsInUse, func(ctx context.Context) (map[string]bool, error) { return registry.GraphFilesInUse(ctx, d.cfg.Bucket) }, d.cfg.Member, time.Now())
	if err != nil && ctx.Err() == nil {
		d.cfg.Logger.Warn("unused graph files could not be removed", "err", err)
	} else if n > 0 {
		d.cfg.Logger.Debug("unused graph files were removed", "files", n)
	}
}

// graphsInUse returns the graphs that jobs refer to, and the recent ones that a job may be about to use.
func (d *Desk) graphsInUse(ctx context.Context) (map[string]bool, error) {
	d.mu.Lock()
	recent := slices.Clone(d.recent)
	d.mu.Unlock()
	used, err := d.cfg.Named(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range recent {
		used[g] = true
	}
	return used, nil
}
