//go:build cloud

package cloudblob

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot/storetest"
)

// These environment variables hold the addresses of the test servers, as "http://HOST:PORT": moto for S3 and
// fake-gcs-server for Google Cloud Storage. `.ci/run stores` starts them.
const (
	s3Server = "TIDEMILL_TEST_S3"
	gsServer = "TIDEMILL_TEST_GS"
	// treeServer is the variable to set to 1 if the S3 server stores real folders; see storetest.Options.Tree.
	treeServer = "TIDEMILL_TEST_S3_TREE"
)

func server(t *testing.T, variable string) string {
	t.Helper()
	s := os.Getenv(variable)
	if s == "" {
		t.Skipf("%s names no server; .ci/run stores starts one", variable)
	}
	return s
}

var buckets atomic.Int64

// bucketOf makes a new bucket and returns the URL of a store in it that talks to the server through a proxy.
func bucketOf(t *testing.T, scheme, server string, proxy func(http.Handler) http.Handler) *url.URL {
	t.Helper()
	name := fmt.Sprintf("b%d-%d", time.Now().UnixNano(), buckets.Add(1))
	method, where, body := http.MethodPut, server+"/"+name, ""
	if scheme == "gs" {
		method, where, body = http.MethodPost, server+"/storage/v1/b?project=p", fmt.Sprintf(`{"name": %q}`, name)
	}
	req, err := http.NewRequestWithContext(t.Context(), method, where, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if scheme == "s3" { // a real server checks the signature
		const payload = "UNSIGNED-PAYLOAD"
		req.Header.Set("X-Amz-Content-Sha256", payload)
		key := aws.Credentials{AccessKeyID: os.Getenv("AWS_ACCESS_KEY_ID"), SecretAccessKey: os.Getenv("AWS_SECRET_ACCESS_KEY")}
		if err := v4.NewSigner().SignHTTP(t.Context(), key, req, payload, "s3", "us-east-1", time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("creating a bucket: %s", resp.Status)
	}
	if proxy != nil {
		to, err := url.Parse(server)
		if err != nil {
			t.Fatal(err)
		}
		p := httptest.NewServer(proxy(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to); r.Out.Host = r.In.Host }}))
		t.Cleanup(p.Close)
		server = p.URL
	}
	u, err := url.Parse(scheme + "://" + name + "/some/prefix?endpoint=" + url.QueryEscape(server))
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func credentials(t *testing.T) {
	for k, v := range map[string]string{"AWS_ACCESS_KEY_ID": "k", "AWS_SECRET_ACCESS_KEY": "s", "AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": "/dev/null", "AWS_SHARED_CREDENTIALS_FILE": "/dev/null"} {
		t.Setenv(k, v)
	}
}

func each(t *testing.T, f func(t *testing.T, scheme, server string)) {
	for scheme, variable := range map[string]string{"s3": s3Server, "gs": gsServer} {
		t.Run(scheme, func(t *testing.T) {
			credentials(t)
			f(t, scheme, server(t, variable))
		})
	}
}

func open(t *testing.T, u *url.URL) *blob.Bucket {
	t.Helper()
	b, err := Open(t.Context(), u)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Both services pass the store conformance suite.
func TestStore(t *testing.T) {
	each(t, func(t *testing.T, scheme, server string) {
		storetest.Run(t, storetest.Options{AnyName: true, NothingAtEnd: true, Tree: os.Getenv(treeServer) == "1"}, func(t *testing.T) *blob.Bucket {
			return open(t, bucketOf(t, scheme, server, nil))
		})
	})
}

// Temporary failures, lost responses and throttling are retried, and no blob is written twice or lost.
func TestFaults(t *testing.T) {
	each(t, func(t *testing.T, scheme, server string) {
		var n atomic.Int64
		b := open(t, bucketOf(t, scheme, server, func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch n.Add(1) % 5 {
				case 1: // reject the request without executing it
					_, _ = io.Copy(io.Discard, r.Body)
					w.Header().Set("Retry-After", "0")
					w.WriteHeader(http.StatusServiceUnavailable)
				case 3: // execute the request, but lose the response
					next.ServeHTTP(httptest.NewRecorder(), r)
					w.WriteHeader(http.StatusServiceUnavailable)
				default:
					next.ServeHTTP(w, r)
				}
			})
		}))
		defer b.Close()
		only := &blob.WriterOptions{ContentType: "application/octet-stream", IfNotExist: true}
		for i := range 12 {
			name, text := fmt.Sprintf("n/%d", i), fmt.Appendf(nil, "blob %d", i)
			// A retried write may report that its own blob already exists, so read the blob to learn the outcome, as
			// every writer of records does.
			err := b.WriteAll(t.Context(), name, text, only)
			got, rerr := b.ReadAll(t.Context(), name)
			if rerr != nil || !bytes.Equal(got, text) {
				t.Fatalf("%s: write %v, then read %q, %v", name, err, got, rerr)
			}
		}
	})
}

