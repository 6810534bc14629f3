package nats

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/broker/bucket"
)

// Server error codes that nats.go does not name.
const (
	codeAccountResources      jetstream.ErrorCode = 10002
	codeNoPeers               jetstream.ErrorCode = 10005 // no server, or too few, have room
	codeNoLeader              jetstream.ErrorCode = 10008 // an election, or too few servers that run
	codeInsufficientResources jetstream.ErrorCode = 10023
	codeConsumerLimit         jetstream.ErrorCode = 10026
	codeStreamLimit           jetstream.ErrorCode = 10027
	codeStorageResources      jetstream.ErrorCode = 10047
	codeTooLarge              jetstream.ErrorCode = 10054
	codeStoreFailed           jetstream.ErrorCode = 10077
	codeStreamTooLarge        jetstream.ErrorCode = 10122 // more than the account allows one stream
)

func apiCode(err error) jetstream.ErrorCode {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok {
		return api.ErrorCode
	}
	var js jetstream.JetStreamError
	if errors.As(err, &js) && js.APIError() != nil {
		return js.APIError().ErrorCode
	}
	return 0
}

// isConflict reports a lost compare-and-set.
func isConflict(err error) bool {
	switch apiCode(err) {
	case jetstream.JSErrCodeStreamWrongLastSequence, jetstream.JSErrCodeStreamWrongLastSequenceConstant:
		return true
	}
	return false
}

// isFull reports that the server refused to store for want of room.
func isFull(err error) bool {
	switch apiCode(err) {
	case codeAccountResources, codeNoPeers, codeInsufficientResources, codeStreamLimit, codeStorageResources, codeStreamTooLarge:
		return true
	case codeStoreFailed:
		s := err.Error()
		return strings.Contains(s, "maximum bytes") || strings.Contains(s, "no space left")
	}
	return false
}

// isTransient reports that the request may work when tried again, and may have worked.
func isTransient(err error) bool {
	for _, e := range []error{
		nats.ErrTimeout, nats.ErrNoResponders, nats.ErrDisconnected, nats.ErrConnectionReconnecting,
		nats.ErrReconnectBufExceeded, nats.ErrStaleConnection, nats.ErrNoServers,
		jetstream.ErrNoStreamResponse, jetstream.ErrServerShutdown, jetstream.ErrNoHeartbeat,
		context.DeadlineExceeded,
		nats.ErrBadSubscription, // closed with its connection
		// A connection that breaks under a write says so before the client has noticed.
		io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, net.ErrClosed, syscall.EPIPE, syscall.ECONNRESET,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	var op *net.OpError
	return errors.As(err, &op) || apiCode(err) == codeNoLeader || bucket.Away(err)
}

// isTooLarge reports that a message is larger than the server, or the partition's stream, takes.
func isTooLarge(err error) bool {
	return apiCode(err) == codeTooLarge || errors.Is(err, nats.ErrMaxPayload)
}

// roomier says how a store that is full gets room.
func roomier(err error) string {
	switch apiCode(err) {
	case codeAccountResources:
		return "raise the account's JetStream limits, or delete topics"
	case codeNoPeers:
		return "give the servers more room (max_file_store), start those that are missing, or ask for fewer replicas with --stream-replicas"
	case codeStreamLimit:
		return "raise the account's number of streams: each partition is one"
	case codeStreamTooLarge:
		return "raise the account's limit of bytes for one stream, or use more partitions"
	}
	return moreRoom
}

// moreRoom is what always helps.
const moreRoom = "delete topics that nobody needs (tidemill delete topic NAME), keep less of them (tidemill topic NAME --keep SIZE), or give the stream more room: --max-store, max_file_store of a server of your own, or a larger disk"

// wrap names the operation and the kind of a server error that nothing more precise is
// known about.
func wrap(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	op := fmt.Sprintf(format, args...)
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, tidemill.ErrFull), errors.Is(err, tidemill.ErrNotFound):
		return fmt.Errorf("%s: %w", op, err)
	case isFull(err):
		return fmt.Errorf("%s: %w: %w; %s", op, tidemill.ErrFull, err, roomier(err))
	case isTooLarge(err):
		return fmt.Errorf("%s: %w: %w", op, tidemill.ErrInvalid, err)
	case isTransient(err), errors.Is(err, nats.ErrConnectionClosed), errors.Is(err, nats.ErrConnectionDraining):
		return fmt.Errorf("%s: %w: %w", op, tidemill.ErrUnavailable, err)
	case errors.Is(err, jetstream.ErrStreamNotFound), errors.Is(err, jetstream.ErrKeyNotFound):
		return fmt.Errorf("%s: %w: %w", op, tidemill.ErrNotFound, err)
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrPermissionViolation):
		return fmt.Errorf("%s: %w: %w", op, tidemill.ErrDenied, err)
	}
	// A server answers 503 while JetStream starts or stops.
	if api, ok := errors.AsType[*jetstream.APIError](err); ok && api.Code == 503 && api.ErrorCode != codeStoreFailed {
		return fmt.Errorf("%s: %w: %w", op, tidemill.ErrUnavailable, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}
