package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
)

// SessionConfig configures a lease. The lease has the store's TTL unless TTL is set; 3 s is a good value.
type SessionConfig struct {
	// Renew is the interval between renewals. Default: a third of the TTL.
	Renew time.Duration
	// Margin is how long before the entry can expire the holder stops treating the lease as valid. It covers the time
	// that a request needs to take effect. Default: a sixth of the TTL (500 ms for 3 s).
	Margin time.Duration
	// TTL returns the TTL for the next write. It must be in whole seconds and longer than Renew plus Margin, and may
	// change between calls. The defaults of Renew and Margin still follow the store's TTL. Default: the store's TTL.
	TTL func() time.Duration
	// Logger receives messages about acquisition, loss and failed renewals. Default: discard.
	Logger *slog.Logger
}

// A Session acquires and holds one lease, and cannot be reused. After the lease is lost, create a new Session, which
// gets a new epoch. All methods are safe for concurrent use, but Run may be called only once.
type Session struct {
	store  Store
	key    string
	cfg    SessionConfig
	logger *slog.Logger

	acquired chan struct{} // closed by Run when the lease is acquired
	lost     chan struct{} // closed by Run when the lease is lost or released
	kick     chan struct{} // requests an immediate renewal; capacity 1

	mu        sync.Mutex
	value     []byte
	epoch     uint64
	written   time.Time     // when the last successful write began
	deadline  time.Time     // monotonic time until which the lease is valid; zero when it is not held
	started   uint64        // number of renewals started
	succeeded uint64        // sequence number of the last renewal that succeeded
	renewed   chan struct{} // closed and replaced after each successful renewal
}

// releaseWait limits how long Run waits for the store after its context has ended.
const releaseWait = time.Second

// NewSession prepares a lease on key in a store that has a TTL. value identifies the holder to other processes, and is
// stored unchanged.
func NewSession(store Store, key string, value []byte, cfg SessionConfig) (*Session, error) {
	if err := Check(key, value); err != nil {
		return nil, err
	}
	ttl := store.TTL()
	if ttl <= 0 {
		return nil, tidemill.Invalid("the lease %s is in a store whose entries never expire", "open the store with a TTL", key)
	}
	cfg.Renew = cmp.Or(cfg.Renew, ttl/3)
	cfg.Margin = cmp.Or(cfg.Margin, ttl/6)
	if cfg.Renew <= 0 || cfg.Margin <= 0 || cfg.Renew+cfg.Margin >= ttl {
		return nil, tidemill.Invalid("the lease %s cannot be renewed every %v with a margin of %v before it expires after %v",
			"make renewal and margin together shorter than the TTL", key, cfg.Renew, cfg.Margin, ttl)
	}
	if cfg.TTL == nil {
		cfg.TTL = store.TTL
	}
	logger := cfg.Logger
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	return &Session{
		store: store, key: key, cfg: cfg, logger: logger.With("lease", key),
		value:    append([]byte(nil), value...),
		acquired: make(chan struct{}), lost: make(chan struct{}), kick: make(chan struct{}, 1), renewed: make(chan struct{}),
	}, nil
}

// Acquired is closed once the lease is held for the first time.
func (s *Session) Acquired() <-chan struct{} { return s.acquired }

// Lost is closed when an acquired lease ends: because it was taken over, expired, was not renewed in time, or was
// released at the end of Run.
func (s *Session) Lost() <-chan struct{} { return s.lost }

// Epoch returns the revision at which the lease was acquired, or 0 before it is acquired.
func (s *Session) Epoch() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epoch
}

// IsHeld reports whether the lease is held according to this process's monotonic clock. The lease is valid for TTL −
// Margin after the start of the last successful renewal. Call IsHeld immediately before acting as the owner.
func (s *Session) IsHeld() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.deadline)
}

// ConfirmHeld verifies with the store that the lease is still held. It triggers a renewal, and returns nil once a renewal
// that began after the call has succeeded. Any later holder acquires the lease after that renewal. So data read before
// Confirm was written by this holder or an earlier one, and a compare-and-set on its revision can never overwrite a
// later holder's write, however delayed it is. Valid cannot guarantee this, because a clock may stop or go back.
//
// The error wraps tidemill.ErrFenced if the lease is lost, or tidemill.ErrUnavailable if ctx has ended.
func (s *Session) ConfirmHeld(ctx context.Context) error {
	s.mu.Lock()
	after := s.started
	s.mu.Unlock()
	s.renewSoon()
	for {
		s.mu.Lock()
		done, renewed := s.succeeded > after, s.renewed
		s.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-renewed:
		case <-s.lost:
			return fmt.Errorf("lease %s: %w", s.key, tidemill.ErrFenced)
		case <-ctx.Done():
			return fmt.Errorf("lease %s was not confirmed: %w: %w", s.key, tidemill.ErrUnavailable, ctx.Err())
		}
	}
}

func (s *Session) renewSoon() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// SetValue replaces the lease's value, and triggers a renewal that publishes it.
func (s *Session) SetValue(value []byte) error {
	if err := Check(s.key, value); err != nil {
		return err
	}
	s.mu.Lock()
	s.value = append([]byte(nil), value...)
	s.mu.Unlock()
	s.renewSoon()
	return nil
}

// Run acquires the lease, waiting while another process holds it, and renews it until ctx ends. It then deletes the
// entry, so that the next holder need not wait for it to expire. Run returns nil if ctx ended, and an error that wraps
// tidemill.ErrFenced if the lease was lost. After it returns, IsHeld is false.
func (s *Session) Run(ctx context.Context) error {
	rev, err := s.acquire(ctx)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	defer close(s.lost)
	close(s.acquired)
	s.logger.Info("lease acquired", "epoch", rev)
	rev, err = s.renew(ctx, rev)
	s.mu.Lock()
	s.deadline = time.Time{}
	s.mu.Unlock()
	if err != nil {
		s.logger.Warn("lease lost", "error", err)
		return err
	}
	rctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseWait)
	defer cancel()
	if err := s.store.Delete(rctx, s.key, rev); err != nil {
		s.logger.Info("lease not released; it expires by itself", "error", err)
	} else {
		s.logger.Info("lease released")
	}
	return nil
}

