package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/system/retry"
)

// requestMeter is a proxy in front of a node in this process. It forwards one request at a time, and adds up the
// processor time that the process uses during each.
//
// A page's requests take a small part of the time, so the sum includes little of the node's other work. The requests
// keep their real pace, so they miss the node's caches as often as they do in use.
type requestMeter struct {
	url string

	mu       sync.Mutex // held during a request; guards the fields below
	spent    time.Duration
	requests int
}

// newRequestMeter starts a proxy for the HTTP server at addr.
func newRequestMeter(t *testing.T, addr string) *requestMeter {
	m := &requestMeter{}
	transport := &http.Transport{}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})
	proxy.Transport = transport
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, err error) {
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.mu.Lock()
		defer m.mu.Unlock()
		r.Header["X-Forwarded-For"] = nil // the proxy then omits that header, and the node takes the browser for its owner's
		before := processorTime(t)
		proxy.ServeHTTP(w, r)
		m.spent += processorTime(t) - before
		m.requests++
	}))
	t.Cleanup(transport.CloseIdleConnections)
	t.Cleanup(server.Close)
	m.url = server.URL
	return m
}

// take returns the processor time and the number of requests since the previous call.
func (m *requestMeter) take() (spent time.Duration, requests int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	spent, requests = m.spent, m.requests
	m.spent, m.requests = 0, 0
	return spent, requests
}

// processorTime returns the processor time that this process has used.
func processorTime(t *testing.T) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Error(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// openPageCost returns the processor time, in cores, of the requests that a browser sends through m during the period.
//
// The models are idle, so it adds the request with which a page reloads its charts after a change. A page shows one
// model, and reloads at most every ten seconds. The median of the models counts, because one request can coincide with
// a garbage collection.
func openPageCost(t *testing.T, m *requestMeter, period time.Duration) float64 {
	t.Helper()
	m.take()
	retry.Sleep(t.Context(), period)
	polling, requests := m.take()
	if requests < 3 {
		t.Fatalf("the open page sent %d requests in %v, but it should poll every two seconds", requests, period)
	}
	var reloads []time.Duration
	for model := range chartModels {
		resp, err := http.Get(m.url + "/page/charts/" + model + "?range=all&width=1080")
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatal(resp.Status, err)
		}
		spent, _ := m.take()
		reloads = append(reloads, spent)
	}
	slices.Sort(reloads)
	t.Logf("%d requests of the open page took %v of processor time, and the reloads of the charts took %v", requests, polling, reloads)
	return (polling + reloads[len(reloads)/2]).Seconds() / period.Seconds()
}
