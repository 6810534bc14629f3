package cloudblob

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
)

// kind describes one cloud service: the URL options that it accepts, and how to open a bucket.
type kind struct {
	options []string
	open    func(ctx context.Context, bucket string, q url.Values) (*blob.Bucket, error)
	// explain returns an explanation of a service-specific error, or "" if it has none.
	explain func(error, Access) string
	// probesMultipart reports whether the probe must also test a multipart upload. If it is nil, the probe never does.
	probesMultipart func(*blob.Bucket) bool
}

// Access is the level of permission that a caller needs on a bucket.
type Access int

// Kinds of Access.
const (
	FullAccess   Access = iota // permission to read, write, list and delete
	AppendAccess               // permission to read, write and list
	ReadAccess                 // permission to read and list
)

// rights returns the permissions of this access level, for error messages.
func (a Access) rights() string {
	switch a {
	case AppendAccess:
		return "read, write and list"
	case ReadAccess:
		return "read and list"
	}
	return "read, write, list and delete"
}

// Schemes returns the URL schemes of cloud stores, even if this build does not support them.
func Schemes() []string { return []string{"s3", "gs"} }

// Open opens s3://BUCKET/PREFIX?region=…&endpoint=… or gs://BUCKET/PREFIX. It verifies that the bucket exists, is
// readable and writable, and rejects a create-only write of an existing blob. Credentials are located in the same way
// as by the service's own tools. An error includes a remedy and never contains secrets from the URL.
func Open(ctx context.Context, u *url.URL) (*blob.Bucket, error) {
	return OpenWithAccess(ctx, u, FullAccess)
}

// OpenWithAccess is like Open, but tests only the permissions that access requires.
func OpenWithAccess(ctx context.Context, u *url.URL, access Access) (*blob.Bucket, error) {
	k, ok := kinds()[u.Scheme]
	if !ok {
		return nil, tidemill.Invalid("this program was built without %s stores", "use a release binary, or build with go build -tags cloud ./cmd/tidemill", u.Scheme)
	}
	if u.User != nil || u.Fragment != "" || strings.Contains(u.Query().Get("endpoint"), "@") { // errors quote the endpoint
		return nil, tidemill.Invalid("the URL of a %s store takes no user and no fragment", "configure credentials as you would for the service's own tools", u.Scheme)
	}
	if u.Host == "" || u.Port() != "" {
		return nil, tidemill.Invalid("the store's URL names no bucket", "give "+u.Scheme+"://BUCKET/PREFIX")
	}
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, tidemill.Invalid("the options of the store's URL cannot be read", "write them as ?NAME=VALUE&NAME=VALUE")
	}
	for _, name := range slices.Sorted(maps.Keys(q)) {
		if !slices.Contains(k.options, name) {
			return nil, tidemill.Invalid("a %s store has no option %.40q", "its options are "+strings.Join(k.options, ", "), u.Scheme, name)
		}
	}
	b, err := k.open(ctx, u.Host, q)
	if err != nil {
		return nil, err
	}
	parts := k.probesMultipart != nil && k.probesMultipart(b)
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		b = blob.PrefixedBucket(b, prefix+"/")
	}
	if err := probe(ctx, b, parts, access); err != nil {
		_ = b.Close()
		return nil, explain(u, k, access, err)
	}
	return b, nil
}

// errReplaced reports that a store overwrote an existing blob in a create-only write.
var errReplaced = errors.New("replaced a blob in a create-only write")

// errAltered reports that a store returned different bytes than were written. Some servers store the chunk framing of
// an upload encoding that they do not support.
var errAltered = errors.New("returns different bytes than were written")

// errNoBucket reports that the service does not know the bucket. This error does not mean that a blob is lost.
var errNoBucket = errors.New("the service does not know the bucket")

// probe verifies that blobs in b can be written, read, listed and deleted, and that a second create-only write of a
// blob fails. Commits depend on that, and some S3-compatible servers ignore the condition. If parts is set, probe
// repeats the test with a multipart upload, as used for files above 8 MiB, because a different request then carries the
// condition.
//
// With FullAccess the probe deletes its blobs. With AppendAccess they remain, under fixed names so that they do not
// accumulate. With ReadAccess it only lists the bucket.
func probe(ctx context.Context, b *blob.Bucket, parts bool, access Access) error {
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	if access == ReadAccess {
		if _, _, err := b.ListPage(ctx, blob.FirstPageToken, 1, nil); err != nil {
			return fmt.Errorf("list: %w", err)
		}
		return nil
	}
	content := []byte("whether this store refuses to create what exists")
	err := checkWritable(ctx, b, access, content, &blob.WriterOptions{ContentType: "text/plain", IfNotExist: true})
	if err == nil && parts {
		err = checkWritable(ctx, b, access, bytes.Repeat(content, minPartBytes/len(content)+2), &blob.WriterOptions{ContentType: "text/plain", IfNotExist: true, BufferSize: minPartBytes})
	}
	return err
}

