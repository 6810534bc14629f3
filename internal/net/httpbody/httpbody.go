// Package httpbody reads the bodies of HTTP requests, within limits on their size, their rate and the memory of all requests together.
// It also disconnects clients that stall.
package httpbody

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// DefaultMax limits one body after decompression, and DefaultTotal limits all bodies in memory together. Both are in
// bytes.
const (
	DefaultMax   = 64 << 20
	DefaultTotal = 8 * DefaultMax
)

// maxZstdWindow limits the memory that a zstd stream may ask of its decoder, in bytes. RFC 9659 sets this limit for HTTP.
const maxZstdWindow = 8 << 20

// ErrSlow is the error for a body that arrives more slowly than rpc.BodyRate.
var ErrSlow = fmt.Errorf("the body came too slowly: %w", tidemill.ErrInvalid)

// TooLargeError is the error for a body that exceeds a limit. Its value is that limit in bytes.
type TooLargeError int64

func (e TooLargeError) Error() string {
	return fmt.Sprintf("the body is too large: the limit is %d bytes after decompression (send fewer rows in a request)", int64(e))
}

// Unwrap returns tidemill.ErrInvalid.
func (TooLargeError) Unwrap() error { return tidemill.ErrInvalid }

// A RequestMemoryTracker tracks one request's use of the memory that all requests share. The first rpc.SmallBody bytes are not
// charged, so that large requests cannot block small ones.
type RequestMemoryTracker struct {
	all     *rpc.Bodies
	n, held int64
}

// NewRequestMemoryTracker returns an empty account. The caller releases it.
func NewRequestMemoryTracker(all *rpc.Bodies) RequestMemoryTracker {
	return RequestMemoryTracker{all: all}
}

// Bytes returns the number of bytes counted so far.
func (a *RequestMemoryTracker) Bytes() int64 { return a.n }

// Add counts n more bytes. It returns tidemill.ErrUnavailable if all requests together exceed the memory limit.
func (a *RequestMemoryTracker) Add(n int64) error {
	a.n += n
	more := a.n - rpc.SmallBody - a.held
	if more <= 0 {
		return nil
	}
	a.held += more
	return a.all.Add(more)
}

// Release returns the account's bytes to the shared limit.
func (a *RequestMemoryTracker) Release() {
	if a.held > 0 {
		_ = a.all.Add(-a.held) // a negative Add never fails
		a.held = 0
	}
}

// memoryChargedBody charges the bytes that it reads to an RequestMemoryTracker, and fails when the shared memory limit is exceeded.
type memoryChargedBody struct {
	io.Reader
	*RequestMemoryTracker
}

func (h *memoryChargedBody) Read(p []byte) (int, error) {
	n, err := h.Reader.Read(p)
	if full := h.Add(int64(n)); full != nil {
		return n, full
	}
	return n, err
}

// minRateBody enforces a minimum transfer rate on a request body. Its read deadline moves forward with each byte
// received.
type minRateBody struct {
	io.Reader
	setDeadline func(time.Time) error // sets the connection's read deadline
	start       time.Time
	n           int64
}

func (b *minRateBody) Read(p []byte) (int, error) {
	if err := b.setDeadline(b.start.Add(rpc.BodyGrace + time.Duration(b.n)*time.Second/rpc.BodyRate)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	n, err := b.Reader.Read(p)
	b.n += int64(n)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = ErrSlow
	case err == io.EOF: // until then the deadline stays, because the server reads what the handler leaves
		_ = b.setDeadline(time.Time{}) // if deadlines are unsupported, there is none to clear
	}
	return n, err
}

// Read returns a request's body, decompressed, and charges its size to the given RequestMemoryTracker. It refuses a body of more
// than limit bytes.
func Read(w http.ResponseWriter, r *http.Request, limit int64, held *RequestMemoryTracker) ([]byte, error) {
	if r.ContentLength > limit {
		return nil, TooLargeError(limit)
	}
	var in io.Reader = &minRateBody{Reader: http.MaxBytesReader(w, r.Body, limit), setDeadline: http.NewResponseController(w).SetReadDeadline, start: time.Now()}
	encoding := strings.ToLower(strings.TrimSpace(strings.Join(r.Header.Values("Content-Encoding"), ",")))
	switch encoding {
	case "", "identity":
	case "gzip", "x-gzip":
		z, err := gzip.NewReader(in)
		if err != nil {
			return nil, translateReadError(err, encoding)
		}
		defer z.Close()
		in = z
	case "deflate":
		z, err := zlib.NewReader(in)
		if err != nil {
			return nil, translateReadError(err, encoding)
		}
		defer z.Close()
		in = z
	case "zstd":
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
		if err != nil {
			return nil, translateReadError(err, encoding)
		}
		defer z.Close()
		in = z
	default:
		return nil, tidemill.Invalid("unsupported content encoding %.80q", "use gzip, deflate, zstd or none", encoding)
	}
	data, err := readAll(&memoryChargedBody{io.LimitReader(in, limit+1), held}, r.ContentLength)
	if err != nil {
		return nil, translateReadError(err, encoding)
	}
	if int64(len(data)) > limit {
		return nil, TooLargeError(limit)
	}
	return data, nil
}

// readAll is like io.ReadAll for a body of known length. It allocates up to a megabyte in advance, to avoid copies as
// the buffer grows.
func readAll(r io.Reader, length int64) ([]byte, error) {
	var b bytes.Buffer
	b.Grow(int(min(max(length, 0), 1<<20)) + bytes.MinRead)
	_, err := b.ReadFrom(r)
	return b.Bytes(), err
}

func translateReadError(err error, encoding string) error {
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return TooLargeError(large.Limit)
	case errors.Is(err, tidemill.ErrUnavailable), errors.Is(err, ErrSlow):
		return err
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return tidemill.Invalid("the body's zstd window is larger than %d bytes", "compress at level 19 or lower, without --long", maxZstdWindow)
	case encoding != "":
		return tidemill.Invalid("the body is not a complete %s stream", "", encoding)
	}
	return tidemill.Invalid("the body ends early", "")
}
