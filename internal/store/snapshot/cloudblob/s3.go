//go:build cloud

package cloudblob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"
	"gocloud.dev/blob"
	"gocloud.dev/blob/s3blob"

	"github.com/tidemill/tidemill"
)

// kinds returns the supported cloud services, keyed by URL scheme.
func kinds() map[string]kind {
	return map[string]kind{
		"s3": {options: []string{"region", "endpoint", "path_style", "profile"}, open: openS3, explain: explainS3, probesMultipart: hasCustomEndpoint},
		"gs": {options: []string{"endpoint"}, open: openGS, explain: explainGS},
	}
}

// A request that fails temporarily or is throttled is tried up to attempts times, with waits of at most maxBackoff. Short waits
// let a node continue soon after an outage.
const (
	attempts   = 6
	maxBackoff = 3 * time.Second
)

func openS3(ctx context.Context, bucket string, q url.Values) (*blob.Bucket, error) {
	endpoint := q.Get("endpoint")
	if endpoint != "" && !strings.Contains(endpoint, "://") {
		endpoint = "https://" + endpoint
	}
	style := q.Get("path_style")
	path, err := strconv.ParseBool(style)
	if err != nil && style != "" {
		return nil, tidemill.Invalid("path_style=%.20q", "give true or false", style)
	}
	cfg, err := config.LoadDefaultConfig(ctx,
		config.WithRegion(q.Get("region")), config.WithSharedConfigProfile(q.Get("profile")),
		// This limit is for the services that issue credentials. Requests to the bucket have stallLimit.
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) { t.ResponseHeaderTimeout = time.Minute })),
		config.WithRetryer(func() aws.Retryer {
			r := retry.NewStandard(func(o *retry.StandardOptions) {
				o.MaxAttempts, o.MaxBackoff = attempts, maxBackoff
				o.RateLimiter = ratelimit.None // the default quota stops all retries for a long time after an outage
				o.Retryables = append([]retry.IsErrorRetryable{retry.IsErrorRetryableFunc(isRetryable)}, o.Retryables...)
			})
			// These codes mean that two clients created the blob concurrently. A retry reveals which one won.
			return retry.AddWithErrorCodes(r, "ConditionalRequestConflict", "OperationAborted")
		}))
	if err != nil {
		return nil, tidemill.Invalid("the AWS configuration cannot be read: %v", "check ~/.aws/config and the AWS_… environment variables", err)
	}
	opts := &s3blob.Options{}
	client := s3.NewFromConfig(cfg, func(o *s3.Options) {
		if endpoint != "" {
			o.BaseEndpoint = aws.String(endpoint)
		}
		o.Logger = logging.Nop{} // the SDK would print to standard error about each broken response
		o.UsePathStyle, o.HTTPClient = path, s3Transport{stallLimited(o.HTTPClient.Do)}
		if o.BaseEndpoint == nil { // no custom endpoint is set in the URL, in AWS_ENDPOINT_URL or in the profile
			return
		}
		if style == "" {
			o.UsePathStyle = true // S3-compatible servers usually have no host name per bucket
		}
		if o.Region == "" {
			o.Region = "us-east-1" // the region that S3-compatible servers expect in signatures
		}
		// S3-compatible servers may not support checksums, so send them only where required. The driver has a separate
		// setting for uploads.
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
		opts.RequestChecksumCalculation = o.RequestChecksumCalculation
	})
	if client.Options().Region == "" {
		return nil, tidemill.Invalid("the store's region is not known", "give s3://BUCKET?region=REGION, or set AWS_REGION")
	}
	return s3blob.OpenBucket(ctx, client, bucket, opts)
}

// s3Transport corrects how the SDK and its driver handle some requests and responses.
type s3Transport struct{ http.RoundTripper }

// Do implements s3.HTTPClient.
func (t s3Transport) Do(req *http.Request) (*http.Response, error) {
	// Large uploads must wait for "100 Continue". The SDK sends the Expect header but leaves the protocol version unset, so
	// net/http sends the body at once. If a server then rejects the upload and closes the connection, the client gets a write
	// error instead of the response.
	req.Proto, req.ProtoMajor, req.ProtoMinor = "HTTP/1.1", 1, 1
	resp, err := t.RoundTrip(req)
	if err == nil && resp.StatusCode == http.StatusNotFound {
		return checkBucketExists(resp)
	}
	if err != nil || resp.StatusCode != http.StatusOK {
		return resp, err
	}
	// A server or a proxy may ignore Range and send the whole object. The SDK would return its beginning as the range.
	var offset int64
	if _, err := fmt.Sscanf(req.Header.Get("Range"), "bytes=%d-", &offset); err != nil || resp.Header.Get("Content-Range") != "" {
		return resp, nil
	}
	if _, err := io.CopyN(io.Discard, resp.Body, offset); err != nil && err != io.EOF {
		_ = resp.Body.Close()
		return nil, err
	}
	return resp, nil
}

// checkBucketExists returns resp, a response with status 404, or errNoBucket if the whole bucket is missing. The driver would
// report that as a missing blob, which counts as damage. A server that is starting may not have found its buckets yet.
func checkBucketExists(resp *http.Response) (*http.Response, error) {
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	_ = resp.Body.Close()
	if err != nil {
		return nil, err
	}
	if bytes.Contains(body, []byte("<Code>NoSuchBucket</Code>")) {
		return nil, errNoBucket
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}

// hasCustomEndpoint reports whether a bucket is on a custom endpoint. Such a server may implement only part of the S3
// protocol.
func hasCustomEndpoint(b *blob.Bucket) bool {
	var client *s3.Client
	return b.As(&client) && client.Options().BaseEndpoint != nil
}

// isRetryable marks certificate errors and a missing bucket as not retryable, and leaves other errors to the default rules.
func isRetryable(err error) aws.Ternary {
	if explainCertificate(err) != "" || errors.Is(err, errNoBucket) {
		return aws.FalseTernary
	}
	return aws.UnknownTernary
}

func explainS3(err error, _ Access) string {
	var api smithy.APIError
	if !errors.As(err, &api) {
		if strings.Contains(err.Error(), "get credentials") {
			return "no credentials were found (AWS_ACCESS_KEY_ID, ~/.aws, or a role of this machine)"
		}
		return ""
	}
	switch api.ErrorCode() {
	case "RequestTimeTooSkewed":
		return "this machine's clock is off by more than 15 minutes; set it"
	case "InvalidAccessKeyId":
		return "the service does not know the access key"
	case "SignatureDoesNotMatch":
		return "the secret key does not match the access key"
	case "ExpiredToken", "TokenRefreshRequired":
		return "the credentials have expired"
	case "PermanentRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException":
		return "the bucket is in another region; specify it with ?region="
	}
	return ""
}
