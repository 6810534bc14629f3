package cloudblob

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

const (
	// stallLimit is how long a request may make no progress.
	stallLimit = 10 * time.Second
	// The kernel accepts up to socketBytes of an upload at once, and their progress cannot be seen. An upload therefore also gets
	// the time that those bytes need at slowestUpload bytes per second.
	socketBytes   = 4 << 20
	slowestUpload = 128 << 10
)

// stallLimited is a transport that ends a request when it makes no progress. It reports a stall and a broken connection as
// a brokenRequestError, so that the client libraries repeat the request.
type stallLimited func(*http.Request) (*http.Response, error)

// RoundTrip implements http.RoundTripper.
func (send stallLimited) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, dog := retry.NewWatchdog(req.Context())
	guarded := req.WithContext(ctx)
	limit := stallLimit
	if req.Body != nil && req.Body != http.NoBody {
		guarded.Body = uploadBody{req.Body, dog}
		buffered := int64(socketBytes)
		if req.ContentLength > 0 {
			buffered = min(buffered, req.ContentLength)
		}
		limit += time.Duration(buffered) * time.Second / slowestUpload
	}
	var resp *http.Response
	err := dog.Guard(limit, func() (err error) {
		resp, err = send(guarded) //nolint:bodyclose // the caller closes the body
		return err
	})
	if err != nil {
		dog.Close()
		if errors.Is(err, tidemill.ErrUnavailable) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			err = brokenRequestError(err.Error())
		}
		return nil, err
	}
	// Google's library resumes a download for ever. A body that breaks before its first byte must count as a failed request.
	body := &responseBody{ReadCloser: resp.Body, req: req, dog: dog}
	peeked := bufio.NewReader(body)
	if _, err := peeked.Peek(1); err != nil && err != io.EOF {
		_ = body.Close()
		return nil, err
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{peeked, body}
	return resp, nil
}

// brokenRequestError describes a request that stalled or whose connection broke. It does not wrap the cause, because the
// libraries take a wrapped io.EOF for the end of a listing or a file.
type brokenRequestError string

func (e brokenRequestError) Error() string { return "the connection to the store failed: " + string(e) }

// Unwrap returns tidemill.ErrUnavailable.
func (brokenRequestError) Unwrap() error { return tidemill.ErrUnavailable }

// Temporary tells both client libraries to repeat the request.
func (brokenRequestError) Temporary() bool { return true }

// uploadBody reports each read of a request's body as progress.
type uploadBody struct {
	io.ReadCloser
	dog *retry.Watchdog
}

func (b uploadBody) Read(p []byte) (int, error) {
	b.dog.Progress()
	return b.ReadCloser.Read(p)
}

// responseBody limits the time of each read of a response's body.
type responseBody struct {
	io.ReadCloser
	req *http.Request
	dog *retry.Watchdog
}

func (b *responseBody) Read(p []byte) (n int, err error) {
	err = b.dog.Guard(stallLimit, func() error {
		n, err = b.ReadCloser.Read(p)
		return err
	})
	if err != nil && err != io.EOF && b.req.Context().Err() == nil {
		err = brokenRequestError(err.Error())
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.dog.Close()
	return b.ReadCloser.Close()
}
