package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
)

// bucketAndHasher is the destination of files that are written concurrently: a bucket and their shared SHA-256 computation.
type bucketAndHasher struct {
	bucket *blob.Bucket
	sums   *parallelHasher
}

func newBucketAndHasher(b *blob.Bucket) bucketAndHasher {
	return bucketAndHasher{b, newParallelHasher()}
}

// arrowBlobWriter is an Arrow file being written to the store. It is created by the first batch, so
// that a file without rows never exists.
type arrowBlobWriter struct {
	ctx    context.Context // context of the single call that uses this writer
	cancel context.CancelFunc
	bucket *blob.Bucket
	schema *arrow.Schema
	info   *Blob

	page  *[]byte // buffered bytes that are not yet written to the store
	sum   *fileHashState
	quick hash.Hash
	w     *blob.Writer
	arrow *arrowWriter
}

// newArrowBlobWriter starts an Arrow file in the store. The returned writer fills in info as it writes, except for
// info.SHA256, which is set by the time the target's parallelHasher.finish returns.
func newArrowBlobWriter(ctx context.Context, to bucketAndHasher, s *arrow.Schema, info *Blob) *arrowBlobWriter {
	ctx, cancel := context.WithCancel(ctx)
	return &arrowBlobWriter{ctx: ctx, cancel: cancel, bucket: to.bucket, schema: s, info: info, sum: to.sums.startFile(), quick: xxh3.New128()}
}

// Write buffers the file's bytes and writes each full page to the store.
func (a *arrowBlobWriter) Write(p []byte) (int, error) {
	written := len(p)
	for {
		n := min(len(p), pageBytes-len(*a.page))
		*a.page, p = append(*a.page, p[:n]...), p[n:]
		if len(p) == 0 {
			return written, nil
		}
		if err := a.flush(); err != nil {
			return 0, err
		}
		a.page = a.sum.add(a.page)
	}
}

// flush writes the page to the store.
func (a *arrowBlobWriter) flush() error {
	n, err := a.w.Write(*a.page)
	a.quick.Write(*a.page)
	a.info.Bytes += int64(n)
	return err
}

// writeBatch appends a record batch that belongs to one shard. shard is negative for files that are not divided by shard.
func (a *arrowBlobWriter) writeBatch(shard int, columns ...arrow.Array) error {
	if err := a.ctx.Err(); err != nil {
		return err
	}
	if a.w == nil {
		w, err := a.bucket.NewWriter(a.ctx, a.info.Name, &blob.WriterOptions{ContentType: contentType, IfNotExist: true})
		if err != nil {
			return wrapCreateError(a.info.Name, err)
		}
		a.w, a.page = w, pages.Get().(*[]byte)
		if a.arrow, err = newArrowWriter(a, a.schema); err != nil {
			return err
		}
	}
	if err := a.arrow.write(columns...); err != nil {
		return wrapCreateError(a.info.Name, err)
	}
	a.info.Rows += int64(columns[0].Len())
	if shard < 0 {
		return nil
	}
	n := len(a.info.Shards)
	if n == 0 || a.info.Shards[n-1] != shard {
		a.info.Shards, n = append(a.info.Shards, shard), n+1
		if a.info.Table != "" {
			a.info.ShardRows = append(a.info.ShardRows, 0)
		}
	}
	if a.info.Table != "" {
		a.info.ShardRows[n-1] += int64(columns[0].Len())
	}
	return nil
}

// close commits the blob. If err, the result of writing the batches, is not nil, it discards the blob instead.
func (a *arrowBlobWriter) close(err error) error {
	defer a.cancel()
	if a.w == nil {
		return err
	}
	if err == nil {
		if err = a.arrow.close(); err == nil {
			err = a.flush()
		}
		err = wrapCreateError(a.info.Name, err)
	}
	if err != nil {
		a.cancel() // cancelling the writer's context discards the blob
		_ = a.w.Close()
		return err
	}
	a.sum.addLastPage(a.page, &a.info.SHA256)
	a.info.XXH3 = hex.EncodeToString(a.quick.Sum(nil))
	err = wrapCreateError(a.info.Name, a.w.Close())
	if errors.Is(err, tidemill.ErrExists) {
		a.sum.in.finish()
		return checkSameContents(a.ctx, a.bucket, *a.info, err)
	}
	return err
}

// checkSameContents returns nil if a blob that already exists has the contents that info describes. exists is the error of the
// attempt to create it.
func checkSameContents(ctx context.Context, b *blob.Bucket, info Blob, exists error) error {
	err := CheckBlob(ctx, b, info)
	if errors.Is(err, tidemill.ErrCorrupt) {
		return fmt.Errorf("%w, with different contents", exists)
	}
	return err
}

// createBlob creates a blob with the given data, and returns info with the size and checksums set. It also succeeds if the
// blob already exists with the same bytes.
func createBlob(ctx context.Context, b *blob.Bucket, info Blob, data []byte) (Blob, error) {
	sum := sha256.Sum256(data)
	info.Bytes, info.SHA256, info.XXH3 = int64(len(data)), hex.EncodeToString(sum[:]), digestFromHash(xxh3.Hash128(data)).String()
	err := Create(ctx, b, info.Name, data)
	if errors.Is(err, tidemill.ErrExists) {
		err = checkSameContents(ctx, b, info, err)
	}
	return info, err
}