// refuser is a proxy that, once code is set, denies every request as the real service would.
type refuser struct {
	scheme string
	code   atomic.Pointer[string] // S3 error code to return; nil forwards requests
}

func (r *refuser) proxy(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		code := r.code.Load()
		if code == nil {
			next.ServeHTTP(w, req)
			return
		}
		_, _ = io.Copy(io.Discard, req.Body)
		if r.scheme == "gs" {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(w, `{"error": {"code": 403, "message": "no permission"}}`)
			return
		}
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(http.StatusForbidden)
		if req.Method != http.MethodHead {
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", *code)
		}
	})
}

// A client that loses its permissions gets an error instead of seeing an empty store.
func TestRightsAreLost(t *testing.T) {
	each(t, func(t *testing.T, scheme, server string) {
		r := &refuser{scheme: scheme}
		b := open(t, bucketOf(t, scheme, server, r.proxy))
		defer b.Close()
		if err := b.WriteAll(t.Context(), "there", []byte("x"), nil); err != nil {
			t.Fatal(err)
		}
		code := "AccessDenied"
		r.code.Store(&code)
		_, read := b.ReadAll(t.Context(), "there")
		_, look := b.Attributes(t.Context(), "there")
		_, list := b.List(nil).Next(t.Context())
		for what, err := range map[string]error{"reading": read, "looking": look, "listing": list} {
			if err == nil || errors.Is(err, io.EOF) || gcerrors.Code(err) == gcerrors.NotFound {
				t.Errorf("%s without rights: %v", what, err)
			}
		}
	})
}

// When a service denies access, the error gives the reason and a remedy.
func TestWhyRefused(t *testing.T) {
	each(t, func(t *testing.T, scheme, server string) {
		codes := map[string]string{
			"AccessDenied": "need to read, write, list and delete", "RequestTimeTooSkewed": "clock", "InvalidAccessKeyId": "access key",
			"SignatureDoesNotMatch": "secret key", "ExpiredToken": "have expired",
		}
		if scheme == "gs" {
			codes = map[string]string{"": "need to read, write, list and delete"}
		}
		for code, want := range codes {
			r := &refuser{scheme: scheme}
			r.code.Store(&code)
			if _, err := Open(t.Context(), bucketOf(t, scheme, server, r.proxy)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", code, err, want)
			}
		}
	})
}

// A request to a service with an expired certificate is not retried, and the error advises replacing the certificate.
func TestExpiredCertificate(t *testing.T) {
	credentials(t)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	for _, c := range []struct {
		ends    time.Time
		trusted bool
		want    string
	}{{now.Add(-time.Hour), true, "has expired"}, {now.Add(time.Hour), false, "no authority"}} {
		template := &x509.Certificate{
			SerialNumber: big.NewInt(1), NotBefore: now.Add(-2 * time.Hour), NotAfter: c.ends, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
			IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		asked := atomic.Int64{}
		s := httptest.NewUnstartedServer(http.NotFoundHandler())
		s.Config.ErrorLog = log.New(io.Discard, "", 0)
		s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
			if state == http.StateNew {
				asked.Add(1)
			}
		}
		s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
		s.StartTLS()
		if c.trusted {
			bundle := filepath.Join(t.TempDir(), "ca.pem")
			if err := os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Setenv("AWS_CA_BUNDLE", bundle)
		} else {
			t.Setenv("AWS_CA_BUNDLE", "")
		}
		_, err = Open(t.Context(), &url.URL{Scheme: "s3", Host: "b", RawQuery: "endpoint=" + url.QueryEscape(s.URL)})
		if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), c.want) || asked.Load() != 1 {
			t.Errorf("after %d connections: %v, want %q", asked.Load(), err, c.want)
		}
		s.Close()
	}
}

