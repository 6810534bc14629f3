package sim

import (
	"context"
	"fmt"
	"iter"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
)

// storeProcess runs code on the store one access at a time, interleaved with all other simulated events. An access can be
// lost, delayed, or carried out without a reply. The code must not use the bucket from other goroutines.
type storeProcess struct {
	*disk
	yield func(func()) bool
	gone  bool  // true once the simulation has stopped this process
	lost  error // error of the last access if it got no reply; otherwise nil
}

var errGone = fmt.Errorf("the process has ended: %w", tidemill.ErrUnavailable)

// startStoreProcess runs f on the store on behalf of n, one access at a time, and then calls done on n.
func (w *World) startStoreProcess(n *node, f func(ctx context.Context, b *blob.Bucket) error, done func(error)) {
	by, incarnation := n.id(), n.incarnation
	p := &storeProcess{disk: w.disk}
	var result error
	next, stop := iter.Pull(func(yield func(func()) bool) {
		p.yield = yield
		b := blob.NewBucket(p)
		result = f(context.Background(), b)
		_ = b.Close()
	})
	w.processes = append(w.processes, stop)
	var step func()
	step = func() {
		access, more := next()
		if !more {
			done(result)
			return
		}
		w.sendRequest(n, "store", "store", func(s *node, answer func(any, error)) {
			w.runOnNode(s, s.incarnation, w.disk.latency()/4, func() { // use a quarter of the latency, because real accesses partly overlap
				access()
				w.checks.checkStoreChanges(w, by)
				answer(nil, nil)
			})
		}, func(_ any, err error) {
			p.lost = err
			step()
		})
	}
	w.runOnNode(n, incarnation, 0, step)
}

// awaitStoreAccess suspends the process until the simulator carries out f, and returns the result.
func (p *storeProcess) awaitStoreAccess(f func() error) error {
	if p.gone {
		return errGone
	}
	var err error
	if !p.yield(func() { err = f() }) {
		p.gone = true
		return errGone
	}
	if p.lost != nil {
		return p.lost
	}
	return err
}

// ErrorCode implements driver.Bucket.
func (p *storeProcess) ErrorCode(err error) gcerrors.ErrorCode { return p.disk.ErrorCode(err) }

// Attributes implements driver.Bucket.
func (p *storeProcess) Attributes(ctx context.Context, name string) (a *driver.Attributes, err error) {
	err = p.awaitStoreAccess(func() (err error) { a, err = p.disk.Attributes(ctx, name); return err })
	return a, err
}

// ListPaged implements driver.Bucket.
func (p *storeProcess) ListPaged(ctx context.Context, opts *driver.ListOptions) (page *driver.ListPage, err error) {
	err = p.awaitStoreAccess(func() (err error) { page, err = p.disk.ListPaged(ctx, opts); return err })
	return page, err
}

// NewRangeReader implements driver.Bucket.
func (p *storeProcess) NewRangeReader(ctx context.Context, name string, offset, length int64, opts *driver.ReaderOptions) (r driver.Reader, err error) {
	err = p.awaitStoreAccess(func() (err error) { r, err = p.disk.NewRangeReader(ctx, name, offset, length, opts); return err })
	return r, err
}

// NewTypedWriter implements driver.Bucket.
func (p *storeProcess) NewTypedWriter(ctx context.Context, name, _ string, opts *driver.WriterOptions) (driver.Writer, error) {
	return &storeProcessWriter{diskWriter{ctx: ctx, d: p.disk, name: name, create: opts.IfNotExist}, p}, nil
}

type storeProcessWriter struct {
	diskWriter
	p *storeProcess
}

func (w *storeProcessWriter) Close() error { return w.p.awaitStoreAccess(w.diskWriter.Close) }

// Delete implements driver.Bucket.
func (p *storeProcess) Delete(ctx context.Context, name string, opts *driver.DeleteOptions) error {
	return p.awaitStoreAccess(func() error { return p.disk.Delete(ctx, name, opts) })
}
