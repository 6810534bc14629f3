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
	"github.com/tidemill/tidemill/internal/net/broker/bucket"
)

// Server error codes for which nats.go has no constants.
const (
	codeAccountResources      jetstream.ErrorCode = 10002
	codeNoPeers               jetstream.ErrorCode = 10005 // too few servers have enough space
	codeNoLeader              jetstream.ErrorCode = 10008 // an election is in progress, or too few servers are running
	codeInsufficientResources jetstream.ErrorCode = 10023
	codeConsumerLimit         jetstream.ErrorCode = 10026
	codeStreamLimit           jetstream.ErrorCode = 10027
	codeStorageResources      jetstream.ErrorCode = 10047
	codeTooLarge              jetstream.ErrorCode = 10054
	codeStoreFailed           jetstream.ErrorCode = 10077
	codeStreamTooLarge        jetstream.ErrorCode = 10122 // the stream would exceed the account's size limit per stream
)

func jetStreamErrorCode(err error) jetstream.ErrorCode {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok {
		return api.ErrorCode
	}
	var js jetstream.JetStreamError
	if errors.As(err, &js) && js.APIError() != nil {
		return js.APIError().ErrorCode
	}
	return 0
}

// isConflict reports whether err is a failed compare-and-set.
func isConflict(err error) bool {
	switch jetStreamErrorCode(err) {
	case jetstream.JSErrCodeStreamWrongLastSequence, jetstream.JSErrCodeStreamWrongLastSequenceConstant:
		return true
	}
	return false
}

// isOutOfSpace reports whether the server refused to store data for lack of space.
func isOutOfSpace(err error) bool {
	switch jetStreamErrorCode(err) {
	case codeAccountResources, codeNoPeers, codeInsufficientResources, codeStreamLimit, codeStorageResources, codeStreamTooLarge:
		return true
	case codeStoreFailed:
		s := err.Error()
		return strings.Contains(s, "maximum bytes") || strings.Contains(s, "no space left")
	}
	return false
}

// isTransient reports whether a retry of the request may succeed. The failed request may also have taken effect.
func isTransient(err error) bool {
	for _, e := range []error{
		nats.ErrTimeout, nats.ErrNoResponders, nats.ErrDisconnected, nats.ErrConnectionReconnecting,
		nats.ErrReconnectBufExceeded, nats.ErrStaleConnection, nats.ErrNoServers,
		jetstream.ErrNoStreamResponse, jetstream.ErrServerShutdown, jetstream.ErrNoHeartbeat,
		context.DeadlineExceeded,
		nats.ErrBadSubscription, // the subscription was closed along with its connection
		// A write on a broken connection returns these errors before the client library notices the disconnect.
		io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, net.ErrClosed, syscall.EPIPE, syscall.ECONNRESET,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	var op *net.OpError
	return errors.As(err, &op) || jetStreamErrorCode(err) == codeNoLeader || bucket.IsServerOffline(err)
}

// isTooLarge reports whether a message exceeded the size limit of the server or of the partition's stream.
func isTooLarge(err error) bool {
	return jetStreamErrorCode(err) == codeTooLarge || errors.Is(err, nats.ErrMaxPayload)
}

// outOfSpaceAdvice returns advice on how to resolve an out-of-space error.
func outOfSpaceAdvice(err error) string {
	switch jetStreamErrorCode(err) {
	case codeAccountResources:
		return "raise the account's JetStream limits, or delete topics"
	case codeNoPeers:
		return "give the servers more storage (max_file_store), start any that are down, or use fewer replicas with --stream-replicas"
	case codeStreamLimit:
		return "raise the account's limit on the number of streams: each partition uses one"
	case codeStreamTooLarge:
		return "raise the account's limit of bytes for one stream, or use more partitions"
	}
	return defaultFullRemedy
}

// defaultFullRemedy is the general advice for a full stream.
const defaultFullRemedy = "delete unused topics (tidemill delete topic NAME), reduce their retention (tidemill topic NAME --keep SIZE), or give the stream more storage: --max-store, max_file_store on an external server, or a larger disk"

// wrapError adds the operation and the matching tidemill error class to a server error. It returns nil if err is nil.
func wrapError(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	op := fmt.Sprintf(format, args...)
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, tidemill.ErrFull), errors.Is(err, tidemill.ErrNotFound):
		return fmt.Errorf("%s: %w", op, err)
	case isOutOfSpace(err):
		return fmt.Errorf("%s: %w: %w; %s", op, tidemill.ErrFull, err, outOfSpaceAdvice(err))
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
