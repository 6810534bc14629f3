package natskv

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Options configures a bucket. All processes that open a bucket must use the same TTL and Memory.
type Options struct {
	// TTL has the meaning of lease.Options.TTL; 0 means that entries never expire.
	TTL time.Duration
	// Memory keeps the bucket in the server's memory. No fsync then delays a write, but the entries are lost if the
	// server stops. It is used for sessions; records are kept on disk.
	Memory bool
	// Replicas is the number of servers in a cluster that hold the bucket. 0 means 3 if the cluster has that many, and
	// otherwise 1. An existing bucket with fewer replicas is scaled up.
	Replicas int
	// After is a revision that was issued earlier. If the bucket has to be recreated, its revisions start above it,
	// even if the clock has gone back.
	After uint64
	// Logger receives warnings; nil discards them.
	Logger *slog.Logger
}

const (
	incarnationKey = "_incarnation"
	// markerTTL is how long a deletion marker is kept. A watcher that was disconnected for less time receives the
	// marker.
	markerTTL = time.Hour
	// attemptTimeout limits one request. A write is retried until its context ends, or for defaultTimeout if the
	// context has no deadline.
	attemptTimeout = 2 * time.Second
	defaultTimeout = 10 * time.Second
)

// Store is a lease.Store in one bucket. It does not own the connection.
type Store struct {
	nc     *nats.Conn
	js     jetstream.JetStream
	bucket string
	opts   Options

	mu      sync.Mutex
	closed  bool
	watches map[*watch]context.CancelFunc
	running sync.WaitGroup // counts the goroutines of running watches
}

var _ lease.Store = (*Store)(nil)

