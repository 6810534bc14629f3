//go:build cloud

package cloudblob

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"gocloud.dev/blob"
	"gocloud.dev/blob/s3blob"

	"github.com/tidemill/tidemill"
)

// kinds are by the URL's scheme.
func kinds() map[string]kind {
	return map[string]kind{
		"s3": {options: []string{"region", "endpoint", "path_style", "profile"}, open: openS3, why: whyS3, tries: lookAlike},
		"gs": {options: []string{"endpoint"}, open: openGS, why: whyGS},
	}
}

// attempts of a request that the service could not answer, or refused because there are too many.
const attempts = 6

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
		config.WithRetryer(func() aws.Retryer {
			r := retry.NewStandard(func(o *retry.StandardOptions) {
				o.MaxAttempts = attempts
				o.Retryables = append([]retry.IsErrorRetryable{retry.IsErrorRetryableFunc(lasting)}, o.Retryables...)
			})
			// Two create a blob at the same moment: who asks again learns who won.
			return retry.AddWithErrorCodes(r, "ConditionalRequestConflict", "OperationAborted")
		}))
	if err != nil {
		return nil, tidemill.Invalid("the settings of AWS cannot be read: %v", "see ~/.aws/config and the variables AWS_…", err)
	}
	opts := &s3blob.Options{}
	client := s3.NewFromConfig(cfg, func(o *s3.Options) {
		if endpoint != "" {
			o.BaseEndpoint = aws.String(endpoint)
		}
		o.UsePathStyle, o.HTTPClient = path, awaitsContinue{o.HTTPClient}
		if o.BaseEndpoint == nil { // neither the URL names one, nor AWS_ENDPOINT_URL or the profile
			return
		}
		if style == "" {
			o.UsePathStyle = true // servers that are not Amazon's have no name for each bucket
		}
		if o.Region == "" {
			o.Region = "us-east-1" // what such servers expect in signatures
		}
		// Checksums that such servers may not know are sent only where they must be. The library's uploads have a setting of their own.
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
		opts.RequestChecksumCalculation = o.RequestChecksumCalculation
	})
	if client.Options().Region == "" {
		return nil, tidemill.Invalid("the store's region is not known", "give s3://BUCKET?region=REGION, or set AWS_REGION")
	}
	return s3blob.OpenBucket(ctx, client, bucket, opts)
}

// awaitsContinue makes large uploads wait for "100 Continue". The library asks for it, but leaves the protocol version unset, and
// net/http then sends the body at once. A server that refuses the upload and closes the connection would cause a write error in place
// of its answer.
type awaitsContinue struct{ s3.HTTPClient }

func (c awaitsContinue) Do(req *http.Request) (*http.Response, error) {
	req.Proto, req.ProtoMajor, req.ProtoMinor = "HTTP/1.1", 1, 1
	return c.HTTPClient.Do(req)
}

// lookAlike reports whether a bucket is on a server that an endpoint names: not every one knows all of S3's protocol.
func lookAlike(b *blob.Bucket) bool {
	var client *s3.Client
	return b.As(&client) && client.Options().BaseEndpoint != nil
}

// lasting says of errors that will be the same in a moment that they are not to be tried again.
func lasting(err error) aws.Ternary {
	if certificate(err) != "" {
		return aws.FalseTernary
	}
	return aws.UnknownTernary
}

func whyS3(err error, _ Access) string {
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
		return "the secret key is not that of the access key"
	case "ExpiredToken", "TokenRefreshRequired":
		return "the credentials have expired"
	case "PermanentRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException":
		return "the bucket is in another region; say which with ?region="
	}
	return ""
}
