package serving

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rpc"
)

// errTooLarge is a body beyond Config.MaxBody, errSlow one that came below the least rate.
var (
	errTooLarge = fmt.Errorf("the body is too large: %w", tidemill.ErrInvalid)
	errSlow     = fmt.Errorf("the body came too slowly: %w", tidemill.ErrInvalid)
)

// Body reads a request's body, decompressed, within the limits of Config. The caller calls done when it no longer
// needs it.
func (s *Server) Body(w http.ResponseWriter, r *http.Request) (data []byte, done func(), err error) {
	held := &heldBody{account: account{all: s.bodies}}
	if data, err = s.body(w, r, held); err != nil {
		held.release()
		return nil, nil, err
	}
	return data, held.release, nil
}

// Refuse answers with the status that err has over HTTP, and {"error": "…"}.
func Refuse(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, errTooLarge):
		writeError(w, http.StatusRequestEntityTooLarge, errTooLarge.Error())
	case errors.Is(err, errSlow):
		w.Header().Set("Connection", "close") // the rest of the body may still come
		writeError(w, http.StatusRequestTimeout, errSlow.Error())
	default:
		fail(w, err)
	}
}

// heldBody counts the bytes of a body, and refuses to read on when all bodies have too many.
type heldBody struct {
	io.Reader
	account
}

func (h *heldBody) Read(p []byte) (int, error) {
	n, err := h.Reader.Read(p)
	if full := h.add(int64(n)); full != nil {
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
		err = errSlow
	}
	return n, err
}

// body reads the request's body, decompressed, up to MaxBody bytes, through held.
func (s *Server) body(w http.ResponseWriter, r *http.Request, held *heldBody) ([]byte, error) {
	if r.ContentLength > s.cfg.MaxBody {
		return nil, errTooLarge
	}
	within := http.NewResponseController(w).SetReadDeadline
	defer within(time.Time{}) //nolint:errcheck // where it is not supported there was none
	var in io.Reader = &steadyBody{Reader: http.MaxBytesReader(w, r.Body, s.cfg.MaxBody), within: within, start: time.Now()}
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
		return nil, tidemill.Invalid("content encoding %s", "gzip, deflate or none", Quote(encoding))
	}
	held.Reader = io.LimitReader(in, s.cfg.MaxBody+1)
	data, err := readAll(held, r.ContentLength)
	if err != nil {
		return nil, bodyError(err, encoding)
	}
	if int64(len(data)) > s.cfg.MaxBody {
		return nil, errTooLarge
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
		return errTooLarge
	case errors.Is(err, tidemill.ErrUnavailable), errors.Is(err, errSlow):
		return err
	case encoding != "":
		return tidemill.Invalid("the body is no whole %s stream", "", encoding)
	}
	return tidemill.Invalid("the body ends early", "")
}

// httpCodes maps a code to a status; any other is 500.
var httpCodes = map[codes.Code]int{
	codes.InvalidArgument: http.StatusBadRequest, codes.FailedPrecondition: http.StatusBadRequest, codes.OutOfRange: http.StatusBadRequest,
	codes.NotFound: http.StatusNotFound, codes.Unauthenticated: http.StatusUnauthorized, codes.PermissionDenied: http.StatusForbidden,
	codes.AlreadyExists: http.StatusConflict, codes.Aborted: http.StatusConflict, codes.ResourceExhausted: http.StatusTooManyRequests,
	codes.Unimplemented: http.StatusNotImplemented, codes.Unavailable: http.StatusServiceUnavailable,
	codes.DeadlineExceeded: http.StatusGatewayTimeout, codes.Canceled: 499,
}

func fail(w http.ResponseWriter, err error) {
	st := status.Convert(rpc.ToStatus(err))
	code, ok := httpCodes[st.Code()]
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="Tidemill: any name, and a token as the password"`)
	}
	if code == http.StatusServiceUnavailable {
		after := 1
		var again interface{ RetryAfter() time.Duration }
		if errors.As(err, &again) {
			after = max(after, int(math.Ceil(again.RetryAfter().Seconds())))
			// Whole seconds would have all refused clients come back together.
			w.Header().Set("Retry-After-Ms", strconv.FormatInt(again.RetryAfter().Milliseconds(), 10))
		}
		w.Header().Set("Retry-After", strconv.Itoa(after))
	}
	if !ok {
		code = http.StatusInternalServerError
	}
	writeError(w, code, st.Message())
}

// Respond answers with v in JSON.
func Respond(w http.ResponseWriter, code int, v any) { writeJSON(w, code, v) }

func writeError(w http.ResponseWriter, code int, message string) {
	writeJSON(w, code, map[string]string{"error": message})
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	data, err := json.Marshal(v)
	if err != nil {
		code, data = http.StatusInternalServerError, []byte(`{"error":"internal error"}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	w.WriteHeader(code)
	_, _ = w.Write(data) // the client has gone
}
