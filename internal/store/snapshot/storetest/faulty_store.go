package storetest

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/gcerrors"
)

// Faults selects the failures of a store from WithFaults. A test may change them at any time.
type Faults struct {
	// Download, if set, returns the number of bytes after which a download of the named blob breaks off, and its error. A nil
	// error leaves the download whole.
	Download atomic.Pointer[func(name string) (int64, error)]
	// RepeatWrites makes every create-only write succeed and then report that the blob exists. A client library does so when
	// it repeats a request whose response was lost.
	RepeatWrites atomic.Bool
	// Delete, if set, is called before the named blob is deleted. If it returns an error, the deletion fails with it.
	Delete atomic.Pointer[func(name string) error]
}

// BreakDownloads makes every download break off with err after n bytes.
func (f *Faults) BreakDownloads(n int64, err error) {
	f.Download.Store(new(func(string) (int64, error) { return n, err }))
}

// WithFaults returns a view of b that fails as the returned Faults say.
func WithFaults(t testing.TB, b *blob.Bucket) (*blob.Bucket, *Faults) {
	d := &faultyStore{b: b}
	view := blob.NewBucket(d)
	t.Cleanup(func() { _ = view.Close() })
	return view, &d.faults
}

// faultyStore implements the methods of driver.Bucket that Tidemill uses.
type faultyStore struct {
	driver.Bucket
	b      *blob.Bucket
	faults Faults
}

var errRepeated = errors.New("the blob exists")

func (s *faultyStore) ErrorCode(err error) gcerrors.ErrorCode {
	if errors.Is(err, errRepeated) {
		return gcerrors.FailedPrecondition
	}
	return gcerrors.Unknown
}

func (s *faultyStore) As(any) bool  { return false }
func (s *faultyStore) Close() error { return nil }

func (s *faultyStore) Delete(ctx context.Context, name string, _ *driver.DeleteOptions) error {
	if f := s.faults.Delete.Load(); f != nil {
		if err := (*f)(name); err != nil {
			return err
		}
	}
	return s.b.Delete(ctx, name)
}

func (s *faultyStore) Attributes(ctx context.Context, name string) (*driver.Attributes, error) {
	a, err := s.b.Attributes(ctx, name)
	if err != nil {
		return nil, err
	}
	return &driver.Attributes{Size: a.Size, ModTime: a.ModTime}, nil
}

func (s *faultyStore) ListPaged(ctx context.Context, opts *driver.ListOptions) (*driver.ListPage, error) {
	page := &driver.ListPage{}
	objects, listErr := s.b.List(&blob.ListOptions{Prefix: opts.Prefix, Delimiter: opts.Delimiter}).All(ctx)
	for o := range objects {
		page.Objects = append(page.Objects, &driver.ListObject{Key: o.Key, Size: o.Size, ModTime: o.ModTime, IsDir: o.IsDir})
	}
	return page, listErr()
}

func (s *faultyStore) NewRangeReader(ctx context.Context, name string, offset, length int64, _ *driver.ReaderOptions) (driver.Reader, error) {
	r, err := s.b.NewRangeReader(ctx, name, offset, length, nil)
	if err != nil {
		return nil, err
	}
	out := &faultyReader{r: r}
	if f := s.faults.Download.Load(); f != nil {
		out.left, out.err = (*f)(name)
	}
	return out, nil
}

type faultyReader struct {
	r    *blob.Reader
	left int64 // number of bytes before err
	err  error
}

func (r *faultyReader) Read(p []byte) (int, error) {
	if r.err == nil {
		return r.r.Read(p)
	}
	if r.left == 0 {
		return 0, r.err
	}
	n, err := r.r.Read(p[:min(int64(len(p)), r.left)])
	r.left -= int64(n)
	return n, err
}

func (r *faultyReader) Close() error { return r.r.Close() }
func (r *faultyReader) As(any) bool  { return false }
func (r *faultyReader) Attributes() *driver.ReaderAttributes {
	return &driver.ReaderAttributes{Size: r.r.Size(), ModTime: r.r.ModTime()}
}

func (s *faultyStore) NewTypedWriter(ctx context.Context, name, contentType string, opts *driver.WriterOptions) (driver.Writer, error) {
	w, err := s.b.NewWriter(ctx, name, &blob.WriterOptions{ContentType: contentType, IfNotExist: opts.IfNotExist})
	if err != nil {
		return nil, err
	}
	if opts.IfNotExist && s.faults.RepeatWrites.Load() {
		return repeatedWriter{w}, nil
	}
	return w, nil
}

type repeatedWriter struct{ io.WriteCloser }

func (w repeatedWriter) Close() error {
	if err := w.WriteCloser.Close(); err != nil {
		return err
	}
	return errRepeated
}
