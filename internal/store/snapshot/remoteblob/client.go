package remoteblob

import (
	"context"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/gcerrors"
	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/snapshot/storepb"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Open returns the store served at the other end of conn. Closing the bucket does not close conn, which the caller
// owns. Errors keep their kind: errors.Is matches tidemill.ErrNotFound and the like, and gcerrors.Code returns the
// portable code.
func Open(conn grpc.ClientConnInterface) *blob.Bucket {
	return blob.NewBucket(&bucket{client: storepb.NewStoreClient(conn)})
}

// bucket implements driver.Bucket with a client of the store service.
type bucket struct {
	client  storepb.StoreClient
	crowded atomic.Bool
}

func (b *bucket) Attributes(ctx context.Context, name string) (*driver.Attributes, error) {
	in, err := call(ctx, b.client.Stat, &storepb.StatRequest{Name: name})
	if err != nil {
		return nil, err
	}
	return &driver.Attributes{ContentType: contentType, Size: in.GetSize(), ModTime: modTime(in),
		ETag: fmt.Sprintf("\"%x-%x\"", in.GetModTimeNs(), in.GetSize())}, nil
}

func modTime(in *storepb.Info) time.Time { return time.Unix(0, in.GetModTimeNs()) }

func (b *bucket) ListPaged(ctx context.Context, opts *driver.ListOptions) (*driver.ListPage, error) {
	if opts.BeforeList != nil {
		if err := opts.BeforeList(noAsConversion); err != nil {
			return nil, err
		}
	}
	reply, err := call(ctx, b.client.List, &storepb.ListRequest{Prefix: opts.Prefix, Delimiter: opts.Delimiter,
		PageSize: int32(min(opts.PageSize, math.MaxInt32)), PageToken: opts.PageToken})
	if err != nil {
		return nil, err
	}
	b.crowded.Store(reply.GetCrowded())
	page := &driver.ListPage{NextPageToken: reply.GetNextPageToken()}
	for _, o := range reply.GetObjects() {
		object := &driver.ListObject{Key: o.GetName(), IsDir: o.GetIsFolder()}
		if !object.IsDir {
			object.Size, object.ModTime = o.GetInfo().GetSize(), modTime(o.GetInfo())
		}
		page.Objects = append(page.Objects, object)
	}
	return page, nil
}

func noAsConversion(any) bool { return false }

func (b *bucket) NewRangeReader(ctx context.Context, name string, offset, length int64, opts *driver.ReaderOptions) (r driver.Reader, err error) {
	if opts.BeforeRead != nil {
		if err := opts.BeforeRead(noAsConversion); err != nil {
			return nil, err
		}
	}
	err = withRetries(ctx, func() (err error) {
		r, err = b.startDownload(ctx, name, offset, length)
		return err
	})
	return r, err
}

// startDownload makes one attempt to open a Get stream.
func (b *bucket) startDownload(ctx context.Context, name string, offset, length int64) (driver.Reader, error) {
	ctx, dog := retry.NewWatchdog(ctx)
	var stream grpc.ServerStreamingClient[storepb.GetReply]
	var first *storepb.GetReply
	err := dog.Guard(callLimit, func() (err error) {
		if stream, err = b.client.Get(ctx, &storepb.GetRequest{Name: name, Offset: offset, Length: length}); err == nil {
			first, err = stream.Recv()
		}
		return err
	})
	if err == io.EOF || err == nil && first.GetInfo() == nil {
		err = fmt.Errorf("%w: the store's response does not start with the blob's size", tidemill.ErrUnavailable)
	}
	if err != nil {
		dog.Close()
		return nil, err
	}
	size := first.GetInfo().GetSize()
	left := max(0, size-offset)
	if length >= 0 {
		left = min(left, length)
	}
	return &reader{stream: stream, dog: dog, left: left, in: rpc.ZeroCopyIncomingMessage{Message: new(storepb.GetReply)},
		attrs: driver.ReaderAttributes{ContentType: contentType, Size: size, ModTime: modTime(first.GetInfo())}}, nil
}

type reader struct {
	stream grpc.ServerStreamingClient[storepb.GetReply]
	dog    *retry.Watchdog
	in     rpc.ZeroCopyIncomingMessage // most recently received message
	chunk  []byte                      // unread bytes of the current message
	left   int64                       // number of bytes that Read has not returned yet, including the rest of the current message
	attrs  driver.ReaderAttributes
}

func (r *reader) Read(p []byte) (int, error) {
	for len(r.chunk) == 0 {
		err := r.dog.Guard(chunkLimit, func() error { return r.stream.RecvMsg(&r.in) })
		if errors.Is(err, io.EOF) {
			if r.left != 0 {
				return 0, fmt.Errorf("%w: the store's response ended %d bytes early", tidemill.ErrUnavailable, r.left)
			}
			return 0, io.EOF
		}
		if err != nil {
			return 0, rpc.FromStatus(err)
		}
		if r.chunk = r.in.Message.(*storepb.GetReply).GetChunk(); int64(len(r.chunk)) > r.left {
			return 0, fmt.Errorf("%w: the store sent more than the blob's size", tidemill.ErrUnavailable)
		}
	}
	n := copy(p, r.chunk)
	r.chunk = r.chunk[n:]
	r.left -= int64(n)
	return n, nil
}

func (r *reader) Close() error {
	r.dog.Close()
	r.chunk = nil
	r.in.Free()
	return nil
}

func (r *reader) Attributes() *driver.ReaderAttributes { return &r.attrs }
func (r *reader) As(any) bool                          { return false }

func (b *bucket) NewTypedWriter(ctx context.Context, name, _ string, opts *driver.WriterOptions) (driver.Writer, error) {
	if len(opts.Metadata) > 0 || opts.CacheControl != "" || opts.ContentDisposition != "" || opts.ContentEncoding != "" || opts.ContentLanguage != "" {
		return nil, errUnsupported
	}
	if opts.BeforeWrite != nil {
		if err := opts.BeforeWrite(noAsConversion); err != nil {
			return nil, err
		}
	}
	streamCtx, dog := retry.NewWatchdog(ctx)
	w := &writer{ctx: ctx, dog: dog, sum: xxh3.New128()}
	err := dog.Guard(callLimit, func() error {
		return withRetries(streamCtx, func() (err error) {
			w.stream, err = b.client.Put(streamCtx)
			return err
		})
	})
	if err != nil {
		dog.Close()
		return nil, err
	}
	head := &storepb.PutHead{Name: name, CreateOnly: opts.IfNotExist}
	if !w.send(&storepb.PutRequest{Part: &storepb.PutRequest_Head{Head: head}}) {
		return nil, w.err
	}
	return w, nil
}

// writer writes one blob through a Put stream.
type writer struct {
	ctx    context.Context // context of the write; cancelling it aborts the write, as driver.Bucket requires
	dog    *retry.Watchdog
	stream grpc.ClientStreamingClient[storepb.PutRequest, storepb.PutReply]
	buf    *[]byte // buffer for the next chunk; nil while there is nothing to send
	n      int     // number of bytes in buf
	sum    hash.Hash
	size   int64
	err    error // first error; once it is set, the write has failed
}

// send sends one message and reports whether it succeeded. A failure aborts the write, with the server's error if there
// is one.
func (w *writer) send(req any) bool {
	err := w.dog.Guard(chunkLimit, func() error { return w.stream.SendMsg(req) })
	if errors.Is(err, io.EOF) {
		if err = w.awaitReply(); err == nil {
			err = fmt.Errorf("%w: the store answered before the blob was sent", tidemill.ErrUnavailable)
		}
	}
	if err != nil {
		w.fail(err)
	}
	return err == nil
}

// awaitReply ends the stream, and returns the server's error.
func (w *writer) awaitReply() error {
	return w.dog.Guard(chunkLimit+time.Duration(w.size/slowestCommit)*time.Second, func() error {
		_, err := w.stream.CloseAndRecv()
		return err
	})
}

// fail aborts the write. The server sees the stream end without a PutTail, and publishes nothing.
func (w *writer) fail(err error) {
	w.err = rpc.FromStatus(err)
	if errors.Is(w.err, tidemill.ErrCorrupt) { // nothing was stored, and the write can be repeated
		w.err = fmt.Errorf("%w: the store received other bytes than were sent", tidemill.ErrUnavailable)
	}
	w.dog.Close()
}

func (w *writer) Write(p []byte) (int, error) {
	if w.err != nil {
		return 0, w.err
	}
	written := 0
	for len(p) > 0 {
		if w.buf == nil {
			w.buf = newChunkBuffer(w.size + int64(len(p)))
		}
		n := copy((*w.buf)[w.n:], p)
		w.n += n
		p = p[n:]
		written += n
		if w.n == len(*w.buf) && !w.flush() {
			return written, w.err
		}
	}
	return written, nil
}

// flush sends the buffered bytes and reports whether it succeeded.
func (w *writer) flush() bool {
	if w.n == 0 {
		return true
	}
	buf, chunk := w.buf, (*w.buf)[:w.n]
	w.buf, w.n = nil, 0
	w.sum.Write(chunk)
	w.size += int64(len(chunk))
	return w.send(zeroCopyMessage(&storepb.PutRequest{Part: &storepb.PutRequest_Chunk{Chunk: chunk}}, buf))
}

// Close sends the final message with the size and checksum, and waits until the blob is durable.
func (w *writer) Close() error {
	defer w.dog.Close()
	if err := w.ctx.Err(); err != nil && w.err == nil {
		w.fail(err)
	}
	if w.err != nil || !w.flush() {
		return w.err
	}
	tail := &storepb.PutTail{Size: w.size, Xxh3: w.sum.Sum(nil)}
	if !w.send(&storepb.PutRequest{Part: &storepb.PutRequest_Tail{Tail: tail}}) {
		return w.err
	}
	if err := w.awaitReply(); err != nil {
		w.fail(err)
	}
	return w.err
}

func (b *bucket) Delete(ctx context.Context, name string, opts *driver.DeleteOptions) error {
	if opts.BeforeDelete != nil {
		if err := opts.BeforeDelete(noAsConversion); err != nil {
			return err
		}
	}
	_, err := call(ctx, b.client.Delete, &storepb.DeleteRequest{Name: name})
	return err
}

// Copy reads the blob and writes it back through this process. Copies are too rare to justify their own RPC.
func (b *bucket) Copy(ctx context.Context, dst, src string, opts *driver.CopyOptions) error {
	r, err := b.NewRangeReader(ctx, src, 0, -1, &driver.ReaderOptions{})
	if err != nil {
		return err
	}
	defer r.Close()
	if opts.BeforeCopy != nil {
		if err := opts.BeforeCopy(noAsConversion); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, err := b.NewTypedWriter(ctx, dst, contentType, &driver.WriterOptions{})
	if err != nil {
		return err
	}
	if _, err := io.Copy(w, r); err != nil {
		cancel()
		_ = w.Close()
		return err
	}
	return w.Close()
}

func (b *bucket) SignedURL(context.Context, string, *driver.SignedURLOptions) (string, error) {
	return "", errUnsupported
}

// As implements driver.Bucket. Given a *diskspace.NearlyFullFunc, it stores a function there that reports whether the server's
// disk was nearly full at the last listing.
func (b *bucket) As(i any) bool {
	crowded, ok := i.(*diskspace.NearlyFullFunc)
	if ok {
		*crowded = b.crowded.Load
	}
	return ok
}

func (b *bucket) ErrorAs(error, any) bool                { return false }
func (b *bucket) ErrorCode(err error) gcerrors.ErrorCode { return errorCode(err) }

// Close does nothing, because the caller owns the connection.
func (b *bucket) Close() error { return nil }
