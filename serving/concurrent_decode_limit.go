package serving

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/tidemill/tidemill/internal/net/rpc"
)

// Decoding JSON takes longer than most predictions, and needs several times the memory of the body. At most one large
// body per processor is therefore decoded at a time. The others wait in a queue like predictions do, as undecoded bytes
// that count towards the memory budget.

// Reading waits until a body of the given size may be decoded. Small bodies do not wait. The caller calls done when the
// request ends, and reports whether it was answered.
func (s *Server) Reading(ctx context.Context, client, model string, bytes int) (done func(answered bool), err error) {
	if bytes <= rpc.SmallBody {
		return func(bool) {}, nil
	}
	t, err := s.readings.waitForSlot(ctx, clientIdentity(ctx, client), model, bytes>>10)
	if err != nil {
		start := s.cfg.Now()
		if a, ok := ctx.Value(requestAdmission{}).(*requestAdmission); ok {
			start = a.at
		}
		s.recordRefusalLatency(start)
		return nil, s.withRetryAfter(err)
	}
	return t.leave, nil
}

// envoyTimeout is the header in which Envoy sends its timeout for the response, in milliseconds.
const envoyTimeout = "X-Envoy-Expected-Rq-Timeout-Ms"

// httpRequestContext returns the context for an HTTP request. It has the proxy's deadline if there is one, and otherwise a limit on
// the wait in the queue.
func (s *Server) httpRequestContext(r *http.Request) (context.Context, context.CancelFunc) {
	if ms, err := strconv.ParseInt(r.Header.Get(envoyTimeout), 10, 32); err == nil && ms > 0 {
		return context.WithTimeout(r.Context(), time.Duration(ms)*time.Millisecond)
	}
	return context.WithValue(r.Context(), maxWaitKey{}, s.cfg.QueueTimeout), func() {}
}
