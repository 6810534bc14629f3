package rpc

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// kinds is the only mapping between error kinds and gRPC statuses. Any gRPC client understands the status code. The
// reason, sent in an ErrorInfo detail, distinguishes kinds with the same code. The first entry that matches an error
// wins.
var kinds = []struct {
	kind   error
	code   codes.Code
	reason string
}{
	{tidemill.ErrFenced, codes.FailedPrecondition, "FENCED"},
	{tidemill.ErrCorrupt, codes.DataLoss, "CORRUPT"},
	{tidemill.ErrDenied, codes.PermissionDenied, "DENIED"},
	{tidemill.ErrInvalid, codes.InvalidArgument, "INVALID"},
	{tidemill.ErrNotFound, codes.NotFound, "NOT_FOUND"},
	{tidemill.ErrExists, codes.AlreadyExists, "EXISTS"},
	{tidemill.ErrConflict, codes.Aborted, "CONFLICT"},
	{tidemill.ErrFull, codes.ResourceExhausted, "FULL"},
	{tidemill.ErrNotReady, codes.Unavailable, "NOT_READY"},
	{tidemill.ErrUnavailable, codes.Unavailable, "UNAVAILABLE"},
}

// byCode assigns a kind to statuses without a reason, such as those from gRPC itself or from other servers.
var byCode = map[codes.Code]error{
	codes.InvalidArgument:   tidemill.ErrInvalid,
	codes.OutOfRange:        tidemill.ErrInvalid,
	codes.Unimplemented:     tidemill.ErrInvalid,
	codes.NotFound:          tidemill.ErrNotFound,
	codes.AlreadyExists:     tidemill.ErrExists,
	codes.Aborted:           tidemill.ErrConflict,
	codes.DataLoss:          tidemill.ErrCorrupt,
	codes.ResourceExhausted: tidemill.ErrFull,
	codes.Unavailable:       tidemill.ErrUnavailable,
	codes.DeadlineExceeded:  tidemill.ErrUnavailable,
	codes.PermissionDenied:  tidemill.ErrDenied,
	codes.Unauthenticated:   tidemill.ErrDenied,
}

const (
	domain     = "tidemill"
	maxMessage = 1024 // maximum characters of an error message on the wire
	internal   = "internal error; see the log of the process that answered"
)

// ToStatus converts an error into the status that a server returns. Error kinds are preserved, context errors become
// Canceled or DeadlineExceeded, and a status keeps its code. Any other error becomes Internal without its text, which
// only the server's log may show. Messages have at most 1024 characters, and contain neither addresses nor directories.
// ToStatus returns nil for nil.
func ToStatus(err error) error {
	if err == nil {
		return nil
	}
	for _, k := range kinds {
		if errors.Is(err, k.kind) {
			st := status.New(k.code, publicErrorText(err))
			if with, derr := st.WithDetails(&errdetails.ErrorInfo{Reason: k.reason, Domain: domain}); derr == nil {
				st = with
			}
			var again interface{ RetryAfter() time.Duration }
			if errors.As(err, &again) {
				if with, derr := st.WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(again.RetryAfter())}); derr == nil {
					st = with
				}
			}
			return st.Err()
		}
	}
	var carried interface{ GRPCStatus() *status.Status }
	switch {
	case errors.As(err, &carried) && carried.GRPCStatus().Code() != codes.OK:
		return status.Error(carried.GRPCStatus().Code(), publicErrorText(err))
	case errors.Is(err, context.Canceled):
		return status.Error(codes.Canceled, "cancelled by the caller")
	case errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded, "not done before the deadline")
	}
	return status.Error(codes.Internal, internal)
}

// Error is an error that was received over gRPC. errors.Is matches its kind, and also context.Canceled or
// context.DeadlineExceeded for the corresponding codes. status.Code returns its code.
type Error struct {
	Kind    error // one of the error kinds of package tidemill, or nil
	Code    codes.Code
	Message string
	Again   time.Duration // retry delay that the server requested; 0 if it requested none
	// Answered is true if the server has sent the error. A failed connection that it describes is then one of the server's own.
	Answered bool
}

func (e *Error) Error() string { return e.Message }

// Unwrap returns the error's kind, and the context error that corresponds to its code.
func (e *Error) Unwrap() []error {
	var errs []error
	if e.Kind != nil {
		errs = append(errs, e.Kind)
	}
	switch e.Code {
	case codes.Canceled:
		errs = append(errs, context.Canceled)
	case codes.DeadlineExceeded:
		errs = append(errs, context.DeadlineExceeded)
	}
	return errs
}

// GRPCStatus lets package status read the code.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

