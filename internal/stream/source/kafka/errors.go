package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
)

// errorKind returns the tidemill error class for an error from a broker or the client. It returns nil if err already has a
// class or is a cancellation. An unknown topic is only unavailable; see topic_metadata.go.
func errorKind(err error) error {
	for _, k := range []error{
		tidemill.ErrInvalid, tidemill.ErrNotFound, tidemill.ErrExists, tidemill.ErrCorrupt, tidemill.ErrDenied,
		tidemill.ErrFull, tidemill.ErrConflict, tidemill.ErrUnavailable,
	} {
		if errors.Is(err, k) {
			return nil // err already has a class
		}
	}
	is := func(codes ...*kerr.Error) bool {
		return slices.ContainsFunc(codes, func(c *kerr.Error) bool { return errors.Is(err, c) })
	}
	switch {
	case errors.Is(err, context.Canceled):
		return nil
	case is(kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed,
		kerr.DelegationTokenAuthorizationFailed, kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState, kerr.SecurityDisabled):
		return tidemill.ErrDenied
	case is(kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidTopicException, kerr.InvalidPartitions, kerr.InvalidReplicationFactor,
		kerr.InvalidReplicaAssignment, kerr.InvalidConfig, kerr.PolicyViolation, kerr.InvalidRequest, kerr.UnsupportedVersion,
		kerr.UnsupportedForMessageFormat, kerr.InvalidRequiredAcks, kerr.InvalidTransactionTimeout):
		return tidemill.ErrInvalid
	case is(kerr.CorruptMessage, kerr.InvalidRecord):
		return tidemill.ErrCorrupt
	case is(kerr.TopicAlreadyExists):
		return tidemill.ErrExists
	}
	return tidemill.ErrUnavailable
}

// wrapError adds the operation and the matching tidemill error class to an error. It returns nil if err is nil.
func wrapError(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	op := fmt.Sprintf(format, args...)
	if kind := errorKind(err); kind != nil {
		return fmt.Errorf("%s: %w: %w", op, kind, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}

// isTransient reports whether a retry may succeed.
func isTransient(err error) bool {
	return err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, kgo.ErrClientClosed) &&
		(errors.Is(err, tidemill.ErrUnavailable) || errorKind(err) == tidemill.ErrUnavailable)
}

// expiredOffsetError returns the error for an offset that retention has deleted.
func expiredOffsetError(topic string, p int, offset, first int64) error {
	return tidemill.Invalid("topic %q partition %d: offset %d has expired, the first one available is %d",
		"the rows in between are lost: raise the topic's retention.ms and retention.bytes; to continue a job from its last snapshot without them, run \"tidemill submit JOB.yaml --from JOB/NUMBER --yes\"",
		topic, p, offset, first)
}

// truncatedLogError returns the error for a log that now ends before an offset that was already read.
func truncatedLogError(topic string, p int, offset, next int64) error {
	return fmt.Errorf("topic %q partition %d ends at %d, but was already read up to offset %d: rows were lost (an unclean leader election, or the topic was recreated); submit the job again from offsets that the topic holds: %w",
		topic, p, next, offset, tidemill.ErrCorrupt)
}
