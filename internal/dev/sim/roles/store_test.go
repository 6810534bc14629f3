package roles

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/blob/memblob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// store is a fault-injecting driver over an in-memory object store. Its accesses take time and can fail, and it can
// acknowledge writes that are not durable.
type store struct {
	in *blob.Bucket
	c  *cluster

	mu      sync.Mutex // guards the fields below
	slow    bool
	full    bool     // true while writes are refused
	failing bool     // true while half of all accesses return an error; half of those still take effect
	lying   bool     // true while writes are acknowledged without being durable
	unsafe  []string // names of the objects whose writes were acknowledged without being durable
	lied    bool     // true once a power cut has lost objects whose writes were acknowledged
}

func newStore(c *cluster) *store { return &store{in: memblob.OpenBucket(nil), c: c} }

// set calls f, which turns faults on or off, with mu held.
func (s *store) set(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// powerCut deletes, truncates or keeps each non-durable object at random.
func (s *store) powerCut(number func(int) int) {
	s.mu.Lock()
	lost := s.unsafe
	s.unsafe = nil
	s.lied = s.lied || len(lost) > 0
	s.mu.Unlock()
	slices.Sort(lost) // sort for a deterministic order, because several writers append to the list
	for _, name := range slices.Compact(lost) {
		data, err := s.in.ReadAll(context.Background(), name)
		if err != nil {
			continue // the object was deleted in the meantime
		}
		switch number(3) {
		case 0:
			err = s.in.Delete(context.Background(), name)
		case 1:
			err = s.in.WriteAll(context.Background(), name, data[:len(data)/2], nil)
		}
		if err != nil {
			s.c.t.Error(err)
		}
	}
}

func (s *store) hasLied() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lied
}

// access runs f subject to the active faults, which can delay it, skip it or make it report an error.
func (s *store) access(ctx context.Context, name string, writes bool, f func() error) error {
	d := s.c.delay() / 4
	s.mu.Lock()
	if s.slow {
		d *= 100
	}
	s.mu.Unlock()
	retry.Sleep(ctx, d)
	if err := ctx.Err(); err != nil {
		return err
	}
	s.mu.Lock()
	full, failing, lying := s.full && writes, s.failing && s.c.coinFlip(), s.lying && writes
	s.mu.Unlock()
	switch {
	case full:
		return fmt.Errorf("write %s: %w", name, tidemill.ErrFull)
	case failing && s.c.coinFlip():
		return fmt.Errorf("%s: input/output error: %w", name, tidemill.ErrUnavailable)
	}
	err := f()
	if err == nil && lying {
		s.set(func() { s.unsafe = append(s.unsafe, name) })
	}
	if failing {
		return fmt.Errorf("%s: no answer: %w", name, tidemill.ErrUnavailable)
	}
	return err
}

func (s *store) ErrorCode(err error) gcerrors.ErrorCode { return gcerrors.Code(err) }
func (s *store) As(any) bool                            { return false }
func (s *store) ErrorAs(error, any) bool                { return false }
func (s *store) Close() error                           { return s.in.Close() }

func (s *store) Attributes(ctx context.Context, name string) (out *driver.Attributes, err error) {
	err = s.access(ctx, name, false, func() error {
		a, err := s.in.Attributes(ctx, name)
		if err == nil {
			out = &driver.Attributes{ContentType: a.ContentType, ModTime: a.ModTime, Size: a.Size, MD5: a.MD5, ETag: a.ETag}
		}
		return err
	})
	return out, err
}

func (s *store) ListPaged(ctx context.Context, opts *driver.ListOptions) (*driver.ListPage, error) {
	page := &driver.ListPage{}
	err := s.access(ctx, "list "+opts.Prefix, false, func() error {
		for it := s.in.List(&blob.ListOptions{Prefix: opts.Prefix, Delimiter: opts.Delimiter}); ; {
			o, err := it.Next(ctx)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			page.Objects = append(page.Objects, &driver.ListObject{Key: o.Key, ModTime: o.ModTime, Size: o.Size, MD5: o.MD5, IsDir: o.IsDir})
		}
	})
	return page, err
}

type reader struct {
	*bytes.Reader
	attrs driver.ReaderAttributes
}

func (r *reader) Close() error                         { return nil }
func (r *reader) Attributes() *driver.ReaderAttributes { return &r.attrs }
func (r *reader) As(any) bool                          { return false }

func (s *store) NewRangeReader(ctx context.Context, name string, offset, length int64, _ *driver.ReaderOptions) (out driver.Reader, err error) {
	err = s.access(ctx, name, false, func() error {
		r, err := s.in.NewRangeReader(ctx, name, offset, length, nil)
		if err != nil {
			return err
		}
		defer r.Close()
		data, err := io.ReadAll(r)
		out = &reader{bytes.NewReader(data), driver.ReaderAttributes{ContentType: r.ContentType(), ModTime: r.ModTime(), Size: r.Size()}}
		return err
	})
	return out, err
}

type writer struct {
	bytes.Buffer
	ctx    context.Context
	s      *store
	name   string
	create bool
}

func (w *writer) Close() error {
	return w.s.access(w.ctx, w.name, true, func() error {
		return w.s.in.WriteAll(w.ctx, w.name, w.Bytes(), &blob.WriterOptions{IfNotExist: w.create})
	})
}

func (s *store) NewTypedWriter(ctx context.Context, name, _ string, opts *driver.WriterOptions) (driver.Writer, error) {
	return &writer{ctx: ctx, s: s, name: name, create: opts.IfNotExist}, nil
}

func (s *store) Copy(context.Context, string, string, *driver.CopyOptions) error {
	return errors.ErrUnsupported
}

func (s *store) Delete(ctx context.Context, name string, _ *driver.DeleteOptions) error {
	return s.access(ctx, name, true, func() error { return s.in.Delete(ctx, name) })
}

func (s *store) SignedURL(context.Context, string, *driver.SignedURLOptions) (string, error) {
	return "", errors.ErrUnsupported
}
