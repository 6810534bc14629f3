package file

import (
	"io"
	"time"
)

// A pipeReader reads ahead from a pipe in its own goroutine, so that a read can time out. The goroutine ends at the end of
// the pipe, or after its first read following Close.
type pipeReader struct {
	parts  chan pipeReadResult
	closed chan struct{}
	rest   pipeReadResult // unread remainder of the last part received
}

type pipeReadResult struct {
	b   []byte
	err error
}

func newPipeReader(r io.Reader) *pipeReader {
	f := &pipeReader{parts: make(chan pipeReadResult), closed: make(chan struct{})}
	go func() {
		for {
			p := pipeReadResult{b: make([]byte, 64<<10)}
			n, err := r.Read(p.b)
			p.b, p.err = p.b[:n], err
			select {
			case f.parts <- p:
			case <-f.closed:
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return f
}

// readWithTimeout reads from the pipe with a timeout. If the timer channel fires before data arrives, it reads nothing and
// sets the result late to true.
func (f *pipeReader) readWithTimeout(p []byte, fires <-chan time.Time) (n int, err error, late bool) {
	if len(f.rest.b) == 0 && f.rest.err == nil {
		select {
		case f.rest = <-f.parts:
		case <-f.closed:
			return 0, io.ErrClosedPipe, false
		case <-fires:
			return 0, nil, true
		}
	}
	n = copy(p, f.rest.b)
	if f.rest.b = f.rest.b[n:]; len(f.rest.b) == 0 {
		err = f.rest.err
	}
	return n, err, false
}

func (f *pipeReader) Read(p []byte) (int, error) {
	n, err, _ := f.readWithTimeout(p, nil)
	return n, err
}

func (f *pipeReader) Close() error {
	close(f.closed)
	return nil
}
