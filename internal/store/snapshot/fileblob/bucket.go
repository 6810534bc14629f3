package fileblob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"gocloud.dev/blob/driver"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/system/uncached"
)

const contentType = "application/octet-stream"

// bucket is a driver.Bucket over a directory.
type bucket struct {
	root   string // absolute path of the store's directory
	files  fileSystem
	unlock func() error // releases the directory lock; nil if the bucket is read-only

	crowded diskspace.NearlyFullFunc // reports whether the disk is nearly full; nil if unknown

	temps  atomic.Uint64 // counter for the names of temporary files
	recent pageCacheEvictor

	// folders is read-locked while a write creates directories and publishes its file. It is write-locked while a
	// delete removes empty directories.
	folders sync.RWMutex

	mu sync.Mutex
	// durable is the set of directories whose entries in their parents are known to be synced.
	durable map[string]bool
	// pending holds the names that are being published or deleted and are not yet synced. Other operations on such a
	// name wait until its channel is closed.
	pending map[string]chan struct{}
}

func newBucket(root string, f fileSystem, unlock func() error) *bucket {
	return &bucket{root: root, files: f, unlock: unlock, pending: map[string]chan struct{}{}, durable: map[string]bool{root: true}}
}

// path returns the file path of a blob. name must have passed checkName.
func (b *bucket) path(name string) string { return filepath.Join(b.root, filepath.FromSlash(name)) }

