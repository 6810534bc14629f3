package serving

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
)

func TestConcurrencyBoundAndDeadline(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}, MaxConcurrent: 1})
	w.publish("m", 1)
	rows := predicttest.Rows(1, 1)
	defer rows.Release()
	w.server.slots <- struct{}{}
	_, err := w.server.Call(t.Context(), typed("m", rows))
	if !errors.Is(err, tidemill.ErrUnavailable) || !strings.Contains(err.Error(), "try again") {
		t.Error(err)
	}
	<-w.server.slots
	ctx, cancel := context.WithTimeout(context.Background(), time.Microsecond)
	defer cancel()
	<-ctx.Done()
	if _, err := w.server.Call(ctx, typed("m", rows)); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	if _, err := w.server.Call(t.Context(), typed("m", rows)); err != nil {
		t.Error(err)
	}
}

// sized returns a handler that responds with the size of the request's body.
func sized(s *Server) http.Handler {
	return s.Handler(nil, Protocol{Routes: []Route{{Method: http.MethodPost, Path: "/body", Handle: func(w http.ResponseWriter, r *http.Request) {
		data, done, err := s.Body(w, r)
		if err != nil {
			Refuse(w, err)
			return
		}
		defer done()
		Respond(w, http.StatusOK, len(data))
	}}}})
}

// The total memory of request bodies is bounded, and each request returns its share when it ends.
func TestBodiesTogether(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}, MaxBodies: 1 << 16})
	h := sized(w.server)
	for range 3 {
		for size, want := range map[int]int{1 << 18: http.StatusServiceUnavailable, 1 << 10: http.StatusOK} {
			got := httptest.NewRecorder()
			h.ServeHTTP(got, httptest.NewRequest(http.MethodPost, "/body", bytes.NewReader(make([]byte, size))))
			if got.Code != want || want != http.StatusOK && !strings.Contains(got.Body.String(), "try again") {
				t.Errorf("%d bytes: %d %s", size, got.Code, got.Body)
			}
		}
	}
	if n := w.server.bodies.Held(); n != 0 {
		t.Errorf("%d bytes are held without a request", n)
	}
}

func TestStalledBodyIsGivenUp(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	got := httptest.NewRecorder()
	sized(w.server).ServeHTTP(got, httptest.NewRequest(http.MethodPost, "/body", iotest.ErrReader(os.ErrDeadlineExceeded)))
	if got.Code != http.StatusRequestTimeout {
		t.Errorf("%d %s", got.Code, got.Body)
	}
}
