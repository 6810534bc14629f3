package serving

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file keeps versions loaded for clients that need one version for many requests.
//
// # Held versions
//
// A file must be scored by one version, and any retained version must be open to evaluation. A client therefore holds the version that it
// needs.
//
// Rejected:
//   - Loading the version in the command. It would need the right to read the store, the model's memory, and a build with the model's
//     engine.
//   - Loading any version that a request names. Clients rely on a plain number failing once that version is no longer served.

// holdPrefix is the prefix of a version name that asks the replica to keep that version loaded, without live updates.
// Further requests for hold:NUMBER reach it, even after other versions have replaced it. A number may name any version
// whose files are in the store. The constant baseline is held under the number 0.
const holdPrefix = "hold:"

const (
	holdLasts = time.Minute     // idle time after which a held version is released
	holdIdle  = 5 * time.Second // idle time after which a held version may be evicted to hold another
	maxHeld   = 8               // maximum number of held versions per model
)

// temporarilyHeldVersion is a version with a reference that lasts until its timer fires.
type temporarilyHeldVersion struct {
	v     *version
	used  time.Time
	timer *time.Timer
}

// holdVersionRequest asks the goroutine that follows a model to load a version and to hold it.
type holdVersionRequest struct {
	number int64
	done   chan error // receives the result of the load; capacity 1
}

// authorizedModelFor returns the served model for a request that names a version, if the caller is authorized. A replica normally
// discovers a model when the model gets a champion. A request to hold a stored version of an unknown model triggers the
// discovery at once, and fails with ErrNotReady.
func (s *Server) authorizedModelFor(ctx context.Context, verb Verb, model, version string) (*servedModel, error) {
	m, err := s.authorizedModel(ctx, verb, model)
	digits, holds := strings.CutPrefix(version, holdPrefix)
	if !holds || !errors.Is(err, tidemill.ErrNotFound) || len(s.cfg.Models) > 0 {
		return m, err
	}
	number, _ := strconv.ParseInt(digits, 10, 64)
	if _, missing := snapshot.ReadVersionManifest(ctx, s.cfg.Store, model, number); missing != nil {
		return nil, err
	}
	s.Hint(model)
	return nil, fmt.Errorf("this replica is about to load model %s: %w", model, tidemill.ErrNotReady)
}

// acquireVersion pins the version that a request names. The caller releases it.
func (s *Server) acquireVersion(ctx context.Context, m *servedModel, name string) (*version, error) {
	name, holds := strings.CutPrefix(name, holdPrefix)
	if !holds || s.standalone {
		return m.acquireVersionAfterStartup(ctx, name)
	}
	if name == "" {
		name = champion
	}
	number, err := strconv.ParseInt(name, 10, 64)
	if err != nil || number < 0 {
		v, err := m.acquireVersionAfterStartup(ctx, name)
		for err == nil && v.generation != 0 { // the champion has just received its first delta; retry to get the stored version
			v.release()
			v, err = m.acquireVersionAfterStartup(ctx, name)
		}
		if err == nil {
			m.addVersionHold(v, s.cfg.Now())
		}
		return v, err
	}
	for {
		if v := m.renewVersionHold(number, s.cfg.Now()); v != nil {
			return v, nil
		}
		if number == 0 {
			return nil, fmt.Errorf("no constant baseline of model %s is held: %w", m.name, tidemill.ErrNotFound)
		}
		if v := m.pinVersionIfLoaded(number); v != nil {
			m.addVersionHold(v, s.cfg.Now())
			return v, nil
		}
		req := holdVersionRequest{number, make(chan error, 1)}
		select {
		case m.loads <- req:
		case <-m.stopped:
			return nil, fmt.Errorf("this replica is shutting down, and loads no more versions: %w", tidemill.ErrUnavailable)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		select {
		case err := <-req.done:
			if err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// holdsVersions reports whether a version is loaded because a client has asked to hold it.
func (m *servedModel) holdsVersions() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.held) > 0
}

// loadAndHoldVersion loads a version that a client has asked to hold, and keeps it loaded.
func (s *Server) loadAndHoldVersion(ctx context.Context, m *servedModel, number int64) error {
	if v := m.renewVersionHold(number, s.cfg.Now()); v != nil { // an earlier request has loaded it
		v.release()
		return nil
	}
	full := fmt.Errorf("other clients hold %d versions of model %s on this replica: %w", maxHeld, m.name, tidemill.ErrNotReady)
	if !m.makeRoomForVersionHold(s.cfg.Now()) {
		return full
	}
	v, err := s.loadWhenSlotFree(ctx, m, number)
	if errors.Is(err, tidemill.ErrNotFound) {
		return fmt.Errorf("model %s has no version %d, or its files are no longer retained (tidemill versions %[1]s lists the versions): %[3]w", m.name, number, tidemill.ErrNotFound)
	}
	if err != nil {
		return err
	}
	defer v.release()
	if !m.addVersionHold(v, s.cfg.Now()) {
		return full
	}
	return nil
}

// renewVersionHold pins a held version and extends its hold. It returns nil if the version is not held.
func (m *servedModel) renewVersionHold(number int64, now time.Time) *version {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.held[number]
	if h == nil || !h.v.pin() {
		return nil
	}
	h.used = now
	h.timer.Reset(holdLasts)
	return h.v
}

// addVersionHold holds v, which the caller has pinned. It returns false if the limit of held versions is reached.
func (m *servedModel) addVersionHold(v *version, now time.Time) bool {
	m.mu.Lock()
	_, replaces := m.held[v.number]
	m.mu.Unlock()
	if !replaces {
		m.makeRoomForVersionHold(now)
	}
	m.mu.Lock()
	old := m.held[v.number]
	added := (old != nil || len(m.held) < maxHeld) && v.pin()
	if added {
		h := &temporarilyHeldVersion{v: v, used: now}
		h.timer = time.AfterFunc(holdLasts, func() { m.endVersionHold(h) })
		m.held[v.number] = h
	}
	m.mu.Unlock()
	if added && old != nil {
		old.release()
	}
	return added
}

// makeRoomForVersionHold reports whether another version can be held. If necessary, it releases the one that has been idle the longest.
func (m *servedModel) makeRoomForVersionHold(now time.Time) bool {
	m.mu.Lock()
	var oldest *temporarilyHeldVersion
	for _, h := range m.held {
		if now.Sub(h.used) >= holdIdle && (oldest == nil || h.used.Before(oldest.used)) {
			oldest = h
		}
	}
	room := len(m.held) < maxHeld
	m.mu.Unlock()
	if !room && oldest != nil {
		m.endVersionHold(oldest)
		return true
	}
	return room
}

// endVersionHold ends a hold, unless it has ended already.
func (m *servedModel) endVersionHold(h *temporarilyHeldVersion) {
	m.mu.Lock()
	current := m.held[h.v.number] == h
	if current {
		delete(m.held, h.v.number)
	}
	m.mu.Unlock()
	if current {
		h.release()
	}
}

// release gives up the reference of a hold that was removed from servedModel.held.
func (h *temporarilyHeldVersion) release() {
	h.timer.Stop()
	h.v.release()
}
