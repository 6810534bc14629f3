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
	"github.com/tidemill/tidemill/internal/snapshot/cloudblob"
	"github.com/tidemill/tidemill/internal/snapshot/fileblob"
)

// Access is what a caller needs to do with a store.
type Access = cloudblob.Access

// Kinds of Access. A directory that is opened with ReadAccess must exist, and is not locked.
const (
	FullAccess   = cloudblob.FullAccess
	AppendAccess = cloudblob.AppendAccess
	ReadAccess   = cloudblob.ReadAccess
)

// kindOfStore opens the stores of some URLs. A new kind is a package that makes a *blob.Bucket, and an entry in kindsOfStore.
type kindOfStore struct {
	scheme string
	form   string // of its URLs, for people; "": it is not offered to them
	// options: open takes what else a URL may have, such as a query, and refuses what it does not know. Else there must be none.
	options bool
	open    func(ctx context.Context, u *url.URL, access Access) (*blob.Bucket, error)
}

// kindsOfStore returns those that there are:
//
//	file:///var/lib/tidemill/store   a directory, made unless it exists (fileblob)
//	s3://BUCKET/PREFIX?region=…      S3 or what speaks its protocol (cloudblob)
//	gs://BUCKET/PREFIX               Google Cloud Storage (cloudblob)
//	mem://                           memory, gone when the process ends: for tests
func kindsOfStore() []kindOfStore {
	all := []kindOfStore{
		{scheme: "file", form: "file:///DIRECTORY", open: openDirectory},
		{scheme: "mem", open: openMemory},
	}
	for _, s := range cloudblob.Schemes() {
		all = append(all, kindOfStore{scheme: s, form: s + "://BUCKET/PREFIX", options: true, open: cloudblob.OpenFor})
	}
	return all
}

// StoreURLs returns the forms of URL that OpenBucket takes, for people.
func StoreURLs() []string {
	var forms []string
	for _, k := range kindsOfStore() {
		if k.form != "" {
			forms = append(forms, k.form)
		}
	}
	return forms
}

// OpenBucket opens the store at a URL; kindsOfStore has the forms. Anything else wraps tidemill.ErrInvalid; a directory that another
// process uses tidemill.ErrExists. The caller closes the bucket.
func OpenBucket(ctx context.Context, storeURL string) (*blob.Bucket, error) {
	return OpenBucketFor(ctx, storeURL, FullAccess)
}

// OpenBucketFor is OpenBucket for a caller that needs only some permissions.
func OpenBucketFor(ctx context.Context, storeURL string, access Access) (*blob.Bucket, error) {
	forms := StoreURLs()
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
	all := kindsOfStore()
	at := slices.IndexFunc(all, func(k kindOfStore) bool { return k.scheme == u.Scheme })
	if (at < 0 || !all[at].options) && (u.RawQuery != "" || u.Fragment != "" || u.User != nil) {
		return nil, tidemill.Invalid("a %s store takes no user, query or fragment", remedy, u.Scheme)
	}
	if at < 0 {
		return nil, tidemill.Invalid("stores of kind %q are not supported", remedy, Clip(u.Scheme))
	}
	return all[at].open(ctx, u, access)
}

func openDirectory(_ context.Context, u *url.URL, access Access) (*blob.Bucket, error) {
	if u.Host != "" || u.Path == "" || u.Path == "/" {
		return nil, tidemill.Invalid("the store's URL names no absolute directory", "give file:///DIRECTORY, with three slashes")
	}
	return fileblob.Open(u.Path, fileblob.Options{ReadOnly: access == ReadAccess})
}

func openMemory(_ context.Context, u *url.URL, _ Access) (*blob.Bucket, error) {
	if u.Host != "" || u.Path != "" {
		return nil, tidemill.Invalid("a mem store has no name", "give mem://")
	}
	return memblob.OpenBucket(nil), nil
}

// Copy copies a blob under its name from one store to another, where it must not exist yet
// (tidemill.ErrExists). tidemill.ErrNotFound: there is none. Nothing is verified: whoever reads
// the copy does.
func Copy(ctx context.Context, to, from *blob.Bucket, name string) (err error) {
	r, err := from.NewReader(ctx, name, nil)
	if err != nil {
		return StoreError("read", name, err)
	}
	defer r.Close()
	// A write that is cancelled leaves nothing behind.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, err := to.NewWriter(ctx, name, &blob.WriterOptions{ContentType: contentType, IfNotExist: true})
	if err != nil {
		return createError(name, err)
	}
	if _, err := io.Copy(w, r); err != nil {
		cancel()
		_ = w.Close()
		return StoreError("copy", name, err)
	}
	return createError(name, w.Close())
}