// Open opens a bucket, creating it if necessary. The name may contain letters, digits, - and _.
func Open(ctx context.Context, nc *nats.Conn, bucket string, opts Options) (*Store, error) {
	if err := (lease.Options{TTL: opts.TTL}).Validate(); err != nil {
		return nil, err
	}
	if bucket == "" || strings.Trim(bucket, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") != "" {
		return nil, tidemill.Invalid("%.80q is not a valid bucket name", "use letters, digits, - and _", bucket)
	}
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, fmt.Errorf("bucket %s: %w: %w", bucket, tidemill.ErrUnavailable, err)
	}
	s := &Store{nc: nc, js: js, bucket: bucket, opts: opts, watches: map[*watch]context.CancelFunc{}}
	if err := s.ensureBucket(ctx); err != nil {
		return nil, s.wrapError("open", "", err)
	}
	if _, err := s.Incarnation(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

// Create implements lease.Store.
func (s *Store) Create(ctx context.Context, key string, value []byte) (uint64, error) {
	return s.create(ctx, key, value, s.opts.TTL)
}

func (s *Store) create(ctx context.Context, key string, value []byte, ttl time.Duration) (uint64, error) {
	if err := lease.Check(key, value); err != nil {
		return 0, err
	}
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	rev, err := s.publishWithRetry(ctx, s.messageWithTTL(key, value, 0, ttl))
	if errors.Is(err, tidemill.ErrConflict) {
		// The subject has a message: either a live entry or a deletion marker.
		last, lerr := s.lastMessageOfKey(ctx, key)
		switch {
		case errors.Is(lerr, tidemill.ErrNotFound): // the marker itself expired in between
			rev, err = s.publishWithRetry(ctx, s.messageWithTTL(key, value, 0, ttl))
		case lerr != nil:
			return 0, s.wrapError("create", key, lerr)
		case isDeleteMarker(last.Header):
			rev, err = s.publishWithRetry(ctx, s.messageWithTTL(key, value, last.Sequence, ttl))
		}
	}
	if errors.Is(err, tidemill.ErrConflict) {
		return 0, fmt.Errorf("create %s: %w", key, tidemill.ErrExists)
	}
	return rev, s.wrapError("create", key, err)
}

// Update implements lease.Store.
func (s *Store) Update(ctx context.Context, key string, value []byte, rev uint64) (uint64, error) {
	return s.update(ctx, key, value, rev, s.opts.TTL)
}

func (s *Store) update(ctx context.Context, key string, value []byte, rev uint64, ttl time.Duration) (uint64, error) {
	if err := lease.Check(key, value); err != nil {
		return 0, err
	}
	if rev == 0 {
		return 0, fmt.Errorf("update %s at revision 0: %w", key, tidemill.ErrConflict)
	}
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	next, err := s.publishWithRetry(ctx, s.messageWithTTL(key, value, rev, ttl))
	return next, s.wrapError("update", key, err)
}

// Delete implements lease.Store.
func (s *Store) Delete(ctx context.Context, key string, rev uint64) error {
	if err := lease.Check(key, nil); err != nil {
		return err
	}
	if rev == 0 {
		return fmt.Errorf("delete %s at revision 0: %w", key, tidemill.ErrConflict)
	}
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	m := s.conditionalWriteMsg(key, nil, rev)
	m.Header.Set("KV-Operation", "PURGE")
	m.Header.Set(jetstream.MsgRollup, jetstream.MsgRollupSubject)
	m.Header.Set(jetstream.MsgTTLHeader, markerTTL.String())
	_, err := s.publishWithRetry(ctx, m)
	return s.wrapError("delete", key, err)
}

// Get implements lease.Store.
func (s *Store) Get(ctx context.Context, key string) (lease.Entry, error) {
	if err := lease.Check(key, nil); err != nil {
		return lease.Entry{}, err
	}
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	m, err := s.lastMessageOfKey(ctx, key)
	if err == nil && isDeleteMarker(m.Header) {
		err = tidemill.ErrNotFound
	}
	if err != nil {
		return lease.Entry{}, s.wrapError("read", key, err)
	}
	return lease.Entry{Key: key, Value: m.Data, Revision: m.Sequence}, nil
}

// List implements lease.Store. A replay can miss an entry that is being rewritten, because the old message is gone and
// the new one follows the end of the replay. So List also fetches the key names, which the server returns atomically,
// and reads any missing entry separately. A replay can also deliver both the old and the new message; the later one
// wins.
func (s *Store) List(ctx context.Context, prefix string) ([]lease.Entry, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	r, err := s.subscribe(ctx, prefix)
	// A cluster does not respond if it places the subscription on a server that has just died. The next attempt may get
	// another server.
	for end := time.Now().Add(defaultTimeout); errors.Is(err, context.Canceled) && ctx.Err() == nil; {
		if time.Now().After(end) {
			return nil, s.wrapError("list", prefix, context.DeadlineExceeded)
		}
		r, err = s.subscribe(ctx, prefix)
	}
	if err != nil {
		return nil, s.wrapError("list", prefix, err)
	}
	defer r.close()
	found := map[string]lease.Entry{}
	for {
		e, ok := r.next(ctx)
		if !ok {
			return nil, s.wrapError("list", prefix, context.DeadlineExceeded)
		}
		if e == nil {
			break
		}
		found[e.Key] = *e
	}
	names, err := s.listKeys(ctx, prefix)
	if err != nil {
		return nil, s.wrapError("list", prefix, err)
	}
	for _, key := range names {
		if _, ok := found[key]; ok {
			continue
		}
		e, err := s.Get(ctx, key)
		switch {
		case err == nil:
			found[key] = e
		case !errors.Is(err, tidemill.ErrNotFound):
			return nil, err
		}
	}
	out := make([]lease.Entry, 0, len(found))
	for _, e := range found {
		if !e.Deleted {
			out = append(out, e)
		}
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Key < out[j].Key })
	return out, nil
}

// listKeys returns the keys that begin with prefix, including deleted keys that still have a marker.
func (s *Store) listKeys(ctx context.Context, prefix string) ([]string, error) {
	st, err := s.js.Stream(ctx, s.streamName())
	if err != nil {
		return nil, err
	}
	info, err := st.Info(ctx, jetstream.WithSubjectFilter(s.subject(keyFilter(prefix))))
	if err != nil {
		return nil, err
	}
	var out []string
	for subject := range info.State.Subjects {
		if key := strings.TrimPrefix(subject, s.subject("")); key != incarnationKey && strings.HasPrefix(key, prefix) {
			out = append(out, key)
		}
	}
	return out, nil
}

