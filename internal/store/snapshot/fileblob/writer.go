package fileblob

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"gocloud.dev/blob/driver"

	"github.com/tidemill/tidemill"
)

func (b *bucket) NewTypedWriter(ctx context.Context, name, _ string, opts *driver.WriterOptions) (driver.Writer, error) {
	if b.unlock == nil {
		return nil, errReadOnly
	}
	if err := checkName(name); err != nil {
		return nil, err
	}
	if len(opts.Metadata) > 0 || opts.CacheControl != "" || opts.ContentDisposition != "" || opts.ContentEncoding != "" || opts.ContentLanguage != "" {
		return nil, errUnsupported
	}
	temp := filepath.Join(b.root, tempName, strconv.FormatUint(b.temps.Add(1), 10)+"-"+strconv.Itoa(os.Getpid()))
	f, err := b.files.create(temp)
	if err != nil {
		return nil, errorKind(err)
	}
	w := &writer{ctx: ctx, b: b, name: name, temp: temp, f: f, createOnly: opts.IfNotExist}
	if opts.BeforeWrite != nil {
		if err := opts.BeforeWrite(func(any) bool { return false }); err != nil {
			w.discard(err)
			return nil, err
		}
	}
	return w, nil
}

// writer writes a blob to a temporary file, which Close publishes under the blob's name.
type writer struct {
	ctx        context.Context // context of the write; cancelling it aborts the write, as driver.Bucket requires
	b          *bucket
	name, temp string
	f          writableFile
	createOnly bool
	bytes      int64
	err        error // first error; once it is set, the blob is not published
}

func (w *writer) Write(p []byte) (int, error) {
	if w.err == nil {
		w.err = w.ctx.Err()
	}
	if w.err != nil {
		return 0, w.err
	}
	n, err := w.f.Write(p)
	w.bytes += int64(n)
	if err != nil {
		// Clean up now, because blob.Writer does not always call Close after a failed write.
		w.discard(errorKind(err))
	}
	return n, w.err
}

// discard aborts the write with the error err and removes the temporary file.
func (w *writer) discard(err error) {
	w.err = err
	_ = w.f.Close()
	_ = os.Remove(w.temp)
}

// Close publishes the blob. The blob becomes visible only if it is complete and durable.
func (w *writer) Close() error {
	if w.err == nil {
		w.err = w.ctx.Err()
	}
	if w.err == nil {
		if err := w.f.Sync(); err != nil {
			w.err = errorKind(err)
		}
	}
	if w.err != nil {
		w.discard(w.err)
		return w.err
	}
	if err := w.f.Close(); err != nil {
		w.discard(errorKind(err))
		return w.err
	}
	w.err = w.commitBlob()
	_ = os.Remove(w.temp)
	if w.err == nil {
		for _, old := range w.b.recent.add(w.b.path(w.name), w.bytes) {
			uncache(old.path)
		}
	}
	return w.err
}

func (w *writer) commitBlob() error {
	release, err := w.b.lockBlobName(w.ctx, w.name)
	if err != nil {
		return err
	}
	defer release()
	w.b.folders.RLock()
	defer w.b.folders.RUnlock()

	path := w.b.path(w.name)
	parent := filepath.Dir(path)
	if err := w.b.makeFolder(parent); err != nil {
		return err
	}
	if !w.createOnly {
		return w.renameOverBlob(path, parent)
	}
	if err := w.b.files.link(w.temp, path); err != nil {
		if errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%w: blob %s", tidemill.ErrExists, w.name)
		}
		return errorKind(err)
	}
	if err := w.b.files.syncDir(parent); err != nil {
		// Readers wait until this write releases the name, so none has seen the blob and it is safe to remove.
		return errors.Join(errorKind(err), errorWithoutPath(os.Remove(path)))
	}
	return nil
}

// renameOverBlob renames the temporary file over the blob. If the directory cannot be synced, it restores the old file, so
// that the failed write has no visible effect.
func (w *writer) renameOverBlob(path, parent string) error {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return fmt.Errorf("%w: blob %s: there are blobs below that name", tidemill.ErrInvalid, w.name)
	}
	old := w.temp + "-old"
	defer os.Remove(old)
	had := os.Link(path, old) == nil
	if err := w.b.files.rename(w.temp, path); err != nil {
		return errorKind(err)
	}
	err := w.b.files.syncDir(parent)
	if err == nil {
		return nil
	}
	if had {
		return errors.Join(errorKind(err), errorWithoutPath(os.Rename(old, path)))
	}
	return errors.Join(errorKind(err), errorWithoutPath(os.Remove(path)))
}

func errorWithoutPath(err error) error {
	if err == nil {
		return nil
	}
	return errorKind(err)
}

// makeFolder creates a directory and its parents. Each one is made durable before anything is created in it.
func (b *bucket) makeFolder(path string) error {
	b.mu.Lock()
	durable := b.durable[path]
	b.mu.Unlock()
	if durable {
		return nil
	}
	if err := b.makeFolder(filepath.Dir(path)); err != nil {
		return err
	}
	err := b.files.mkdir(path)
	if errors.Is(err, fs.ErrExist) {
		info, statErr := os.Stat(path)
		if err = statErr; err == nil && !info.IsDir() {
			return fmt.Errorf("%w: a folder in the name is an existing blob", tidemill.ErrInvalid)
		}
	}
	if err == nil {
		// Sync even if the directory already existed, because its creator may not have synced it yet.
		err = b.files.syncDir(filepath.Dir(path))
	}
	if err != nil {
		return errorKind(err)
	}
	b.mu.Lock()
	b.durable[path] = true
	b.mu.Unlock()
	return nil
}