// Opening an unusable store fails promptly, with an error that states the problem and a remedy.
func TestRefused(t *testing.T) {
	credentials(t)
	each(t, func(t *testing.T, scheme, server string) {
		u := bucketOf(t, scheme, server, nil)
		u.Host = "nobody-made-this"
		if _, err := Open(t.Context(), u); !errors.Is(err, tidemill.ErrNotFound) || !strings.Contains(err.Error(), "does not exist") {
			t.Errorf("a bucket that is not there: %v", err)
		}
		// A service that ignores the condition would let two trainers commit the same number.
		forgetful := bucketOf(t, scheme, server, func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.Header.Del("If-None-Match")
				q := r.URL.Query()
				q.Del("ifGenerationMatch")
				r.URL.RawQuery = q.Encode()
				next.ServeHTTP(w, r)
			})
		})
		if _, err := Open(t.Context(), forgetful); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "conditional writes") {
			t.Errorf("a service without conditions: %v", err)
		}
	})
	nobody, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	nobody.Close()
	for text, want := range map[string]string{
		"s3://b?regoin=x":   "has no option",
		"s3://b":            "region is not known",
		"s3:///x":           "names no bucket",
		"s3://key:secret@b": "takes no user",
		"s3://b?endpoint=http://key:secret@127.0.0.1:9":                     "takes no user",
		"s3://b?endpoint=http://" + nobody.Addr().String():                  "does not answer",
		"s3://b?endpoint=http://" + nobody.Addr().String() + "&path_style=": "does not answer",
	} {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		_, err = Open(ctx, u)
		cancel()
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

// AWS_ENDPOINT_URL has the same effect as endpoint=. No region is required, the bucket is part of the path, and uploads
// omit the checksums that S3-compatible servers reject.
func TestEndpointFromTheEnvironment(t *testing.T) {
	credentials(t)
	for _, k := range []string{"AWS_REGION", "AWS_DEFAULT_REGION"} {
		t.Setenv(k, "")
	}
	var asked []string
	var mu sync.Mutex
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		mu.Lock()
		defer mu.Unlock()
		asked = append(asked, r.Method+" "+r.URL.Path)
		for _, h := range []string{"X-Amz-Sdk-Checksum-Algorithm", "X-Amz-Trailer", "Content-Encoding"} {
			if v := r.Header.Get(h); v != "" {
				t.Errorf("%s %s has %s: %s", r.Method, r.URL.Path, h, v)
			}
		}
		w.WriteHeader(http.StatusNotImplemented)
	}))
	defer s.Close()
	for _, u := range []string{"s3://models/p", "s3://models/p?endpoint=" + url.QueryEscape(s.URL)} {
		asked = nil
		if strings.Contains(u, "endpoint") {
			t.Setenv("AWS_ENDPOINT_URL", "")
		} else {
			t.Setenv("AWS_ENDPOINT_URL", s.URL)
		}
		parsed, err := url.Parse(u)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Open(t.Context(), parsed); err == nil {
			t.Error("a server that does nothing is a store")
		}
		if len(asked) == 0 || !strings.HasPrefix(asked[0], "PUT /models/p/probe/") {
			t.Errorf("%s: asked %q", u, asked)
		}
	}
	t.Setenv("AWS_ENDPOINT_URL", "")
	if _, err := Open(t.Context(), &url.URL{Scheme: "s3", Host: "models"}); err == nil || !strings.Contains(err.Error(), "region") {
		t.Errorf("without an endpoint and a region: %v", err)
	}
}

// A server may refuse a large upload without reading it, as SeaweedFS does if the blob exists. The client must get that answer.
func TestEarlyRefusal(t *testing.T) {
	credentials(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_ = conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		if _, err := buffered.ReadByte(); err == nil {
			t.Error("the body was sent before the server asked for it")
		}
		const body = "<Error><Code>PreconditionFailed</Code></Error>"
		fmt.Fprintf(conn, "HTTP/1.1 412 Precondition Failed\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	}))
	defer server.Close()
	b, err := openS3(t.Context(), "b", url.Values{"endpoint": {server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if err := b.WriteAll(t.Context(), "x", make([]byte, 5<<20), &blob.WriterOptions{IfNotExist: true}); gcerrors.Code(err) != gcerrors.FailedPrecondition {
		t.Errorf("error %v, want a failed precondition", err)
	}
}
