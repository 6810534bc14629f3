package fileblob

import (
	"context"
	"errors"
	"os"

	"gocloud.dev/blob"
)

// IsDirectory reports whether a store was opened by this package.
func IsDirectory(store *blob.Bucket) bool { return store.As(new(*bucket)) }

// Link makes a file a new blob, as durably as a write does but without a copy. The file must not change afterwards. Link fails unless
// the store is a directory on the same file system.
func Link(ctx context.Context, store *blob.Bucket, name, path string) error {
	var b *bucket
	if !store.As(&b) || b.unlock == nil {
		return errUnsupported
	}
	if err := checkName(name); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return errorKind(err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return errorKind(err)
	}
	return (&writer{ctx: ctx, b: b, name: name, temp: path, createOnly: true}).commitBlob()
}
