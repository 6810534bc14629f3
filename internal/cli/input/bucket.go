package input

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// concurrentDownloads is the number of objects that are read at a time. It hides the latency of small ones.
const concurrentDownloads = 16

// IsBucket reports whether an argument is the URL of a folder, file or pattern in a bucket.
func IsBucket(name string) bool { return snapshot.IsCloudURL(name) }

// WithoutOptions returns an argument without the options that the URL of a bucket may end in.
func WithoutOptions(name string) string {
	if IsBucket(name) {
		name, _, _ = strings.Cut(name, "?")
	}
	return name
}

// bucketOpener opens a folder of a bucket for reading. The folder "." is the whole bucket.
type bucketOpener func(ctx context.Context, dir string) (*blob.Bucket, error)

// addFromBucket adds the parts at a URL. The path is taken as it is written, because the names of partitions contain escapes.
func (f *finder) addFromBucket(ctx context.Context, given string) error {
	address, options, _ := strings.Cut(given, "?")
	scheme, rest, _ := strings.Cut(address, "://")
	host, key, _ := strings.Cut(rest, "/")
	if strings.Contains(host, "@") {
		return tidemill.Invalid("the URL of a bucket takes no user", "configure credentials as you would for the service's own tools")
	}
	return f.addObjects(ctx, scheme+"://"+host, path.Clean("./"+key), func(ctx context.Context, dir string) (*blob.Bucket, error) {
		u := url.URL{Scheme: scheme, Host: host, Path: path.Join("/", dir), RawQuery: options}
		return snapshot.OpenBucketWithAccess(ctx, u.String(), snapshot.ReadAccess)
	})
}

// addObjects downloads the objects that key names to a temporary folder, and adds them as it would add local files. So commands can read them
// several times, and the same rules choose the parts. bucket is the bucket's URL in messages.
func (f *finder) addObjects(ctx context.Context, bucket, key string, open bucketOpener) (err error) {
	root, pattern := splitPattern(key)
	b, objects, err := listObjects(ctx, open, root, "")
	if err == nil && len(objects) == 0 && pattern == nil && key != "." { // the key may name one object
		_ = b.Close()
		root = path.Dir(key)
		b, objects, err = listObjects(ctx, open, root, path.Base(key))
		objects = slices.DeleteFunc(objects, func(o *blob.ListObject) bool { return o.Key != path.Base(key) })
	} else if err == nil {
		err = checkNoTableLogInBucket(ctx, open, bucket, root, objects)
		objects = slices.DeleteFunc(objects, func(o *blob.ListObject) bool {
			elements := strings.Split(o.Key, "/")
			return slices.ContainsFunc(elements, isHidden) || isSideFile(o.Key) || !matches(pattern, elements)
		})
	}
	if b != nil {
		defer b.Close()
	}
	if err != nil {
		return err
	}
	if len(objects) == 0 {
		return &tidemill.InputError{Place: tidemill.Place{File: bucket + "/" + key}, What: "the bucket has no table there", Remedy: "check the name"}
	}
	if f.downloads == "" {
		if f.downloads, err = os.MkdirTemp("", "tidemill-bucket-"); err != nil {
			return err
		}
	}
	copies, err := os.MkdirTemp(f.downloads, "")
	if err == nil {
		err = downloadObjects(ctx, b, objects, filepath.Join(copies, root))
	}
	if err != nil {
		return fmt.Errorf("%s/%s: %w", bucket, key, err)
	}
	var local finder
	err = local.add(ctx, filepath.Join(copies, key), false)
	for _, p := range local.parts {
		p.Copy, p.Name = p.Name, bucket+strings.TrimPrefix(p.Name, copies)
		f.parts = append(f.parts, p)
	}
	for _, note := range local.notes {
		f.notes = append(f.notes, strings.ReplaceAll(note, copies, bucket))
	}
	if in, ok := errors.AsType[*tidemill.InputError](err); ok {
		in.Place.File = bucket + strings.TrimPrefix(in.Place.File, copies)
	}
	return err
}

// listObjects opens a folder of a bucket, and returns the objects whose keys there begin with prefix. It leaves out empty ones, which
// stand for folders. The caller closes the bucket unless that is nil.
func listObjects(ctx context.Context, open bucketOpener, dir, prefix string) (b *blob.Bucket, objects []*blob.ListObject, err error) {
	if b, err = open(ctx, dir); err != nil {
		return nil, nil, err
	}
	for list := b.List(&blob.ListOptions{Prefix: prefix}); ; {
		o, err := list.Next(ctx)
		if errors.Is(err, io.EOF) {
			return b, objects, nil
		}
		if err != nil {
			return b, nil, snapshot.WrapStoreError("list", dir, err)
		}
		if o.Size > 0 {
			objects = append(objects, o)
		}
	}
}

// checkNoTableLogInBucket refuses the objects of a folder if they have a table's log, or if the folder is a partition of such a table.
func checkNoTableLogInBucket(ctx context.Context, open bucketOpener, bucket, dir string, objects []*blob.ListObject) error {
	above := dir
	for mayLieInTable(path.Base(above)) {
		above = path.Dir(above)
	}
	for _, l := range tableLogs {
		has := func(objects []*blob.ListObject) bool {
			return slices.ContainsFunc(objects, func(o *blob.ListObject) bool {
				return matches(append([]string{"**"}, l.files()...), strings.Split(o.Key, "/"))
			})
		}
		if has(objects) {
			return l.refusal(bucket + "/" + dir)
		}
		if above == dir {
			continue
		}
		b, log, _ := listObjects(ctx, open, above, l.folder+"/") // the credentials may be limited to dir
		if b != nil {
			_ = b.Close()
		}
		if has(log) {
			return l.refusal(bucket + "/" + above)
		}
	}
	return nil
}

// downloadObjects copies objects to their keys below dir.
func downloadObjects(ctx context.Context, b *blob.Bucket, objects []*blob.ListObject, dir string) error {
	var size int64
	for _, o := range objects {
		size += o.Size
	}
	if free, _, known := diskspace.Disk(os.TempDir()); known && size > free {
		return tidemill.Invalid("the files have %s, and %s has room for %s", "set TMPDIR to a larger disk, or name fewer partitions at a time",
			diskspace.Size(size), os.TempDir(), diskspace.Size(free))
	}
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(concurrentDownloads)
	for _, o := range objects {
		all.Go(func() error { return downloadObject(ctx, b, o.Key, dir) })
	}
	return all.Wait()
}

func downloadObject(ctx context.Context, b *blob.Bucket, key, dir string) error {
	if !filepath.IsLocal(key) {
		return tidemill.Invalid("the key %q leads out of its folder", "rename the object", key)
	}
	r, err := download.Open(ctx, b, key)
	if err != nil {
		return snapshot.WrapStoreError("read", key, err)
	}
	defer r.Close()
	name := filepath.Join(dir, key)
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	w, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	return errors.Join(err, w.Close())
}
