package ps

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// idleStreamCheck is the interval at which unused streams are closed. A stream ends after one to two intervals in which
// it has no exchange and its lane has no work, so an idle job holds nothing on its servers, and does not delay their shutdown.
const idleStreamCheck = 250 * time.Millisecond

// unaryExchanges is the number of exchanges after which a stream is tried again.
const unaryExchanges = 1000

// Exchanges implements wire.RemotePS.
func (c *client) Exchanges(ctx context.Context, busy func() bool) wire.Exchanger {
	return &exchanger{client: c, busy: busy, streamContext: func() (context.Context, context.CancelFunc) { return context.WithCancel(ctx) }}
}

// exchanger implements wire.Exchanger. A stream carries one exchange at a time, and a call that finds no idle stream
// opens another. A stream is not used again after an error.
type exchanger struct {
	*client
	streamContext func() (context.Context, context.CancelFunc)
	busy          func() bool // reports whether the lane has work, so that its streams will be used again
	// unaryLeft is the number of further exchanges that use unary calls. The server or a proxy has refused an
	// exchange because of its size.
	unaryLeft atomic.Int64

	mu       sync.Mutex
	idle     []*exchangeStream // the last one is used first
	checking bool              // a call of closeUnusedStreams is scheduled
}

// exchangeStream is one stream to a server. Its fields belong to the call that uses it, or to exchanger.mu while it is
// idle.
type exchangeStream struct {
	stream grpc.ClientStream
	close  context.CancelFunc
	pulled [][]uint64 // ids of the stream's last pull, indexed by table
	unused bool       // the stream and its lane have been idle since the last check
}

// Pull implements wire.PS.
func (e *exchanger) Pull(ctx context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	return e.Exchange(ctx, nil, req, into)
}

// Push implements wire.PS.
func (e *exchanger) Push(ctx context.Context, req *wire.PushRequest) error {
	return e.Exchange(ctx, []*wire.PushRequest{req}, nil, nil)
}

// Exchange implements wire.Exchanger.
func (e *exchanger) Exchange(ctx context.Context, pushes []*wire.PushRequest, pull *wire.PullRequest, into *wire.PullReply) error {
	if e.unaryLeft.Load() > 0 {
		e.unaryLeft.Add(-1)
		return e.exchangeInUnaryCalls(ctx, pushes, pull, into)
	}
	err := e.exchangeOnStream(ctx, pushes, pull, into)
	if status.Code(err) != codes.ResourceExhausted {
		return err
	}
	e.unaryLeft.Store(unaryExchanges)
	return e.exchangeInUnaryCalls(ctx, pushes, pull, into)
}

// exchangeInUnaryCalls uses the calls that split large requests and replies into parts.
func (e *exchanger) exchangeInUnaryCalls(ctx context.Context, pushes []*wire.PushRequest, pull *wire.PullRequest, into *wire.PullReply) error {
	for _, push := range pushes {
		if err := e.client.Push(ctx, push); err != nil {
			return err
		}
	}
	if pull == nil {
		return nil
	}
	return e.client.Pull(ctx, pull, into)
}

func (e *exchanger) exchangeOnStream(ctx context.Context, pushes []*wire.PushRequest, pull *wire.PullRequest, into *wire.PullReply) error {
	op := "pull"
	switch {
	case pull == nil:
		op = "push"
	case len(pushes) > 0:
		op = "push and pull"
	}
	s, err := e.takeStream(ctx)
	if err != nil {
		return convertRPCError(op, err)
	}
	var held rpc.RawIncomingMessage
	defer held.Free()
	keep := context.AfterFunc(ctx, s.close)
	if err = s.send(pushes, pull, e.maxMessage); err == nil {
		err = s.stream.RecvMsg(&held)
	}
	if keep() && err == nil {
		e.putStream(s, pull != nil)
	} else {
		s.close()
	}
	switch {
	case errors.Is(err, io.EOF):
		return corruptReplyError(op, "is missing")
	case err != nil:
		return convertRPCError(op, err)
	case pull == nil:
		return nil
	}
	reply := new(pspb.PullReply)
	if err := decodeDetached(held.Data, reply); err != nil {
		return corruptReplyError(op, "is malformed (%v)", err)
	}
	return decodePullReply(reply, pull, into)
}

// send sends an exchange of at most the given number of bytes. If the stream has ended, send returns nil, and the caller
// gets the error when it reads the reply.
func (s *exchangeStream) send(pushes []*wire.PushRequest, pull *wire.PullRequest, most int) error {
	m := &pspb.ExchangeRequest{Pushes: make([]*pspb.PushRequest, len(pushes))}
	for i, req := range pushes {
		buffer := packings.Get().(*[]byte)
		defer packings.Put(buffer)
		push, err := encodePushRequest(req, buffer)
		if err != nil {
			return err
		}
		for t, ids := range s.pulled[:min(len(s.pulled), len(req.IDs))] {
			if len(ids) > 0 && bytes.Equal(aliasAsBytes(ids), aliasAsBytes(req.IDs[t])) {
				push.Ids[t], push.Pulled = nil, append(push.Pulled, int32(t))
			}
		}
		m.Pushes[i] = push
	}
	if pull != nil {
		m.Pull = encodePullRequest(pull)
		s.pulled = resizeZeroExtended(s.pulled, len(pull.IDs))
		for t, ids := range pull.IDs {
			s.pulled[t] = append(s.pulled[t][:0], ids...)
		}
	}
	encoded, err := encodeDetached(m, most)
	if err != nil {
		return err
	}
	if err := s.stream.SendMsg(encoded); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// takeStream returns an idle stream, or opens one. ctx limits only the wait for a connection.
func (e *exchanger) takeStream(ctx context.Context) (*exchangeStream, error) {
	if err := ctx.Err(); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	if s := e.popIdleStream(); s != nil {
		return s, nil
	}
	lifetime, cancel := e.streamContext()
	defer context.AfterFunc(ctx, cancel)()
	stream, err := e.ps.Exchange(lifetime)
	if err != nil {
		cancel()
		return nil, err
	}
	return &exchangeStream{stream: stream, close: cancel}, nil
}

func (e *exchanger) popIdleStream() *exchangeStream {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := len(e.idle)
	if n == 0 {
		return nil
	}
	s := e.idle[n-1]
	e.idle = slices.Delete(e.idle, n-1, n)
	return s
}

// putStream makes a stream idle. A stream that has just pulled is used first, because the next push can omit its ids.
func (e *exchanger) putStream(s *exchangeStream, pulled bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	at := 0
	if pulled {
		at = len(e.idle)
	}
	s.unused, e.idle = false, slices.Insert(e.idle, at, s)
	if !e.checking {
		e.checking = true
		time.AfterFunc(idleStreamCheck, e.closeUnusedStreams)
	}
}

// closeUnusedStreams closes the streams that have been idle since its last call, unless the lane has work.
func (e *exchanger) closeUnusedStreams() {
	busy := e.busy()
	e.mu.Lock()
	defer e.mu.Unlock()
	e.idle = slices.DeleteFunc(e.idle, func(s *exchangeStream) bool {
		if s.unused && !busy {
			s.close()
			return true
		}
		s.unused = !busy
		return false
	})
	if e.checking = len(e.idle) > 0; e.checking {
		time.AfterFunc(idleStreamCheck, e.closeUnusedStreams)
	}
}