// ProbePrefix starts the names of the blobs that Open writes to test a store. One may remain, for example if the store carries out
// a write that the client has given up and repeated.
const ProbePrefix = "probe/"

// probeLimit leaves the probe time to repeat several requests that stall.
const probeLimit = 5 * time.Minute

// minPartBytes is the minimum part size of an S3 multipart upload.
const minPartBytes = 5 << 20

func checkWritable(ctx context.Context, b *blob.Bucket, access Access, content []byte, opts *blob.WriterOptions) error {
	name := ProbePrefix + rand.Text()
	if access == AppendAccess {
		name = fmt.Sprintf("%s%d-bytes", ProbePrefix, len(content))
	}
	create := func() error { return b.WriteAll(ctx, name, content, opts) }
	// an earlier attempt may already have created the blob
	if err := create(); err != nil && gcerrors.Code(err) != gcerrors.FailedPrecondition {
		return fmt.Errorf("write: %w", err)
	}
	switch err := create(); {
	case err == nil:
		_ = b.Delete(ctx, name)
		return errReplaced
	case gcerrors.Code(err) != gcerrors.FailedPrecondition:
		return fmt.Errorf("write: %w", err)
	}
	switch got, err := download.All(ctx, b, name); {
	case err != nil:
		return fmt.Errorf("read: %w", err)
	case !bytes.Equal(got, content):
		_ = b.Delete(ctx, name)
		return errAltered
	}
	if _, err := b.List(&blob.ListOptions{Prefix: name}).Next(ctx); err != nil {
		return fmt.Errorf("list: %w", err)
	}
	if access == AppendAccess {
		return nil
	}
	if err := b.Delete(ctx, name); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
		return fmt.Errorf("delete: %w", err)
	}
	return nil
}

// explain converts an error from probe into a message with a remedy for the user.
func explain(u *url.URL, k kind, access Access, err error) error {
	where := u.Scheme + "://" + u.Host
	if errors.Is(err, errReplaced) {
		return tidemill.Invalid("the service behind %s %w", "it must support conditional writes (If-None-Match: *); recent versions of most servers do", where, err)
	}
	if errors.Is(err, errAltered) {
		return tidemill.Invalid("the service behind %s %w", "update the server, or use a different one", where, err)
	}
	reason := explainCertificate(err)
	if reason == "" {
		reason = k.explain(err, access)
	}
	if reason != "" {
		return fmt.Errorf("the store %s cannot be used: %s: %w", where, reason, tidemill.ErrInvalid)
	}
	switch code := gcerrors.Code(err); {
	case code == gcerrors.NotFound, errors.Is(err, errNoBucket):
		return fmt.Errorf("the store's bucket %s does not exist; create it, or correct --store: %w", where, tidemill.ErrNotFound)
	case code == gcerrors.PermissionDenied:
		return fmt.Errorf("the store %s refuses this node's credentials; they need to %s: %w: %w", where, access.rights(), tidemill.ErrDenied, err)
	}
	return fmt.Errorf("the store %s does not answer: %w: %w", where, tidemill.ErrUnavailable, err)
}

// explainCertificate describes the problem if err is about the service's TLS certificate, and returns "" otherwise.
func explainCertificate(err error) string {
	var (
		invalid  x509.CertificateInvalidError
		stranger x509.UnknownAuthorityError
		host     x509.HostnameError
	)
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "the service's certificate has expired or is not valid yet; replace it, or set this machine's clock"
	case errors.As(err, &invalid):
		return "the service's certificate cannot be used: " + invalid.Error()
	case errors.As(err, &stranger):
		return "no authority that this machine trusts has signed the service's certificate; add the authority to the system's trust store, or for S3 name its PEM file in AWS_CA_BUNDLE"
	case errors.As(err, &host):
		return "the service's certificate is not valid for the host in endpoint="
	}
	return ""
}
