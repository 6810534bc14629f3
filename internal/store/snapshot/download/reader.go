package download

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// attempts is the number of consecutive requests that may break off without delivering a byte.
const attempts = 4

// Reader reads one blob. It is not safe for concurrent use.
type Reader struct {
	ctx      context.Context // context of the call to Open
	bucket   *blob.Bucket
	name     string
	size     int64
	modified time.Time

	body   *blob.Reader // nil after a request has broken off
	offset int64        // number of bytes that Read has returned
	err    error        // the error that ended the download early
}

// Open starts to download a blob. Its error is the bucket's. The caller closes the Reader.
func Open(ctx context.Context, b *blob.Bucket, name string) (*Reader, error) {
	body, err := b.NewReader(ctx, name, nil)
	if err != nil {
		return nil, withoutEOF(err)
	}
	r := &Reader{ctx: ctx, bucket: b, name: name, size: body.Size(), modified: body.ModTime(), body: body}
	if r.size <= 0 { // the blob is empty, or a proxy has removed the response's length
		attrs, err := b.Attributes(ctx, name)
		if err != nil {
			_ = r.Close()
			return nil, withoutEOF(err)
		}
		r.size = attrs.Size
	}
	return r, nil
}

// All returns the contents of a blob.
func All(ctx context.Context, b *blob.Bucket, name string) ([]byte, error) {
	r, err := Open(ctx, b, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// Size returns the blob's size in bytes.
func (r *Reader) Size() int64 { return r.size }

// Err returns the error that ended the download early, or nil. A caller uses it to tell a failed read from damaged data.
func (r *Reader) Err() error { return r.err }

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	if r.offset == r.size {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), r.size-r.offset)]
	wait := retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}
	for failures := 1; r.err == nil; failures++ {
		if r.body == nil {
			if r.err = r.resume(); r.err != nil {
				break
			}
		}
		n, err := r.body.Read(p)
		r.offset += int64(n)
		if err != nil {
			_ = r.Close()
		}
		switch {
		case n > 0 || err == nil:
			return n, nil
		case failures == attempts:
			r.err = fmt.Errorf("the download broke off after %d of %d bytes: %w: %v", r.offset, r.size, tidemill.ErrUnavailable, errtext.WithoutPath(err))
		case !wait.Wait(r.ctx):
			r.err = r.ctx.Err()
		}
	}
	return 0, r.err
}

// resume requests the rest of the blob.
func (r *Reader) resume() error {
	body, err := r.bucket.NewRangeReader(r.ctx, r.name, r.offset, -1, nil)
	if err != nil {
		return withoutEOF(err)
	}
	if body.Size() > 0 && body.Size() != r.size || !body.ModTime().Equal(r.modified) {
		_ = body.Close()
		return fmt.Errorf("the blob was replaced during its download: %w", tidemill.ErrUnavailable)
	}
	r.body = body
	return nil
}

// Close ends the current request.
func (r *Reader) Close() error {
	if r.body == nil {
		return nil
	}
	err := r.body.Close()
	r.body = nil
	return err
}

// withoutEOF converts the error of a connection that closed early into tidemill.ErrUnavailable.
func withoutEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: %v", tidemill.ErrUnavailable, err)
	}
	return err
}