// Incarnation implements lease.Store.
func (s *Store) Incarnation(ctx context.Context) (string, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	for {
		m, err := s.lastMessageOfKey(ctx, incarnationKey)
		switch {
		case err == nil:
			return string(m.Data), nil
		case !errors.Is(err, tidemill.ErrNotFound):
			return "", s.wrapError("read", incarnationKey, err)
		}
		// The bucket is new or was emptied. The first client to write the key chooses the incarnation.
		m2 := s.conditionalWriteMsg(incarnationKey, []byte(rand.Text()), 0)
		m2.Header.Del(jetstream.MsgTTLHeader)
		if _, err := s.publishWithRetry(ctx, m2); err != nil && !errors.Is(err, tidemill.ErrConflict) {
			return "", s.wrapError("create", incarnationKey, err)
		}
	}
}

// TTL implements lease.Store.
func (s *Store) TTL() time.Duration { return s.opts.TTL }

// Lasting implements lease.Store.
func (s *Store) Lasting(ttl time.Duration) lease.Store { return storeViewWithTTL{s, ttl} }

// storeViewWithTTL is a view of a Store that writes entries with a different TTL.
type storeViewWithTTL struct {
	*Store
	ttl time.Duration
}

func (l storeViewWithTTL) Create(ctx context.Context, key string, value []byte) (uint64, error) {
	return l.create(ctx, key, value, l.ttl)
}

func (l storeViewWithTTL) Update(ctx context.Context, key string, value []byte, rev uint64) (uint64, error) {
	return l.update(ctx, key, value, rev, l.ttl)
}

func (l storeViewWithTTL) TTL() time.Duration { return l.ttl }

// Close implements lease.Store. The connection stays open.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	for _, cancel := range s.watches {
		cancel()
	}
	s.mu.Unlock()
	s.running.Wait()
	return nil
}

// withDefaultTimeout adds defaultTimeout to a context that has no deadline.
func withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

func (s *Store) subject(key string) string { return "$KV." + s.bucket + "." + key }

// conditionalWriteMsg returns a message that writes key, on the condition that the subject's last sequence number is rev.
func (s *Store) conditionalWriteMsg(key string, value []byte, rev uint64) *nats.Msg {
	return s.messageWithTTL(key, value, rev, s.opts.TTL)
}

func (s *Store) messageWithTTL(key string, value []byte, rev uint64, ttl time.Duration) *nats.Msg {
	m := nats.NewMsg(s.subject(key))
	m.Data = value
	m.Header.Set(jetstream.ExpectedLastSubjSeqHeader, strconv.FormatUint(rev, 10))
	m.Header.Set(jetstream.MsgIDHeader, rand.Text())
	if ttl > 0 {
		m.Header.Set(jetstream.MsgTTLHeader, ttl.String())
	}
	return m
}

// publishWithRetry publishes m, retrying until it gets a definite response or ctx ends. It returns the new sequence number, or
// tidemill.ErrConflict if the expected sequence number did not match.
func (s *Store) publishWithRetry(ctx context.Context, m *nats.Msg) (uint64, error) {
	unclear, made := false, false
	for {
		// A publish while disconnected would be sent long after its caller gave up.
		if !s.nc.IsConnected() {
			if err := s.waitBeforeRetry(ctx, errors.New("not connected to the stream")); err != nil {
				return 0, err
			}
			continue
		}
		actx, cancel := context.WithTimeout(ctx, attemptTimeout)
		ack, err := s.js.PublishMsg(actx, cloneMessage(m), jetstream.WithRetryAttempts(0))
		cancel()
		var api *jetstream.APIError
		switch {
		case err == nil:
			return ack.Sequence, nil
		case errors.As(err, &api) && isRevisionConflict(api):
			if unclear {
				return s.resolveRetryConflict(ctx, m)
			}
			return 0, tidemill.ErrConflict
		case errors.As(err, &api):
			return 0, err
		case errors.Is(err, jetstream.ErrNoStreamResponse) && !made:
			// Either the stream does not exist or JetStream is not running. ensure creates the stream or reports the
			// problem.
			if err := s.ensureBucket(ctx); err != nil {
				return 0, err
			}
			made = true
			continue
		case errors.Is(err, nats.ErrMaxPayload), errors.Is(err, nats.ErrConnectionClosed):
			return 0, err
		case !errors.Is(err, jetstream.ErrNoStreamResponse):
			unclear = true
		}
		if err := s.waitBeforeRetry(ctx, err); err != nil {
			return 0, err
		}
	}
}

