//go:build cloud

package cloudblob

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
)

// openOnHandler opens a bucket whose requests go to h.
func openOnHandler(t *testing.T, scheme string, h http.HandlerFunc) *blob.Bucket {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	b, err := kinds()[scheme].open(t.Context(), "b", url.Values{"endpoint": {server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

// A download that breaks off is completed, also if the server ignores ranges or states no length.
func TestBrokenDownload(t *testing.T) {
	credentials(t)
	want := make([]byte, 200_000)
	rand.Read(want)
	for _, c := range []struct {
		scheme         string
		ranges, length bool
	}{{"s3", true, true}, {"s3", false, true}, {"s3", false, false}, {"gs", true, true}} {
		var downloads atomic.Int64
		b := openOnHandler(t, c.scheme, func(w http.ResponseWriter, r *http.Request) {
			first := r.Method == http.MethodGet && downloads.Add(1) == 1
			if !first && c.ranges {
				http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(want))
				return
			}
			if c.length || r.Method == http.MethodHead {
				w.Header().Set("Content-Length", strconv.Itoa(len(want)))
			}
			if first {
				w.Write(want[:len(want)/2])
				panic(http.ErrAbortHandler)
			}
			w.Write(want)
		})
		if got, err := download.All(t.Context(), b, "x"); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%+v: %d bytes, %v", c, len(got), err)
		}
	}
}

// A listing that breaks off is requested again.
func TestBrokenListing(t *testing.T) {
	credentials(t)
	for scheme, listing := range map[string]string{
		"s3": "<ListBucketResult><Contents><Key>x</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>",
		"gs": `{"items": [{"name": "x"}]}`,
	} {
		var requests atomic.Int64
		b := openOnHandler(t, scheme, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", strconv.Itoa(len(listing)))
			if requests.Add(1) == 1 {
				fmt.Fprint(w, listing[:10])
				return
			}
			fmt.Fprint(w, listing)
		})
		if o, err := b.List(nil).Next(t.Context()); err != nil || o.Key != "x" {
			t.Errorf("%s: %v, %v", scheme, o, err)
		}
	}
}

// A missing bucket is not taken for a missing blob.
func TestMissingBucket(t *testing.T) {
	credentials(t)
	for code, missing := range map[string]bool{"NoSuchKey": true, "NoSuchBucket": false} {
		b := openOnHandler(t, "s3", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
		})
		if _, err := b.ReadAll(t.Context(), "x"); err == nil || (gcerrors.Code(err) == gcerrors.NotFound) != missing {
			t.Errorf("%s: %v", code, err)
		}
		err := explain(&url.URL{Scheme: "s3", Host: "b"}, kinds()["s3"], FullAccess, probe(t.Context(), b, false, FullAccess))
		if !errors.Is(err, tidemill.ErrNotFound) {
			t.Errorf("%s at the start: %v", code, err)
		}
	}
}

// A store that never delivers is given up.
func TestRetriesEnd(t *testing.T) {
	testrun.SkipUnlessSlow(t, "waits for all back-offs")
	credentials(t)
	for _, scheme := range Schemes() {
		b := openOnHandler(t, scheme, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "10") })
		if _, err := download.All(t.Context(), b, "x"); !errors.Is(err, tidemill.ErrUnavailable) || errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%s: %v", scheme, err)
		}
	}
}
