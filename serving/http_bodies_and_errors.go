package serving

import (
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill/internal/net/httpbody"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// Body reads and decompresses a request's body, within the limits of Config. The caller calls done when it no longer
// needs the data.
func (s *Server) Body(w http.ResponseWriter, r *http.Request) (data []byte, done func(), err error) {
	held := httpbody.NewRequestMemoryTracker(s.bodies)
	if data, err = httpbody.Read(w, r, s.cfg.MaxBody, &held); err != nil {
		held.Release()
		return nil, nil, err
	}
	return data, held.Release, nil
}

// Refuse responds with the HTTP status for err and the body {"error": "…"}.
func Refuse(w http.ResponseWriter, err error) {
	switch large, isLarge := errors.AsType[httpbody.TooLargeError](err); {
	case isLarge:
		writeError(w, http.StatusRequestEntityTooLarge, large.Error())
	case errors.Is(err, httpbody.ErrSlow):
		w.Header().Set("Connection", "close") // the rest of the body may still arrive
		writeError(w, http.StatusRequestTimeout, httpbody.ErrSlow.Error())
	default:
		writeStatusError(w, err)
	}
}

// httpCodes maps gRPC codes to HTTP statuses. All other codes map to 500.
var httpCodes = map[codes.Code]int{
	codes.InvalidArgument: http.StatusBadRequest, codes.FailedPrecondition: http.StatusBadRequest, codes.OutOfRange: http.StatusBadRequest,
	codes.NotFound: http.StatusNotFound, codes.Unauthenticated: http.StatusUnauthorized, codes.PermissionDenied: http.StatusForbidden,
	codes.AlreadyExists: http.StatusConflict, codes.Aborted: http.StatusConflict, codes.ResourceExhausted: http.StatusTooManyRequests,
	codes.Unimplemented: http.StatusNotImplemented, codes.Unavailable: http.StatusServiceUnavailable,
	codes.DeadlineExceeded: http.StatusGatewayTimeout, codes.Canceled: 499,
}

func writeStatusError(w http.ResponseWriter, err error) {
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
			// With only whole seconds, all refused clients would retry at the same time.
			w.Header().Set("Retry-After-Ms", strconv.FormatInt(again.RetryAfter().Milliseconds(), 10))
		}
		w.Header().Set("Retry-After", strconv.Itoa(after))
	}
	if !ok {
		code = http.StatusInternalServerError
	}
	writeError(w, code, st.Message())
}

// Respond writes v as a JSON response.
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
	_, _ = w.Write(data) // an error only means that the client has disconnected
}
