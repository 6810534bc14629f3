// Package httpbody reads the bodies of HTTP requests, within limits on their size, their rate and the memory of all requests together.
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

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rpc"
)

// Default limits in bytes: of one body after decompression, and of all bodies in memory.
const (
	DefaultMax   = 64 << 20
	DefaultTotal = 8 * DefaultMax
)

// Errors for a body that exceeds its limit, and for one that arrives more slowly than rpc.BodyRate.
var (
	ErrTooLarge = fmt.Errorf("the body is too large: %w", tidemill.ErrInvalid)
	ErrSlow     = fmt.Errorf("the body came too slowly: %w", tidemill.ErrInvalid)
)

// Account counts one request's part of the memory that all requests share. The first rpc.SmallBody bytes are free, so that small requests
// are answered however large the others are.
type Account struct {
	all     *rpc.Bodies
	n, held int64
}

// NewAccount returns an empty account. The caller releases it.
func NewAccount(all *rpc.Bodies) Account { return Account{all: all} }

// Bytes returns the number of bytes counted so far.
func (a *Account) Bytes() int64 { return a.n }

// Add counts n more bytes. It returns tidemill.ErrUnavailable if all requests together have too many.
func (a *Account) Add(n int64) error {
	a.n += n
	more := a.n - rpc.SmallBody - a.held
	if more <= 0 {
		return nil
	}
	a.held += more
	return a.all.Add(more)
}

// Release gives the bytes back.
func (a *Account) Release() {
	if a.held > 0 {
		_ = a.all.Add(-a.held) // giving back never fails
		a.held = 0
	}
}

// heldBody counts the bytes of a body, and refuses to read on when all bodies have too many.
type heldBody struct {
	io.Reader
	*Account
}

func (h *heldBody) Read(p []byte) (int, error) {
	n, err := h.Reader.Read(p)
	if full := h.Add(int64(n)); full != nil {
		return n, full
	}
	return n, err
}

// steadyBody is a body as it comes from the client, which gets the less time the less of it has come.
type steadyBody struct {
	io.Reader
	within func(time.Time) error // sets the deadline of reads
	start  time.Time
	n      int64
}

func (b *steadyBody) Read(p []byte) (int, error) {
	if err := b.within(b.start.Add(rpc.BodyGrace + time.Duration(b.n)*time.Second/rpc.BodyRate)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	n, err := b.Reader.Read(p)
	b.n += int64(n)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = ErrSlow
	}
	return n, err
}

// Read returns a request's body, decompressed, and counts it in held. It refuses a body of more than limit bytes.
func Read(w http.ResponseWriter, r *http.Request, limit int64, held *Account) ([]byte, error) {
	if r.ContentLength > limit {
		return nil, ErrTooLarge
	}
	within := http.NewResponseController(w).SetReadDeadline
	defer within(time.Time{}) //nolint:errcheck // where it is not supported there was none
	var in io.Reader = &steadyBody{Reader: http.MaxBytesReader(w, r.Body, limit), within: within, start: time.Now()}
	encoding := strings.ToLower(strings.TrimSpace(strings.Join(r.Header.Values("Content-Encoding"), ",")))
	switch encoding {
	case "", "identity":
	case "gzip":
		z, err := gzip.NewReader(in)
		if err != nil {
			return nil, bodyError(err, encoding)
		}
		defer z.Close()
		in = z
	case "deflate":
		z, err := zlib.NewReader(in)
		if err != nil {
			return nil, bodyError(err, encoding)
		}
		defer z.Close()
		in = z
	default:
		return nil, tidemill.Invalid("content encoding %.80q", "gzip, deflate or none", encoding)
	}
	data, err := readAll(&heldBody{io.LimitReader(in, limit+1), held}, r.ContentLength)
	if err != nil {
		return nil, bodyError(err, encoding)
	}
	if int64(len(data)) > limit {
		return nil, ErrTooLarge
	}
	return data, nil
}

// readAll is io.ReadAll for a body that says how long it is: up to a megabyte it has its memory at once, without copies that are thrown away.
func readAll(r io.Reader, length int64) ([]byte, error) {
	var b bytes.Buffer
	b.Grow(int(min(max(length, 0), 1<<20)) + bytes.MinRead)
	_, err := b.ReadFrom(r)
	return b.Bytes(), err
}

func bodyError(err error, encoding string) error {
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return ErrTooLarge
	case errors.Is(err, tidemill.ErrUnavailable), errors.Is(err, ErrSlow):
		return err
	case encoding != "":
		return tidemill.Invalid("the body is no whole %s stream", "", encoding)
	}
	return tidemill.Invalid("the body ends early", "")
}
