//go:build cloud

package cloudblob

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"

	"cloud.google.com/go/storage"
	"github.com/googleapis/gax-go/v2"
	"gocloud.dev/blob"
	"gocloud.dev/blob/gcsblob"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
	transport "google.golang.org/api/transport/http"

	"github.com/tidemill/tidemill"
)

func openGS(ctx context.Context, bucket string, q url.Values) (*blob.Bucket, error) {
	// A custom endpoint, such as an emulator, is used without credentials.
	hc, opts := &http.Client{Transport: http.DefaultTransport}, []option.ClientOption{storage.WithJSONReads()}
	if e := q.Get("endpoint"); e != "" {
		opts = append(opts, option.WithEndpoint(e+"/storage/v1/"))
	} else {
		var err error
		if hc, _, err = transport.NewClient(ctx, option.WithScopes(storage.ScopeReadWrite)); err != nil {
			return nil, tidemill.Invalid("Google's credentials cannot be used: %v", "check GOOGLE_APPLICATION_CREDENTIALS, or run gcloud auth application-default login", err)
		}
	}
	hc.Transport = forbiddenAsUnauthorized{stallLimited(hc.Transport.RoundTrip)}
	client, err := storage.NewClient(ctx, append(opts, option.WithHTTPClient(hc))...)
	if err != nil {
		return nil, tidemill.Invalid("cannot create the Google Cloud Storage client: %v", "check the URL given to --store", err)
	}
	// Every write is create-only or repeats the same bytes, so all requests are safe to retry.
	client.SetRetry(storage.WithPolicy(storage.RetryAlways), storage.WithMaxAttempts(attempts), storage.WithBackoff(gax.Backoff{Max: maxBackoff}))
	b, err := gcsblob.OpenBucket(ctx, nil, bucket, &gcsblob.Options{Client: client})
	if err != nil {
		_ = client.Close()
		return nil, err
	}
	return b, nil
}

// forbiddenAsUnauthorized is a transport that rewrites HTTP status 403 to 401. The gcsblob driver treats 403 as "not
// found". A node that lost its permissions would then see an empty store and restart its jobs from scratch.
type forbiddenAsUnauthorized struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (r forbiddenAsUnauthorized) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := r.RoundTripper.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusForbidden {
		return resp, err
	}
	resp.StatusCode, resp.Status = http.StatusUnauthorized, "401 Unauthorized"
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	_ = resp.Body.Close()
	if err != nil {
		return nil, err
	}
	// A JSON error body repeats the status code, and the client library prefers that one.
	var reply struct {
		Error map[string]any `json:"error"`
	}
	if json.Unmarshal(body, &reply) == nil && reply.Error != nil {
		reply.Error["code"] = http.StatusUnauthorized
		if changed, err := json.Marshal(reply); err == nil {
			body = changed
		}
	}
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return resp, nil
}

func explainGS(err error, access Access) string {
	if api := (*googleapi.Error)(nil); errors.As(err, &api) && api.Code == http.StatusUnauthorized {
		return "the service refuses this node's credentials; they need to " + access.rights() + " in this bucket"
	}
	return ""
}
