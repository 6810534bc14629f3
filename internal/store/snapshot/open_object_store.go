package snapshot

import (
	"context"
	"io"
	"net/url"
	"slices"
	"strings"

	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot/cloudblob"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
)

// # Cloud object stores
//
// --store s3://… and gs://… use the drivers of gocloud.dev. Snapshots need create-if-absent, but some S3-compatible servers ignore that
// condition. A node therefore tests it at every start, which also detects a missing bucket, wrong credentials and clock skew.
//
// The SDKs retry requests, so a write whose answer was lost can look like a collision. Every writer handles this by reading the record that
// took its number.
//
// Time limits apply to progress and not to a whole request, so a large file on a slow link completes. The SDKs do not repeat a body that
// breaks off, and decoders take its error for a short file. Readers therefore use download, which continues with a range request.
//
// The SDKs add 40 MB to the binary and two minutes to a first build, so they are behind the build tag cloud.
//
// --store - has to be a flag, because the stream node cannot tell whether a node with role store will join later.
//
// Rejected:
//   - A separate module for the drivers. It would need a second main package and a second set of versions.
//   - Trusting the service's documentation. A proxy may drop the condition.

// Access is the level of permission that a caller needs on a store.
type Access = cloudblob.Access

// Kinds of Access. A directory that is opened with ReadAccess must exist, and is not locked.
const (
	FullAccess   = cloudblob.FullAccess
	AppendAccess = cloudblob.AppendAccess
	ReadAccess   = cloudblob.ReadAccess
)

// ProbePrefix starts the names of the blobs that OpenBucket may leave in a store. They hold no data.
const ProbePrefix = cloudblob.ProbePrefix

// storeKind opens the stores of one URL scheme. To add a kind, write a package that returns a *blob.Bucket and add an
// entry to storeKinds.
type storeKind struct {
	scheme string
	form   string // URL pattern shown in help and errors; empty if the kind is not advertised
	// options is set if the URL may have a user, query or fragment. The function in the field open must then reject any
	// that it does not support.
	options bool
	open    func(ctx context.Context, u *url.URL, access Access) (*blob.Bucket, error)
}

// storeKinds returns the supported kinds of store:
//
//	file:///var/lib/tidemill/store   a directory, created if necessary (fileblob)
//	s3://BUCKET/PREFIX?region=…      S3 or a compatible service (cloudblob)
//	gs://BUCKET/PREFIX               Google Cloud Storage (cloudblob)
//	mem://                           in memory, lost when the process exits; for tests
func storeKinds() []storeKind {
	all := []storeKind{
		{scheme: "file", form: "file:///DIRECTORY", open: openDirectoryStore},
		{scheme: "mem", open: openMemoryStore},
	}
	for _, s := range cloudblob.Schemes() {
		all = append(all, storeKind{scheme: s, form: s + "://BUCKET/PREFIX", options: true, open: cloudblob.OpenWithAccess})
	}
	return all
}

// StoreURLPatterns returns the URL patterns that OpenBucket accepts, for use in help and error messages.
func StoreURLPatterns() []string {
	var forms []string
	for _, k := range storeKinds() {
		if k.form != "" {
			forms = append(forms, k.form)
		}
	}
	return forms
}

// IsCloudURL reports whether a text begins like the URL of a cloud store, even if this build does not support that store.
func IsCloudURL(text string) bool {
	scheme, _, isURL := strings.Cut(text, "://")
	return isURL && slices.Contains(cloudblob.Schemes(), scheme)
}

// OpenBucket opens the store at a URL; storeKinds lists the accepted forms. The error wraps tidemill.ErrInvalid for any
// other URL, and tidemill.ErrExists for a directory that another process has locked. The caller must close the bucket.
func OpenBucket(ctx context.Context, storeURL string) (*blob.Bucket, error) {
	return OpenBucketWithAccess(ctx, storeURL, FullAccess)
}

// OpenBucketWithAccess is OpenBucket for a caller that needs only some permissions.
func OpenBucketWithAccess(ctx context.Context, storeURL string, access Access) (*blob.Bucket, error) {
	forms := StoreURLPatterns()
	last := len(forms) - 1
	remedy := "give " + strings.Join(forms[:last], ", ") + " or " + forms[last]
	u, err := url.Parse(storeURL)
	if err != nil {
		// The parser's error would repeat the URL, and with it whatever secrets it holds.
		return nil, tidemill.Invalid("the store's URL cannot be parsed", remedy)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	all := storeKinds()
	at := slices.IndexFunc(all, func(k storeKind) bool { return k.scheme == u.Scheme })
	if (at < 0 || !all[at].options) && (u.RawQuery != "" || u.Fragment != "" || u.User != nil) {
		return nil, tidemill.Invalid("a %s store takes no user, query or fragment", remedy, u.Scheme)
	}
	if at < 0 {
		return nil, tidemill.Invalid("stores of kind %q are not supported", remedy, TruncateText(u.Scheme))
	}
	return all[at].open(ctx, u, access)
}

func openDirectoryStore(_ context.Context, u *url.URL, access Access) (*blob.Bucket, error) {
	if u.Host != "" || u.Path == "" || u.Path == "/" {
		return nil, tidemill.Invalid("the store's URL names no absolute directory", "give file:///DIRECTORY, with three slashes")
	}
	return fileblob.Open(u.Path, fileblob.Options{ReadOnly: access == ReadAccess})
}

func openMemoryStore(_ context.Context, u *url.URL, _ Access) (*blob.Bucket, error) {
	if u.Host != "" || u.Path != "" {
		return nil, tidemill.Invalid("a mem store has no name", "give mem://")
	}
	return memblob.OpenBucket(nil), nil
}

// Copy copies the named blob from one store to another. It returns tidemill.ErrExists if the destination already has
// the blob, and tidemill.ErrNotFound if the source lacks it. Copy does not verify the bytes; readers of the copy do.
func Copy(ctx context.Context, to, from *blob.Bucket, name string) (err error) {
	return copyAs(ctx, to, from, name, name)
}

// copyAs is like Copy, but gives the copy of the blob source another name.
func copyAs(ctx context.Context, to, from *blob.Bucket, name, source string) error {
	r, err := download.Open(ctx, from, source)
	if err != nil {
		return WrapStoreError("read", source, err)
	}
	defer r.Close()
	// A write that is cancelled leaves nothing behind.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, err := to.NewWriter(ctx, name, &blob.WriterOptions{ContentType: contentType, IfNotExist: true})
	if err != nil {
		return wrapCreateError(name, err)
	}
	if _, err := io.Copy(w, r); err != nil {
		cancel()
		_ = w.Close()
		return WrapStoreError("copy", name, err)
	}
	return wrapCreateError(name, w.Close())
}
