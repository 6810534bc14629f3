package check

import (
	"bytes"
	"io"
	"log"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// The faults of a faultyProxy.
const (
	refused      = "503"
	lostResponse = "503 after the request was carried out"
	cutRequest   = "cut before the response"
	cutBody      = "cut in the body"
	silent       = "stall before the response"
	stalledBody  = "stall in the body"
)

// faultShares has the share of requests that get each fault. Stalls are rare, because each costs the client ten seconds.
var faultShares = []struct {
	fault string
	share float64
}{{refused, 0.03}, {lostResponse, 0.03}, {cutRequest, 0.02}, {cutBody, 0.15}, {silent, 0.003}, {stalledBody, 0.01}}

// faultyProxy forwards requests to an S3 server, and makes some of them fail.
type faultyProxy struct {
	url  string
	next http.Handler

	mu        sync.Mutex
	rng       *rand.Rand
	outages   []outage       // planned, in order
	downUntil time.Time      // every request before this time gets 503
	inARow    map[string]int // consecutive faults, by request
	injected  map[string]int // by fault
}

func startFaultyProxy(t *testing.T, endpoint string) *faultyProxy {
	t.Helper()
	to, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	lis, err := net.Listen("tcp", net.JoinHostPort(gateway, "0"))
	if err != nil {
		t.Fatal(err)
	}
	p := &faultyProxy{url: "http://" + lis.Addr().String(), rng: rand.New(rand.NewPCG(1, 1)), inARow: map[string]int{}, injected: map[string]int{}}
	p.next = &httputil.ReverseProxy{ErrorLog: log.New(io.Discard, "", 0), Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(to)
		r.Out.Host = r.In.Host     // the request's signature covers the Host header
		r.Out.Header.Del("Expect") // the recorder would take "100 Continue" for the response
	}}
	server := &http.Server{Handler: p}
	go server.Serve(lis)
	t.Cleanup(func() { server.Close() })
	return p
}

// outage is a time in which all requests are refused.
type outage struct {
	path   string // the outage begins with the first write to a path that ends like this
	length time.Duration
	begun  chan struct{}
}

// planOutage plans an outage, and returns a function that waits for its beginning.
func (p *faultyProxy) planOutage(t *testing.T, path string, length time.Duration) (await func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := outage{path, length, make(chan struct{})}
	p.outages = append(p.outages, o)
	return func() {
		t.Helper()
		select {
		case <-o.begun:
		case <-time.After(patience):
			t.Fatalf("%s was not written within %v", path, patience)
		}
	}
}

// choose returns the fault for a request, or "". No request fails three times in a row, so a client that retries always succeeds.
func (p *faultyProxy) choose(r *http.Request) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.outages) > 0 && r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, p.outages[0].path) {
		p.downUntil = time.Now().Add(p.outages[0].length)
		close(p.outages[0].begun)
		p.outages = p.outages[1:]
	}
	if time.Now().Before(p.downUntil) {
		return refused
	}
	key, x := r.Method+r.RequestURI, p.rng.Float64()
	for _, f := range faultShares {
		if x -= f.share; x >= 0 {
			continue
		}
		if p.inARow[key] == 2 || r.Method != http.MethodGet && (f.fault == cutBody || f.fault == stalledBody) {
			break
		}
		p.inARow[key]++
		p.injected[f.fault]++
		return f.fault
	}
	delete(p.inARow, key)
	return ""
}

func (p *faultyProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	fault, answer := p.choose(r), httptest.NewRecorder()
	// The server refuses a conditional write before it has read the body. As the proxy does not forward "Expect", the client is
	// then already sending, and an unread body would break its connection on every attempt.
	sent, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	if fault != refused && fault != silent {
		r.Body = io.NopCloser(bytes.NewReader(sent))
		p.next.ServeHTTP(answer, r)
	}
	switch fault {
	case refused, lostResponse:
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	case silent:
		<-r.Context().Done()
		return
	case cutRequest:
		panic(http.ErrAbortHandler)
	}
	body := answer.Body.Bytes()
	maps.Copy(w.Header(), answer.Header())
	if len(body) > 0 {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	}
	w.WriteHeader(answer.Code)
	if fault == "" {
		w.Write(body)
		return
	}
	w.Write(body[:len(body)/2])
	http.NewResponseController(w).Flush()
	if fault == stalledBody {
		<-r.Context().Done()
	}
	panic(http.ErrAbortHandler)
}

// checkEveryFaultOccurred fails the test if the run was too short to meet some fault.
func (p *faultyProxy) checkEveryFaultOccurred(t *testing.T) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	t.Logf("faults: %v", p.injected)
	for _, f := range faultShares {
		if p.injected[f.fault] == 0 {
			t.Errorf("no request got the fault %q", f.fault)
		}
	}
}
