package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
)

// disk is the simulated object store. It is an in-memory driver.Bucket, so that internal/store/snapshot runs on it unchanged,
// and it models the effects of a power cut. An object appears completely or not at all, unless fsync falsely reported
// success.
//
// All writes of one caller happen at one simulated instant. While a fault is active, some of them fail: writes of
// records, or of other blobs.
type disk struct {
	w      *World
	bucket *blob.Bucket

	full    int // number of active faults that make the disk full
	failing int // number of active faults that make fsync fail; the object may be stored anyway
	lying   int // number of active faults that make fsync report success without making data durable
	partial int // number of active faults that fail the writes of all blobs except records
	slow    int64
	lied    bool // true once data that was acknowledged as durable has been lost

	mu      sync.Mutex // guards the fields below, because package snapshot writes blobs from several goroutines
	objects map[string]storedBlob
	tries   map[string]uint64
	created []string // names of the objects created since the last call of take
	deleted []string
}

type storedBlob struct {
	data    []byte
	durable bool
}

func newDisk(w *World) *disk {
	d := &disk{w: w, objects: map[string]storedBlob{}, tries: map[string]uint64{}, slow: 1}
	d.bucket = blob.NewBucket(d)
	return d
}

// heal ends all disk faults.
func (d *disk) heal() { d.full, d.failing, d.lying, d.partial, d.slow = 0, 0, 0, 0, 1 }

// simulatePowerCut simulates a power cut. Each object that is not durable is lost, truncated or left intact at random.
func (d *disk) simulatePowerCut() {
	for _, name := range sortedKeys(d.objects) {
		o := d.objects[name]
		if o.durable {
			continue
		}
		d.lied = true
		switch d.w.rng.IntN(3) {
		case 0:
			d.w.tracef("the store has lost %s", name)
			delete(d.objects, name)
		case 1:
			d.w.tracef("the store has torn %s", name)
			d.objects[name] = storedBlob{o.data[:len(o.data)/2], true}
		default:
			d.objects[name] = storedBlob{o.data, true}
		}
	}
}

func (d *disk) onRestart() {}

// latency returns the duration of one store access.
func (d *disk) latency() int64 {
	if d.w.cfg.Steady {
		return 3 * ms * d.slow
	}
	return (ms/2 + d.w.rng.Int64N(8*ms)) * d.slow
}

// runOnStore runs f on the store on behalf of n, and then calls done on n. If the error wraps ErrUnavailable, f may still have
// run, completely or in part.
func (w *World) runOnStore(n *node, f func(ctx context.Context, b *blob.Bucket) error, done func(error)) {
	by, d := n.id(), w.disk
	w.sendRequest(n, "store", "store", func(s *node, answer func(any, error)) {
		w.runOnNode(s, s.incarnation, d.latency(), func() {
			err := f(context.Background(), d.bucket)
			w.checks.checkStoreChanges(w, by)
			answer(nil, err)
		})
	}, func(_ any, err error) { done(err) })
}

// storeAccessFunc is a function that runs f against the simulated store: either World.runOnStore or World.startStoreProcess.
type storeAccessFunc func(n *node, f func(ctx context.Context, b *blob.Bucket) error, done func(error))

// retryOnStore runs f through the given storeAccessFunc. It retries until f succeeds or fails permanently, or until the
// function active returns false. It treats the same errors as permanent as the real trainer does.
func (w *World) retryOnStore(n *node, active func() bool, how storeAccessFunc, f func(ctx context.Context, b *blob.Bucket) error, done func(error)) {
	wait := int64(20 * ms)
	var try func()
	try = func() {
		how(n, f, func(err error) {
			switch {
			case !active():
			case err == nil || errors.Is(err, tidemill.ErrExists) || errors.Is(err, tidemill.ErrConflict) ||
				errors.Is(err, tidemill.ErrInvalid) || errors.Is(err, tidemill.ErrCorrupt):
				done(err)
			default:
				w.runOnNode(n, n.incarnation, wait, func() {
					if active() {
						try()
					}
				})
				wait = min(2*wait, 600*ms)
			}
		})
	}
	try()
}

// isCommitRecord reports whether a blob is a record, which commits data, and not a data file that a record refers to.
func isCommitRecord(name string) bool { return strings.HasSuffix(name, ".json") }

var errNotFound = errors.New("no such object")

// put completes a write, subject to the active faults.
func (d *disk) put(name string, data []byte, create bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tries[name]++
	// The outcome depends only on the name and the attempt number, so the order of goroutines does not matter.
	h := fnv.New64a()
	_, _ = io.WriteString(h, name)
	luck := tidemill.Mix(h.Sum64() ^ d.tries[name]<<32 ^ d.w.cfg.Seed)
	switch {
	case d.full > 0:
		return fmt.Errorf("write %s: %w", name, tidemill.ErrFull)
	case d.partial > 0 && !isCommitRecord(name):
		return fmt.Errorf("write %s: %w", name, tidemill.ErrUnavailable)
	}
	if _, ok := d.objects[name]; ok && create {
		return errExists
	}
	fails := d.failing > 0 && luck%2 == 0
	if !fails || luck%4 == 0 {
		d.objects[name] = storedBlob{slices.Clone(data), d.lying == 0}
		d.created = append(d.created, name)
	}
	if fails {
		return fmt.Errorf("fsync %s: input/output error: %w", name, tidemill.ErrUnavailable)
	}
	return nil
}