// waitForPendingWrite waits until any write of name that is in progress has become durable or has failed.
func (b *bucket) waitForPendingWrite(ctx context.Context, name string) error {
	for {
		b.mu.Lock()
		wait := b.pending[name]
		b.mu.Unlock()
		if wait == nil {
			return nil
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// lockBlobName gives the caller the exclusive right to publish or delete name, until it calls release.
func (b *bucket) lockBlobName(ctx context.Context, name string) (release func(), err error) {
	for {
		b.mu.Lock()
		wait := b.pending[name]
		if wait == nil {
			done := make(chan struct{})
			b.pending[name] = done
			b.mu.Unlock()
			return func() {
				b.mu.Lock()
				delete(b.pending, name)
				b.mu.Unlock()
				close(done)
			}, nil
		}
		b.mu.Unlock()
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// stat returns a blob's file information, after waiting for any pending write. For a directory it returns
// tidemill.ErrNotFound.
func (b *bucket) stat(ctx context.Context, name string) (fs.FileInfo, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	if err := b.waitForPendingWrite(ctx, name); err != nil {
		return nil, err
	}
	info, err := os.Stat(b.path(name))
	if err != nil {
		return nil, errorKind(err)
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%w: a folder has that name", tidemill.ErrNotFound)
	}
	return info, nil
}

func (b *bucket) Attributes(ctx context.Context, name string) (*driver.Attributes, error) {
	info, err := b.stat(ctx, name)
	if err != nil {
		return nil, err
	}
	return &driver.Attributes{ContentType: contentType, ModTime: info.ModTime(), Size: info.Size(), ETag: etag(info)}, nil
}

func etag(info fs.FileInfo) string {
	return fmt.Sprintf("\"%x-%x\"", info.ModTime().UnixNano(), info.Size())
}

func (b *bucket) NewRangeReader(ctx context.Context, name string, offset, length int64, opts *driver.ReaderOptions) (driver.Reader, error) {
	if _, err := b.stat(ctx, name); err != nil {
		return nil, err
	}
	f, err := os.Open(b.path(name))
	if err != nil {
		return nil, errorKind(err)
	}
	// Stat the open file, so that the size matches the bytes even if the name is replaced.
	info, err := f.Stat()
	if err == nil && opts.BeforeRead != nil {
		err = opts.BeforeRead(func(any) bool { return false })
	}
	if err != nil {
		f.Close()
		return nil, errorKind(err)
	}
	if length < 0 {
		length = max(0, info.Size()-offset)
	}
	return &reader{Reader: io.NewSectionReader(uncached.File{File: f}, offset, length), f: f,
		attrs: driver.ReaderAttributes{ContentType: contentType, ModTime: info.ModTime(), Size: info.Size()}}, nil
}

type reader struct {
	io.Reader
	f     *os.File
	attrs driver.ReaderAttributes
}

func (r *reader) Close() error                         { return r.f.Close() }
func (r *reader) Attributes() *driver.ReaderAttributes { return &r.attrs }
func (r *reader) As(any) bool                          { return false }

func (b *bucket) Delete(ctx context.Context, name string, opts *driver.DeleteOptions) error {
	if b.unlock == nil {
		return errReadOnly
	}
	if _, err := b.stat(ctx, name); err != nil {
		return err
	}
	if opts.BeforeDelete != nil {
		if err := opts.BeforeDelete(func(any) bool { return false }); err != nil {
			return err
		}
	}
	release, err := b.lockBlobName(ctx, name)
	if err != nil {
		return err
	}
	defer release()
	if err := os.Remove(b.path(name)); err != nil {
		return errorKind(err)
	}
	parent := filepath.Dir(b.path(name))
	if err := b.files.syncDir(parent); err != nil {
		return errorKind(err)
	}
	// Remove directories that have become empty. The removal is not synced, because an empty directory that reappears
	// after a power failure is harmless.
	b.folders.Lock()
	defer b.folders.Unlock()
	for ; parent != b.root; parent = filepath.Dir(parent) {
		if os.Remove(parent) != nil {
			break
		}
		b.mu.Lock()
		delete(b.durable, parent)
		b.mu.Unlock()
	}
	return nil
}

func (b *bucket) Copy(ctx context.Context, dst, src string, opts *driver.CopyOptions) error {
	r, err := b.NewRangeReader(ctx, src, 0, -1, &driver.ReaderOptions{})
	if err != nil {
		return err
	}
	defer r.Close()
	if opts.BeforeCopy != nil {
		if err := opts.BeforeCopy(func(any) bool { return false }); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, err := b.NewTypedWriter(ctx, dst, contentType, &driver.WriterOptions{})
	if err != nil {
		return err
	}
	if _, err := io.Copy(w, r); err != nil {
		cancel()
		_ = w.Close()
		return err
	}
	return w.Close()
}

// defaultPage is the default number of blobs in a page of a listing.
const defaultPage = 1000

func (b *bucket) ListPaged(ctx context.Context, opts *driver.ListOptions) (*driver.ListPage, error) {
	if opts.BeforeList != nil {
		if err := opts.BeforeList(func(any) bool { return false }); err != nil {
			return nil, err
		}
	}
	size := opts.PageSize
	if size <= 0 {
		size = defaultPage
	}
	l := lister{b: b, ctx: ctx, opts: opts, after: string(opts.PageToken), seen: map[string]bool{}, limit: size + 1}
	// Only the deepest directory in the prefix can contain matching blobs.
	folder := ""
	if i := strings.LastIndexByte(opts.Prefix, '/'); i >= 0 {
		folder = opts.Prefix[:i]
		if err := checkName(folder); err != nil {
			return &driver.ListPage{}, nil // an invalid prefix matches no blob
		}
	}
	if err := l.walk(folder); err != nil && err != errEnough {
		return nil, err
	}
	page := &driver.ListPage{}
	if len(l.objects) > size {
		l.objects = l.objects[:size]
		page.NextPageToken = []byte(l.objects[size-1].Key)
	}
	for _, o := range l.objects {
		if !o.IsDir {
			info, err := b.stat(ctx, o.Key)
			if errors.Is(err, tidemill.ErrNotFound) {
				continue // the blob was deleted since the walk, or its write failed
			}
			if err != nil {
				return nil, err
			}
			o.ModTime, o.Size = info.ModTime(), info.Size()
		}
		page.Objects = append(page.Objects, o)
	}
	return page, nil
}

// lister collects the objects for one ListPaged call, starting after a given name.
type lister struct {
	b       *bucket
	ctx     context.Context // context of the ListPaged call
	opts    *driver.ListOptions
	after   string
	seen    map[string]bool // common prefixes that are already in the result
	limit   int             // number of objects at which the walk stops
	objects []*driver.ListObject
}

// errEnough stops a walk that has collected enough objects.
var errEnough = errors.New("enough")

// walk adds the blobs in a directory, in name order. It descends only into the directories that the page covers, so
// listing one page of a large store is cheap.
func (l *lister) walk(folder string) error {
	if err := l.ctx.Err(); err != nil {
		return err
	}
	entries, err := os.ReadDir(l.b.path(folder))
	if isAbsent(err) {
		return nil
	}
	if err != nil {
		return errorKind(err)
	}
	// Sort each directory by its name with a trailing slash, as blob names sort: "a-b" comes before "a/b".
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(nameWithSlashIfDir(a), nameWithSlashIfDir(b)) })
	for _, e := range entries {
		if len(l.objects) >= l.limit {
			return errEnough
		}
		name := e.Name()
		if folder != "" {
			name = folder + "/" + name
		}
		if checkName(name) != nil {
			continue // skip reserved names, and files that this package cannot have written
		}
		if !e.IsDir() {
			l.addIfMatching(name)
			continue
		}
		below := name + "/"
		switch {
		case !strings.HasPrefix(below, l.opts.Prefix) && !strings.HasPrefix(l.opts.Prefix, below):
		case below < l.after && !strings.HasPrefix(l.after, below): // earlier pages covered the whole directory
		case l.opts.Delimiter == "/" && len(below) > len(l.opts.Prefix):
			// The delimiter collapses the directory into one entry, which is listed only if the directory contains a
			// file.
			if l.after < below && l.containsAnyFile(name) {
				l.objects = append(l.objects, &driver.ListObject{Key: below, IsDir: true})
			}
		default:
			if err := l.walk(name); err != nil {
				return err
			}
		}
	}
	return nil
}

func nameWithSlashIfDir(e fs.DirEntry) string {
	if e.IsDir() {
		return e.Name() + "/"
	}
	return e.Name()
}

// isAbsent reports whether an error of the file system proves that a directory does not exist.
func isAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ENAMETOOLONG)
}

// containsAnyFile reports whether a directory may contain a file at any depth. A failed write can leave empty directories behind.
// A directory that cannot be read does not count as empty.
func (l *lister) containsAnyFile(folder string) bool {
	found := false
	_ = filepath.WalkDir(l.b.path(folder), func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() || err != nil && !isAbsent(err) {
			found = true
			return fs.SkipAll
		}
		return nil
	})
	return found
}

func (l *lister) addIfMatching(name string) {
	rest, ok := strings.CutPrefix(name, l.opts.Prefix)
	if !ok {
		return
	}
	if l.opts.Delimiter != "" {
		if i := strings.Index(rest, l.opts.Delimiter); i >= 0 {
			dir := l.opts.Prefix + rest[:i+len(l.opts.Delimiter)]
			if l.after < dir && !l.seen[dir] {
				l.seen[dir] = true
				l.objects = append(l.objects, &driver.ListObject{Key: dir, IsDir: true})
			}
			return
		}
	}
	if name > l.after {
		l.objects = append(l.objects, &driver.ListObject{Key: name})
	}
}

func (b *bucket) SignedURL(context.Context, string, *driver.SignedURLOptions) (string, error) {
	return "", errUnsupported
}

// As implements driver.Bucket. If Options.Crowded was set, it stores that function, which reports whether the disk is
// nearly full, in a *diskspace.NearlyFullFunc.
func (b *bucket) As(i any) bool {
	if self, ok := i.(**bucket); ok {
		*self = b
		return true
	}
	crowded, ok := i.(*diskspace.NearlyFullFunc)
	if !ok || b.crowded == nil {
		return false
	}
	*crowded = b.crowded
	return true
}

func (b *bucket) ErrorAs(error, any) bool { return false }

func (b *bucket) ErrorCode(err error) gcerrors.ErrorCode {
	switch {
	case errors.Is(err, errUnsupported):
		return gcerrors.Unimplemented
	case errors.Is(err, tidemill.ErrNotFound):
		return gcerrors.NotFound
	case errors.Is(err, tidemill.ErrExists):
		return gcerrors.FailedPrecondition
	case errors.Is(err, tidemill.ErrInvalid):
		return gcerrors.InvalidArgument
	case errors.Is(err, tidemill.ErrDenied):
		return gcerrors.PermissionDenied
	case errors.Is(err, tidemill.ErrFull):
		return gcerrors.ResourceExhausted
	default:
		return gcerrors.Unknown
	}
}

var (
	errUnsupported = fmt.Errorf("%w: a store in a directory does not support this feature", tidemill.ErrInvalid)
	errReadOnly    = fmt.Errorf("%w: the store was opened read-only", tidemill.ErrDenied)
)

// Close unlocks the directory. Writers that are still open fail.
func (b *bucket) Close() error {
	if b.unlock == nil {
		return nil
	}
	return b.unlock()
}