// FromStatus converts the error of a call into an *Error. It returns nil and non-status errors, such as io.EOF at the
// end of a stream, unchanged.
func FromStatus(err error) error {
	if err == nil {
		return nil
	}
	var done *Error
	if errors.As(err, &done) {
		return err
	}
	st, ok := status.FromError(err)
	if !ok || st.Code() == codes.OK {
		return err
	}
	e := &Error{Kind: byCode[st.Code()], Code: st.Code(), Message: redactAddresses(st.Message())}
	if isTransportFailure(st) {
		e.Kind = tidemill.ErrUnavailable
	}
	if e.Message == "" {
		e.Message = strings.ToLower(st.Code().String())
	}
	for _, d := range st.Details() {
		if again, ok := d.(*errdetails.RetryInfo); ok {
			e.Again = max(0, again.GetRetryDelay().AsDuration())
		}
		info, ok := d.(*errdetails.ErrorInfo)
		if !ok || info.GetDomain() != domain {
			continue
		}
		e.Answered = true
		for _, k := range kinds {
			// Ignore a reason that does not match the code, because ToStatus did not write it.
			if k.reason == info.GetReason() && k.code == st.Code() {
				e.Kind = k.kind
			}
		}
	}
	if e.Code == codes.Unavailable && !e.Answered && reportsSilence(e.Message) {
		e.Message = unresponsive // gRPC's own text would suggest a fault of the certificates
	}
	return e
}

// isTransportFailure reports whether an Internal or Unknown status comes from the connection or a proxy. Once a stream has begun, a
// proxy can signal a failure only by a reset, which gRPC reports as Internal. A retry of the call may succeed.
func isTransportFailure(st *status.Status) bool {
	if st.Code() != codes.Internal && st.Code() != codes.Unknown {
		return false
	}
	// The peer has failed, or a message cannot be encoded or decoded.
	lasting := []string{internal, "marshal", "cannot be decoded"}
	return !slices.ContainsFunc(lasting, func(text string) bool { return strings.Contains(st.Message(), text) })
}

// Failed converts err with FromStatus, and prefixes it with the name of the operation. A cancelled call also gets the
// kind tidemill.ErrUnavailable, like a call to an unreachable peer.
func Failed(op string, err error) error {
	err = FromStatus(err)
	if errors.Is(err, context.Canceled) && !errors.Is(err, tidemill.ErrUnavailable) {
		return fmt.Errorf("%s: %w: %w", op, tidemill.ErrUnavailable, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}

// publicErrorText returns the message of err without directories and addresses, so that it can be sent to callers.
func publicErrorText(err error) string {
	msg := err.Error()
	if path, ok := errors.AsType[*fs.PathError](err); ok && filepath.IsAbs(path.Path) {
		msg = strings.ReplaceAll(msg, path.Path, filepath.Base(path.Path))
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.Name != "" {
		msg = strings.ReplaceAll(msg, dns.Name, hidden)
	}
	// Cut very long messages before redaction, but leave far more than will be kept.
	msg = msg[:min(len(msg), 16*maxMessage)]
	// Keep the text of ErrCorrupt in the message. When another process reports a failure, the trainer looks for that
	// text to recognize a damaged snapshot.
	if !errors.Is(err, tidemill.ErrCorrupt) {
		msg = errtext.StripErrorKinds(msg)
	}
	return truncateErrorText(redactAddresses(strings.ToValidUTF8(msg, "\uFFFD")))
}

func truncateErrorText(s string) string {
	if utf8.RuneCountInString(s) <= maxMessage {
		return s
	}
	r := []rune(s)
	return string(r[:maxMessage-1]) + "…"
}

var (
	// ipv4 matches dotted quads with an optional port. ipv6 matches any text with colons that may be an address; netip
	// then checks each match, so that times of day are not redacted. The first alternative takes a name such as std::bad_alloc whole.
	ipv4 = regexp.MustCompile(`\b\d{1,3}(?:\.\d{1,3}){3}(?::\d{1,5})?\b`)
	ipv6 = regexp.MustCompile(`\w*[G-Zg-z_]\w*(?:::\w*[G-Zg-z_]\w*)+|\[?[0-9A-Fa-f]*:[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*(?:%[0-9A-Za-z_.-]+)?(?:\]:\d{1,5}|\])?`)
)

const hidden = "(address)"

// redactAddresses removes network addresses from a message.
func redactAddresses(s string) string {
	s = ipv4.ReplaceAllStringFunc(s, func(m string) string {
		host, _, _ := strings.Cut(m, ":")
		if _, err := netip.ParseAddr(host); err != nil {
			return m
		}
		return hidden
	})
	return ipv6.ReplaceAllStringFunc(s, func(m string) string {
		bare := strings.TrimRight(m, ":.")
		rest := m[len(bare):]
		host := strings.TrimPrefix(bare, "[")
		if i := strings.IndexByte(host, ']'); i >= 0 {
			host = host[:i]
		}
		if _, err := netip.ParseAddr(host); err == nil {
			return hidden + rest
		}
		if _, err := netip.ParseAddr(m); err == nil { // the whole match is an IPv6 address that ends in "::"
			return hidden
		}
		return m
	})
}