// resolveRetryConflict handles a conflict that follows an attempt without a response. That attempt may itself have advanced
// the sequence number, which is the case if the subject's last message has m's id. If a later write has replaced that
// message, the result is an ordinary conflict.
func (s *Store) resolveRetryConflict(ctx context.Context, m *nats.Msg) (uint64, error) {
	last, err := s.lastMessageOfSubject(ctx, m.Subject)
	if err == nil && last.Header.Get(jetstream.MsgIDHeader) == m.Header.Get(jetstream.MsgIDHeader) {
		return last.Sequence, nil
	}
	return 0, tidemill.ErrConflict
}

// waitBeforeRetry waits briefly before a retry. It returns an error if the connection is closed or ctx has ended; the latter
// includes cause.
func (s *Store) waitBeforeRetry(ctx context.Context, cause error) error {
	if s.nc.IsClosed() {
		return nats.ErrConnectionClosed
	}
	if !retry.Sleep(ctx, 50*time.Millisecond) {
		return fmt.Errorf("%w: %w", ctx.Err(), cause)
	}
	return nil
}

func cloneMessage(m *nats.Msg) *nats.Msg {
	c := nats.NewMsg(m.Subject)
	c.Data = m.Data
	for k, v := range m.Header {
		c.Header[k] = append([]string(nil), v...)
	}
	return c
}

func isRevisionConflict(err *jetstream.APIError) bool {
	return err.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequence ||
		err.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequenceConstant
}

// lastMessageOfKey returns the last message of a key, which may be a deletion marker, or tidemill.ErrNotFound.
func (s *Store) lastMessageOfKey(ctx context.Context, key string) (*jetstream.RawStreamMsg, error) {
	return s.lastMessageOfSubject(ctx, s.subject(key))
}

func (s *Store) lastMessageOfSubject(ctx context.Context, subject string) (*jetstream.RawStreamMsg, error) {
	for {
		actx, cancel := context.WithTimeout(ctx, attemptTimeout)
		m, err := s.readLastFromLeader(actx, subject)
		cancel()
		switch {
		case err == nil:
			return m, nil
		case errors.Is(err, jetstream.ErrMsgNotFound):
			return nil, tidemill.ErrNotFound
		case errors.Is(err, jetstream.ErrStreamNotFound):
			if err := s.ensureBucket(ctx); err != nil {
				return nil, err
			}
			continue
		case errors.Is(err, nats.ErrConnectionClosed), errors.Is(err, tidemill.ErrInvalid):
			return nil, err
		}
		if err := s.waitBeforeRetry(ctx, err); err != nil {
			return nil, err
		}
	}
}

// isDeleteMarker reports whether a message marks its key as deleted or expired.
func isDeleteMarker(h nats.Header) bool {
	return h.Get("KV-Operation") != "" || h.Get(jetstream.MarkerReasonHeader) != ""
}

// wrapError adds the operation and a tidemill error kind to an error from the server or the client library.
func (s *Store) wrapError(op, key string, err error) error {
	if err == nil {
		return nil
	}
	what := op
	if key != "" {
		what += " " + key
	}
	kind := tidemill.ErrUnavailable
	var api *jetstream.APIError
	switch {
	case errors.Is(err, tidemill.ErrConflict), errors.Is(err, tidemill.ErrNotFound), errors.Is(err, tidemill.ErrInvalid):
		return fmt.Errorf("%s in bucket %s: %w", what, s.bucket, err)
	case errors.Is(err, nats.ErrMaxPayload), errors.Is(err, jetstream.ErrStreamMessageExceedsMaximum):
		kind = tidemill.ErrInvalid
	case errors.As(err, &api) && fullCodes[api.ErrorCode]:
		kind = tidemill.ErrFull
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrPermissionViolation):
		kind = tidemill.ErrDenied
	case errors.Is(err, nats.ErrReconnectBufExceeded): // nothing is buffered while the connection is down
		err = nats.ErrDisconnected
	}
	return fmt.Errorf("%s in bucket %s: %w: %w", what, s.bucket, kind, err)
}

// fullCodes holds the server's error codes for an exhausted memory or storage limit.
var fullCodes = map[jetstream.ErrorCode]bool{
	10002: true, // resource limits exceeded for account
	10005: true, // no server in the cluster has enough space
	10023: true, // insufficient resources
	10027: true, // maximum number of streams reached
	10028: true, // insufficient memory resources available
	10047: true, // insufficient storage resources available
	10077: true, // the stream has reached its maximum bytes or messages
	10122: true, // the stream's size exceeds the account's per-stream limit
}
