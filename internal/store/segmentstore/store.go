// Package segmentstore keeps the segments of topics in the object store.
package segmentstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"sync"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

// Store implements natsource.SegmentStore.
type Store struct {
	bucket *blob.Bucket

	mu     sync.Mutex
	paused map[position]*download // guarded by mu
}

// New returns the segments of an object store, which the caller still owns.
func New(bucket *blob.Bucket) *Store {
	return &Store{bucket: bucket, paused: map[position]*download{}}
}

// IsLocal implements natsource.SegmentStore.
func (s *Store) IsLocal() bool { return fileblob.IsDirectory(s.bucket) }

// Add implements natsource.SegmentStore. A store on the same file system takes the file without copying it.
func (s *Store) Add(ctx context.Context, name, path string) error {
	if fileblob.Link(ctx, s.bucket, name, path) == nil {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return snapshot.WrapStoreError("write", name, s.bucket.Upload(ctx, name, f, &blob.WriterOptions{ContentType: "application/octet-stream"}))
}

// List implements natsource.SegmentStore.
func (s *Store) List(ctx context.Context, prefix string) iter.Seq2[natsource.StoredSegment, error] {
	return func(yield func(natsource.StoredSegment, error) bool) {
		objects, listErr := s.bucket.List(&blob.ListOptions{Prefix: prefix}).All(ctx)
		for o := range objects {
			if id, ok := segment.ParseName(o.Key); ok && !yield(natsource.StoredSegment{ID: id, Bytes: o.Size}, nil) {
				return
			}
		}
		if err := listErr(); err != nil {
			yield(natsource.StoredSegment{}, snapshot.WrapStoreError("list", prefix, err))
		}
	}
}

// Delete implements natsource.SegmentStore.
func (s *Store) Delete(ctx context.Context, name string) error {
	if err := snapshot.WrapStoreError("delete", name, s.bucket.Delete(ctx, name)); !errors.Is(err, tidemill.ErrNotFound) {
		return err
	}
	return nil
}

// A request to a bucket costs as much time as several batches do. So a download stays open for the next batch of its segment.
const (
	maxPaused   = 128
	pauseLasts  = 5 * time.Second
	readTimeout = time.Minute
)

type position struct {
	name string
	at   int64
}

// A download reads a segment from some position to its end.
type download struct {
	*blob.Reader
	cancel context.CancelFunc
}

func (d *download) end() {
	_ = d.Close() // nothing was written
	d.cancel()
}

// ReadAt implements natsource.SegmentStore.
func (s *Store) ReadAt(ctx context.Context, name string, data []byte, at int64) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	end := at + int64(len(data))
	d := s.resume(position{name, at}, nil)
	if d == nil || !d.fill(ctx, data) {
		var err error
		if d, err = s.open(ctx, name, at); err != nil || !d.fill(ctx, data) {
			return s.explainFailure(ctx, name, end, err)
		}
	}
	if end >= d.Size() || s.IsLocal() || !s.pause(position{name, end}, d) {
		d.end()
	}
	return nil
}

// open starts a download that outlasts ctx.
func (s *Store) open(ctx context.Context, name string, at int64) (*download, error) {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	r, err := s.bucket.NewRangeReader(lasting, name, at, -1, nil)
	if err != nil {
		cancel()
		return nil, err
	}
	return &download{r, cancel}, nil
}

// fill reads the next bytes into data. If that fails, it ends the download.
func (d *download) fill(ctx context.Context, data []byte) bool {
	defer context.AfterFunc(ctx, d.cancel)()
	_, err := io.ReadFull(d, data)
	if err != nil {
		d.end()
	}
	return err == nil
}

// explainFailure returns the error for a failed read up to the position end. Only the segment's attributes can prove damage. cause may be
// nil.
func (s *Store) explainFailure(ctx context.Context, name string, end int64, cause error) error {
	switch attrs, err := s.bucket.Attributes(ctx, name); {
	case err != nil:
		return snapshot.WrapStoreError("read", name, err)
	case attrs.Size < end:
		return fmt.Errorf("%w: the segment ends after %d bytes", tidemill.ErrCorrupt, attrs.Size)
	case cause != nil:
		return fmt.Errorf("%w: %v", tidemill.ErrUnavailable, cause) // the segment exists, whatever the cause says
	}
	return fmt.Errorf("%w: the download broke off", tidemill.ErrUnavailable)
}

// pause keeps a download for a while, and reports whether there was room for it.
func (s *Store) pause(at position, d *download) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.paused) >= maxPaused || s.paused[at] != nil {
		return false
	}
	s.paused[at] = d
	time.AfterFunc(pauseLasts, func() {
		if s.resume(at, d) != nil {
			d.end()
		}
	})
	return true
}

// resume takes the download that has paused at a position, or returns nil. Unless only is nil, it takes no other.
func (s *Store) resume(at position, only *download) *download {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.paused[at]
	if only != nil && d != only {
		return nil
	}
	delete(s.paused, at)
	return d
}