// acquire waits until it has created the entry, and returns the entry's revision.
func (s *Session) acquire(ctx context.Context) (uint64, error) {
	// The watch only triggers an earlier retry. The timer covers a watch that lags behind.
	wctx, stop := context.WithCancel(ctx)
	defer stop()
	watch, err := s.store.Watch(wctx, s.key)
	if err != nil {
		watch = nil
	}
	waiting := false
	listed := false // whether the watch has delivered the entry, and will therefore deliver its deletion
	for {
		start := time.Now()
		s.mu.Lock()
		value := s.value
		s.mu.Unlock()
		ttl := s.cfg.TTL()
		actx, cancel := context.WithTimeout(ctx, ttl-s.cfg.Margin)
		rev, err := s.storeViewWithTTL(ttl).Create(actx, s.key, value)
		cancel()
		var wait time.Duration
		switch {
		case err == nil:
			s.mu.Lock()
			s.epoch = rev
			s.written, s.deadline = start, start.Add(ttl-s.cfg.Margin)
			s.mu.Unlock()
			return rev, nil
		case errors.Is(err, tidemill.ErrInvalid), errors.Is(err, tidemill.ErrDenied):
			return 0, fmt.Errorf("lease %s: %w", s.key, err)
		case errors.Is(err, tidemill.ErrExists):
			wait = s.cfg.Renew
			if !waiting {
				s.logger.Info("lease is held elsewhere; waiting")
			}
			waiting = true
		default:
			wait = s.cfg.Renew / 2
			s.logger.Warn("lease not acquired yet; trying again", "error", err)
		}
		timer := time.NewTimer(wait)
		for again := false; !again; {
			select {
			case <-ctx.Done():
				timer.Stop()
				return 0, ctx.Err()
			case <-timer.C:
				again = true
			case e, ok := <-watch:
				if !ok {
					watch = nil
					continue
				}
				switch e.Key {
				case s.key:
					again, listed = e.Deleted, !e.Deleted
				case "": // the watch may have begun only after the holder deleted the entry
					again = !listed
				}
			}
		}
		timer.Stop()
	}
}

// renew renews the entry until ctx ends or the lease is lost. It returns the entry's last revision, and an error if the
// lease was lost.
func (s *Session) renew(ctx context.Context, rev uint64) (uint64, error) {
	failed := false
	for {
		s.mu.Lock()
		written, deadline := s.written, s.deadline
		s.mu.Unlock()
		left := time.Until(deadline)
		wait := s.cfg.Renew / 10
		if !failed {
			// Like the deadline, the interval counts from when the last request was sent, because its response may have
			// taken most of the TTL.
			wait = max(0, time.Until(written.Add(s.cfg.Renew)))
		}
		wait = min(wait, left)
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return rev, nil
		case <-s.kick:
			timer.Stop()
		case <-timer.C:
		}
		start := time.Now()
		if !start.Before(deadline) {
			return rev, fmt.Errorf("lease %s was not renewed within %v: %w", s.key, deadline.Sub(written), tidemill.ErrFenced)
		}
		ttl := s.cfg.TTL()
		until := start.Add(ttl - s.cfg.Margin)
		if until.Before(deadline) {
			deadline = until // a write that shortens the lease may take effect even if its response is lost
		}
		s.mu.Lock()
		s.deadline = deadline
		s.started++
		value := s.value
		s.mu.Unlock()
		next, err := s.writeEntry(ctx, value, rev, ttl, deadline)
		switch {
		case err == nil:
			rev, failed = next, false
			s.mu.Lock()
			if !time.Now().Before(deadline) {
				// The process was paused past the deadline, so IsHeld may already have returned false. A lease that was
				// seen as lost must stay lost.
				s.mu.Unlock()
				return rev, fmt.Errorf("lease %s was renewed, but the response arrived after the lease's deadline: %w", s.key, tidemill.ErrFenced)
			}
			s.written, s.deadline = start, until
			s.succeeded = s.started
			close(s.renewed)
			s.renewed = make(chan struct{})
			s.mu.Unlock()
		case errors.Is(err, tidemill.ErrConflict):
			return rev, fmt.Errorf("lease %s was taken or had expired: %w", s.key, tidemill.ErrFenced)
		case ctx.Err() != nil:
			return rev, nil
		default:
			// The update may have succeeded. A store that can retry writes safely has already retried until the
			// deadline, in which case the next iteration ends the loop.
			failed = true
			s.logger.Warn("lease not renewed; trying again", "error", err)
		}
	}
}

// writeEntry writes the entry, and gives up at the deadline. If ctx ends during the write, the write gets a short time to
// finish, so that the release can use the new revision.
func (s *Session) writeEntry(ctx context.Context, value []byte, rev uint64, ttl time.Duration, deadline time.Time) (uint64, error) {
	uctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		t := time.AfterFunc(releaseWait/2, cancel)
		context.AfterFunc(uctx, func() { t.Stop() })
	})
	defer stop()
	return s.storeViewWithTTL(ttl).Update(uctx, s.key, value, rev)
}

// storeViewWithTTL returns a view of the store that writes entries with the given TTL.
func (s *Session) storeViewWithTTL(ttl time.Duration) Store {
	if ttl == s.store.TTL() {
		return s.store
	}
	return s.store.Lasting(ttl)
}
