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
)

// kind opens the bucket of a URL whose options it knows.
type kind struct {
	options []string
	open    func(ctx context.Context, bucket string, q url.Values) (*blob.Bucket, error)
	// why says more of a service's own errors, where it can; else "".
	why func(error, Access) string
	// tries reports whether uploads in parts have to be tried too; nil: never.
	tries func(*blob.Bucket) bool
}

// Access is what a caller needs to do with a bucket.
type Access int

// Kinds of Access.
const (
	FullAccess   Access = iota // read, write, list and delete
	AppendAccess               // read, write and list
	ReadAccess                 // read and list
)

// rights names the permissions that a needs.
func (a Access) rights() string {
	switch a {
	case AppendAccess:
		return "read, write and list"
	case ReadAccess:
		return "read and list"
	}
	return "read, write, list and delete"
}

// Schemes are those that Open takes, whether this program has them or not.
func Schemes() []string { return []string{"s3", "gs"} }

// Open opens s3://BUCKET/PREFIX?region=…&endpoint=… or gs://BUCKET/PREFIX, and makes sure that it can hold a store: that
// it is there, may be read and written, and refuses to create what exists. Credentials are found as the service's own
// tools find them. The error says what is wrong and what to do, and holds no secret of the URL.
func Open(ctx context.Context, u *url.URL) (*blob.Bucket, error) {
	return OpenFor(ctx, u, FullAccess)
}

// OpenFor is Open for a caller that needs only some permissions. It tries no others.
func OpenFor(ctx context.Context, u *url.URL, access Access) (*blob.Bucket, error) {
	k, ok := kinds()[u.Scheme]
	if !ok {
		return nil, tidemill.Invalid("this program was built without %s stores", "take a release, or build with go build -tags cloud ./cmd/tidemill", u.Scheme)
	}
	if u.User != nil || u.Fragment != "" {
		return nil, tidemill.Invalid("the URL of a %s store takes no user and no fragment", "credentials are found as the service's own tools find them", u.Scheme)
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
			return nil, tidemill.Invalid("a %s store has no option %.40q", "it has "+strings.Join(k.options, ", "), u.Scheme, name)
		}
	}
	b, err := k.open(ctx, u.Host, q)
	if err != nil {
		return nil, err
	}
	parts := k.tries != nil && k.tries(b)
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		b = blob.PrefixedBucket(b, prefix+"/")
	}
	if err := probe(ctx, b, parts, access); err != nil {
		_ = b.Close()
		return nil, explain(u, k, access, err)
	}
	return b, nil
}

// errReplaced says that a store has written over a blob that it was asked to create.
var errReplaced = errors.New("replaced a blob that it was asked to create")

// errAltered says that a store returns other bytes than were written: some servers keep the framing of uploads that they do not know.
var errAltered = errors.New("returns other bytes than were written")

// probe makes sure that b can be written, read, listed and emptied, and that of two who create a blob the second is
// refused: commits depend on it, and some servers that speak S3's protocol ignore it. With parts it tries that for an upload in parts too,
// as files above 8 MiB are written: the condition is another request's then.
//
// With FullAccess nothing of it stays. With AppendAccess its blobs stay, under fixed names so that they do not accumulate. With
// ReadAccess it only lists the bucket.
func probe(ctx context.Context, b *blob.Bucket, parts bool, access Access) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if access == ReadAccess {
		if _, _, err := b.ListPage(ctx, blob.FirstPageToken, 1, nil); err != nil {
			return fmt.Errorf("list: %w", err)
		}
		return nil
	}
	content := []byte("whether this store refuses to create what exists")
	err := tryOut(ctx, b, access, content, &blob.WriterOptions{ContentType: "text/plain", IfNotExist: true})
	if err == nil && parts {
		err = tryOut(ctx, b, access, bytes.Repeat(content, leastPart/len(content)+2), &blob.WriterOptions{ContentType: "text/plain", IfNotExist: true, BufferSize: leastPart})
	}
	return err
}

// leastPart is the size of S3's smallest part of an upload.
const leastPart = 5 << 20

func tryOut(ctx context.Context, b *blob.Bucket, access Access, content []byte, opts *blob.WriterOptions) error {
	name := "probe/" + rand.Text()
	if access == AppendAccess {
		name = fmt.Sprintf("probe/%d-bytes", len(content))
	}
	create := func() error { return b.WriteAll(ctx, name, content, opts) }
	if err := create(); err != nil && gcerrors.Code(err) != gcerrors.FailedPrecondition { // a try before may have arrived
		return fmt.Errorf("write: %w", err)
	}
	switch err := create(); {
	case err == nil:
		_ = b.Delete(ctx, name)
		return errReplaced
	case gcerrors.Code(err) != gcerrors.FailedPrecondition:
		return fmt.Errorf("write: %w", err)
	}
	switch got, err := b.ReadAll(ctx, name); {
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

// explain says what err of a first look means for who gave the URL.
func explain(u *url.URL, k kind, access Access, err error) error {
	where := u.Scheme + "://" + u.Host
	if errors.Is(err, errReplaced) {
		return tidemill.Invalid("the service behind %s %w", "it has to know conditional writes (If-None-Match: *); newer versions of most servers do", where, err)
	}
	if errors.Is(err, errAltered) {
		return tidemill.Invalid("the service behind %s %w", "update it, or take another one", where, err)
	}
	said := certificate(err)
	if said == "" {
		said = k.why(err, access)
	}
	if said != "" {
		return fmt.Errorf("the store %s cannot be used: %s: %w", where, said, tidemill.ErrInvalid)
	}
	switch gcerrors.Code(err) {
	case gcerrors.NotFound:
		return fmt.Errorf("the store's bucket %s is not there; create it, or correct --store: %w", where, tidemill.ErrNotFound)
	case gcerrors.PermissionDenied:
		return fmt.Errorf("the store %s refuses this node's credentials; they need to %s: %w: %w", where, access.rights(), tidemill.ErrDenied, err)
	}
	return fmt.Errorf("the store %s does not answer: %w: %w", where, tidemill.ErrUnavailable, err)
}

// certificate says what is wrong with the certificate that a service shows, or "".
func certificate(err error) string {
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
		return "no authority that this machine knows has signed the service's certificate; add the authority to the system's, or for S3 name its PEM file in AWS_CA_BUNDLE"
	case errors.As(err, &host):
		return "the service's certificate is not for the host that endpoint= names"
	}
	return ""
}