var errExists = errors.New("an object with that name exists")

// takeChangedBlobNames returns the names created and deleted since the last call.
func (d *disk) takeChangedBlobNames() (created, deleted []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	created, deleted = d.created, d.deleted
	d.created, d.deleted = nil, nil
	slices.Sort(created)
	return created, deleted
}

// ErrorCode implements driver.Bucket.
func (d *disk) ErrorCode(err error) gcerrors.ErrorCode {
	switch {
	case errors.Is(err, errNotFound):
		return gcerrors.NotFound
	case errors.Is(err, errExists):
		return gcerrors.FailedPrecondition
	}
	return gcerrors.Unknown
}

// As implements driver.Bucket.
func (d *disk) As(any) bool { return false }

// ErrorAs implements driver.Bucket.
func (d *disk) ErrorAs(error, any) bool { return false }

// Close implements driver.Bucket.
func (d *disk) Close() error { return nil }

// Attributes implements driver.Bucket.
func (d *disk) Attributes(_ context.Context, name string) (*driver.Attributes, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	o, ok := d.objects[name]
	if !ok {
		return nil, errNotFound
	}
	return &driver.Attributes{Size: int64(len(o.data)), ModTime: d.now()}, nil
}

func (d *disk) now() time.Time { return time.UnixMicro(d.w.now) }

// ListPaged implements driver.Bucket. It returns all objects in one page.
func (d *disk) ListPaged(_ context.Context, opts *driver.ListOptions) (*driver.ListPage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	page := &driver.ListPage{}
	folders := map[string]bool{}
	for name, o := range d.objects {
		rest, ok := strings.CutPrefix(name, opts.Prefix)
		if !ok {
			continue
		}
		if i := strings.Index(rest, opts.Delimiter); opts.Delimiter != "" && i >= 0 {
			folders[opts.Prefix+rest[:i+len(opts.Delimiter)]] = true
			continue
		}
		page.Objects = append(page.Objects, &driver.ListObject{Key: name, Size: int64(len(o.data)), ModTime: d.now()})
	}
	for f := range folders {
		page.Objects = append(page.Objects, &driver.ListObject{Key: f, IsDir: true})
	}
	sort.Slice(page.Objects, func(i, k int) bool { return page.Objects[i].Key < page.Objects[k].Key })
	return page, nil
}

type diskReader struct {
	*bytes.Reader
	attrs driver.ReaderAttributes
}

func (r *diskReader) Close() error                         { return nil }
func (r *diskReader) Attributes() *driver.ReaderAttributes { return &r.attrs }
func (r *diskReader) As(any) bool                          { return false }

// NewRangeReader implements driver.Bucket.
func (d *disk) NewRangeReader(_ context.Context, name string, offset, length int64, _ *driver.ReaderOptions) (driver.Reader, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	o, ok := d.objects[name]
	if !ok {
		return nil, errNotFound
	}
	data := o.data[min(offset, int64(len(o.data))):]
	if length >= 0 {
		data = data[:min(length, int64(len(data)))]
	}
	return &diskReader{bytes.NewReader(data), driver.ReaderAttributes{Size: int64(len(o.data)), ModTime: d.now()}}, nil
}

type diskWriter struct {
	bytes.Buffer
	ctx    context.Context
	d      *disk
	name   string
	create bool
}

func (w *diskWriter) Close() error {
	if err := w.ctx.Err(); err != nil {
		return err
	}
	return w.d.put(w.name, w.Bytes(), w.create)
}

// NewTypedWriter implements driver.Bucket.
func (d *disk) NewTypedWriter(ctx context.Context, name, _ string, opts *driver.WriterOptions) (driver.Writer, error) {
	return &diskWriter{ctx: ctx, d: d, name: name, create: opts.IfNotExist}, nil
}

// Copy implements driver.Bucket.
func (d *disk) Copy(context.Context, string, string, *driver.CopyOptions) error {
	return fmt.Errorf("copy: %w", tidemill.ErrInvalid)
}

// Delete implements driver.Bucket.
func (d *disk) Delete(_ context.Context, name string, _ *driver.DeleteOptions) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.objects[name]; !ok {
		return errNotFound
	}
	delete(d.objects, name)
	d.deleted = append(d.deleted, name)
	return nil
}

// SignedURL implements driver.Bucket.
func (d *disk) SignedURL(context.Context, string, *driver.SignedURLOptions) (string, error) {
	return "", fmt.Errorf("signed URL: %w", tidemill.ErrInvalid)
}
