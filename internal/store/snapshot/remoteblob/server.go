package remoteblob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"
	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/snapshot/storepb"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// maxPage is the maximum number of objects in one List response.
const maxPage = 1000

// Server serves a bucket over gRPC. It does not own the bucket: the caller closes it after the gRPC server has stopped.
type Server struct {
	storepb.UnimplementedStoreServer
	bucket *blob.Bucket
	guards BlobAuthorizers
}

// BlobAuthorizers authorize access to individual blobs. Read guards reads, and Write guards writes and deletions; an error
// denies the request. A nil function allows every caller that may call the RPC method.
type BlobAuthorizers struct {
	Read, Write func(ctx context.Context, name string) error
}

// NewServer returns a service for b. Register it on a server from internal/net/rpc, which converts its errors to status
// codes and authorizes callers.
func NewServer(b *blob.Bucket, guards BlobAuthorizers) *Server {
	allowAll := func(context.Context, string) error { return nil }
	if guards.Read == nil {
		guards.Read = allowAll
	}
	if guards.Write == nil {
		guards.Write = allowAll
	}
	return &Server{bucket: b, guards: guards}
}

// Put implements storepb.StoreServer.
func (s *Server) Put(stream grpc.ClientStreamingServer[storepb.PutRequest, storepb.PutReply]) error {
	req, err := stream.Recv()
	if err != nil {
		return explainPrematureEOF(err)
	}
	head := req.GetHead()
	if head == nil {
		return tidemill.Invalid("a put does not start with its head message", "send name and create_only first")
	}
	if err := s.guards.Write(stream.Context(), head.GetName()); err != nil {
		return err
	}
	// Cancelling this context aborts the write: closing the writer then publishes nothing.
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	w, err := s.bucket.NewWriter(ctx, head.GetName(), &blob.WriterOptions{ContentType: contentType, IfNotExist: head.GetCreateOnly()})
	if err != nil {
		return errorKind(head.GetName(), err)
	}
	if err := copyPutStream(stream, w); err != nil {
		cancel()
		_ = w.Close()
		return errorKind(head.GetName(), err)
	}
	if err := w.Close(); err != nil {
		return errorKind(head.GetName(), err)
	}
	return stream.SendAndClose(&storepb.PutReply{})
}

// copyPutStream copies the chunks of a Put stream to w. It returns nil only if the size and checksum in the final message
// match them.
func copyPutStream(stream grpc.ClientStreamingServer[storepb.PutRequest, storepb.PutReply], w io.Writer) error {
	var sum hash.Hash = xxh3.New128()
	size := int64(0)
	req := new(storepb.PutRequest)
	in := rpc.ZeroCopyIncomingMessage{Message: req}
	defer in.Free()
	for {
		if err := stream.RecvMsg(&in); err != nil {
			return explainPrematureEOF(err)
		}
		switch part := req.GetPart().(type) {
		case *storepb.PutRequest_Chunk:
			if _, err := w.Write(part.Chunk); err != nil {
				return err
			}
			sum.Write(part.Chunk)
			size += int64(len(part.Chunk))
		case *storepb.PutRequest_Tail:
			if part.Tail.GetSize() != size || !bytes.Equal(part.Tail.GetXxh3(), sum.Sum(nil)) {
				return fmt.Errorf("%w in transit: the %d bytes received do not match the %d bytes sent", tidemill.ErrCorrupt, size, part.Tail.GetSize())
			}
			return nil
		default:
			return tidemill.Invalid("a put has a part that is neither chunk nor tail", "send the head once, then chunks, then the tail")
		}
	}
}

// explainPrematureEOF converts io.EOF on a Put stream into an error about the missing final message. It returns other errors
// unchanged.
func explainPrematureEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return tidemill.Invalid("a put ended without its tail", "send size and xxh3 last")
	}
	return err
}

// Get implements storepb.StoreServer.
func (s *Server) Get(req *storepb.GetRequest, stream grpc.ServerStreamingServer[storepb.GetReply]) error {
	if req.GetOffset() < 0 {
		return tidemill.Invalid("offset %d", "offsets begin at 0", req.GetOffset())
	}
	if req.GetName() == "" {
		return tidemill.Invalid("the request has no blob name", "give a name")
	}
	if err := s.guards.Read(stream.Context(), req.GetName()); err != nil {
		return err
	}
	r, err := s.bucket.NewRangeReader(stream.Context(), req.GetName(), req.GetOffset(), max(-1, req.GetLength()), nil)
	if err != nil {
		return errorKind(req.GetName(), err)
	}
	defer r.Close()
	if err := stream.Send(&storepb.GetReply{Part: &storepb.GetReply_Info{Info: newBlobInfo(r.Size(), r.ModTime())}}); err != nil {
		return err
	}
	left := max(0, r.Size()-req.GetOffset())
	if req.GetLength() >= 0 {
		left = min(left, req.GetLength())
	}
	for left > 0 {
		buf := newChunkBuffer(r.Size())
		n, err := io.ReadFull(r, (*buf)[:min(left, int64(len(*buf)))])
		left -= int64(n)
		if n > 0 {
			if err := stream.SendMsg(zeroCopyMessage(&storepb.GetReply{Part: &storepb.GetReply_Chunk{Chunk: (*buf)[:n]}}, buf)); err != nil {
				return err
			}
		}
		if err != nil { // the client continues the download with another call
			return errorKind(req.GetName(), err)
		}
	}
	return nil
}

func newBlobInfo(size int64, modified time.Time) *storepb.Info {
	return &storepb.Info{Size: size, ModTimeNs: modified.UnixNano()}
}

// List implements storepb.StoreServer.
func (s *Server) List(ctx context.Context, req *storepb.ListRequest) (*storepb.ListReply, error) {
	token := req.GetPageToken()
	if len(token) == 0 {
		token = blob.FirstPageToken
	}
	size := int(req.GetPageSize())
	if size <= 0 || size > maxPage {
		size = maxPage
	}
	page, next, err := s.bucket.ListPage(ctx, token, size, &blob.ListOptions{Prefix: req.GetPrefix(), Delimiter: req.GetDelimiter()})
	if err != nil {
		return nil, errorKind(req.GetPrefix(), err)
	}
	reply := &storepb.ListReply{NextPageToken: next, Crowded: diskspace.IsNearlyFull(s.bucket)}
	for _, o := range page {
		object := &storepb.Object{Name: o.Key, IsFolder: o.IsDir}
		if !o.IsDir {
			object.Info = newBlobInfo(o.Size, o.ModTime)
		}
		reply.Objects = append(reply.Objects, object)
	}
	return reply, nil
}

// Delete implements storepb.StoreServer.
func (s *Server) Delete(ctx context.Context, req *storepb.DeleteRequest) (*storepb.DeleteReply, error) {
	if req.GetName() == "" {
		return nil, tidemill.Invalid("the request has no blob name", "give a name")
	}
	if err := s.guards.Write(ctx, req.GetName()); err != nil {
		return nil, err
	}
	if err := s.bucket.Delete(ctx, req.GetName()); err != nil {
		return nil, errorKind(req.GetName(), err)
	}
	return &storepb.DeleteReply{}, nil
}

// Stat implements storepb.StoreServer.
func (s *Server) Stat(ctx context.Context, req *storepb.StatRequest) (*storepb.Info, error) {
	attrs, err := s.bucket.Attributes(ctx, req.GetName())
	if err != nil {
		return nil, errorKind(req.GetName(), err)
	}
	return newBlobInfo(attrs.Size, attrs.ModTime), nil
}
