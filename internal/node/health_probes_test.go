package node

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// A node without role serving is live immediately, and ready once its roles have started.
func TestHealth(t *testing.T) {
	n := &Node{ready: make(chan struct{})}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v2/health/{which}", n.serveHealthProbe)
	expectStatus := func(path string, want int) {
		t.Helper()
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != want {
			t.Errorf("%s: %d %s, want %d", path, w.Code, w.Body, want)
		}
	}
	expectStatus("/v2/health/live", http.StatusOK)
	expectStatus("/v2/health/ready", http.StatusServiceUnavailable)
	close(n.ready)
	expectStatus("/v2/health/ready", http.StatusOK)
	expectStatus("/v2/health/other", http.StatusNotFound)
}
