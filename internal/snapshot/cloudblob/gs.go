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
	"gocloud.dev/blob"
	"gocloud.dev/blob/gcsblob"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
	transport "google.golang.org/api/transport/http"

	"github.com/tidemill/tidemill"
)

func openGS(ctx context.Context, bucket string, q url.Values) (*blob.Bucket, error) {
	// A server in place of Google's has no accounts.
	hc, opts := &http.Client{Transport: http.DefaultTransport}, []option.ClientOption{storage.WithJSONReads()}
	if e := q.Get("endpoint"); e != "" {
		opts = append(opts, option.WithEndpoint(e+"/storage/v1/"))
	} else {
		var err error
		if hc, _, err = transport.NewClient(ctx, option.WithScopes(storage.ScopeReadWrite)); err != nil {
			return nil, tidemill.Invalid("Google's credentials cannot be used: %v", "see GOOGLE_APPLICATION_CREDENTIALS, or gcloud auth application-default login", err)
		}
	}
	hc.Transport = refusals{hc.Transport}
	client, err := storage.NewClient(ctx, append(opts, option.WithHTTPClient(hc))...)
	if err != nil {
		return nil, tidemill.Invalid("the client of Google's storage cannot be used: %v", "see the URL of --store", err)
	}
	// Every write here is create-only or of the same bytes, so all may be tried again.
	client.SetRetry(storage.WithPolicy(storage.RetryAlways))
	b, err := gcsblob.OpenBucket(ctx, nil, bucket, &gcsblob.Options{Client: client})
	if err != nil {
		_ = client.Close()
		return nil, err
	}
	return b, nil
}

// refusals gives the answer "forbidden" another number. The driver takes it for "not found", and a store that a node has
// lost its rights to would be an empty one: jobs would begin anew.
type refusals struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (r refusals) RoundTrip(req *http.Request) (*http.Response, error) {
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
	// The text of the answer has the number too, and counts where it is JSON.
	var said struct {
		Error map[string]any `json:"error"`
	}
	if json.Unmarshal(body, &said) == nil && said.Error != nil {
		said.Error["code"] = http.StatusUnauthorized
		if changed, err := json.Marshal(said); err == nil {
			body = changed
		}
	}
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return resp, nil
}

func whyGS(err error, access Access) string {
	if api := (*googleapi.Error)(nil); errors.As(err, &api) && api.Code == http.StatusUnauthorized {
		return "the service refuses this node's credentials; they need to " + access.rights() + " in this bucket"
	}
	return ""
}
