package serving

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// versionLabel is a user-defined name for a version.
type versionLabel struct {
	version int64    // number of the version that the label refers to
	v       *version // version that answers for the label: the previous one until the new one is loaded; nil if there is none
}

// labelsEvery is the polling interval for a model's labels if changes are also announced by hints.
const labelsEvery = time.Minute

// versionLabelPollState is the state of polling a model's labels. The goroutine that follows the model owns it.
type versionLabelPollState struct {
	chain  *snapshot.Chain
	readAt time.Time
	failed string // text of the last polling error, so that it is logged only once
}

// refreshVersionLabels reads a model's labels and loads their versions, which stay in memory in addition to the champions. If
// the server receives hints, it reads the labels only after a hint or once every labelsEvery.
func (s *Server) refreshVersionLabels(ctx context.Context, m *servedModel, l *versionLabelPollState, hinted bool) {
	now := s.cfg.Now()
	if !hinted && s.cfg.Idle > 0 && now.Sub(l.readAt) < labelsEvery {
		return
	}
	err := s.readVersionLabels(ctx, m, l)
	if ctx.Err() != nil {
		return
	}
	if err == nil {
		l.readAt, l.failed = now, ""
		return
	}
	l.chain, l.readAt = nil, time.Time{} // reopen the chain next time, because deleting a model also deletes its labels
	if text := err.Error(); text != l.failed {
		s.log.Warn("some version labels of a model cannot be served", "model", m.name, "error", err)
		l.failed = text
	}
}

func (s *Server) readVersionLabels(ctx context.Context, m *servedModel, l *versionLabelPollState) (err error) {
	if l.chain == nil {
		if l.chain, err = registry.VersionLabelChain(s.cfg.Store, m.name); err != nil {
			return err
		}
	}
	want, err := registry.ReadVersionLabels(ctx, l.chain)
	if err != nil {
		return err
	}
	for _, name := range m.versionLabelNames() {
		if _, still := want.Labels[name]; !still {
			m.setVersionLabel(name, nil)
			s.metrics.version.DeleteLabelValues(m.name, name)
		}
	}
	var failed error
	for _, name := range slices.Sorted(maps.Keys(want.Labels)) {
		n := want.Labels[name]
		if m.servesVersionLabel(name, n) {
			continue
		}
		v := m.pinVersionIfLoaded(n)
		if v == nil {
			if v, err = s.loadWhenSlotFree(ctx, m, n); err != nil {
				failed = errors.Join(failed, fmt.Errorf("label %s: %w", name, err))
				m.setVersionLabel(name, &versionLabel{version: n})
				continue
			}
		}
		m.setVersionLabel(name, &versionLabel{n, v})
		s.metrics.version.WithLabelValues(m.name, name).Set(float64(n))
		s.log.Info("version label is live", "model", m.name, "label", name, "version", n)
	}
	return failed
}

// loadWhenSlotFree waits for a load slot and then loads version n. It is used for versions other than the champion.
func (s *Server) loadWhenSlotFree(ctx context.Context, m *servedModel, n int64) (*version, error) {
	_, done, err := s.acquireLoadSlot(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	return s.loadAndVerifyVersion(ctx, m, n)
}

// setVersionLabel sets a label, or removes it if l is nil. It takes over the caller's reference to the version.
func (m *servedModel) setVersionLabel(name string, l *versionLabel) {
	m.mu.Lock()
	old := m.labels[name]
	switch {
	case l == nil:
		delete(m.labels, name)
	case l.v == nil: // the new version is not loaded, so the previous one keeps answering
		l.v, old.v = old.v, nil
		fallthrough
	default:
		if m.labels == nil {
			m.labels = map[string]versionLabel{}
		}
		m.labels[name] = *l
	}
	m.mu.Unlock()
	if old.v != nil {
		old.v.release()
	}
}

// servesVersionLabel reports whether version n answers the requests for a label.
func (m *servedModel) servesVersionLabel(name string, n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.labels[name]
	return l.v != nil && l.v.number == n
}

// versionLabelNames returns the labels in alphabetical order.
func (m *servedModel) versionLabelNames() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.labels))
}

// loadedVersions returns every loaded version, possibly with duplicates. The caller holds mu.
func (m *servedModel) loadedVersions() []*version {
	var all []*version
	if m.base != nil { // the champion has live updates, so list the stored version instead
		all = append(all, m.base)
	} else if v := m.champion.Load(); v != nil {
		all = append(all, v)
	}
	all = append(all, m.kept...)
	for _, l := range m.labels {
		if l.v != nil {
			all = append(all, l.v)
		}
	}
	return all
}

// pinVersionIfLoaded pins and returns version n, or returns nil if it is not loaded.
func (m *servedModel) pinVersionIfLoaded(n int64) *version {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range m.loadedVersions() {
		if v.number == n && v.pin() { // the constant baseline has number 0, so it matches no stored version
			return v
		}
	}
	return nil
}

// acquireByVersionLabel pins the version that a label refers to. It returns nil and no error if the label does not exist. The caller
// holds mu.
func (m *servedModel) acquireByVersionLabel(name string) (*version, error) {
	l, ok := m.labels[name]
	switch {
	case !ok:
		return nil, nil
	case l.v != nil && l.v.pin():
		return l.v, nil
	}
	return nil, fmt.Errorf("version %d of model %s, which has the label %s, is not loaded yet: %w", l.version, m.name, name, tidemill.ErrNotReady)
}

// errUnknownVersion returns the error for a version name that is neither a number nor a label. The caller holds mu.
func (m *servedModel) errUnknownVersion(name string) error {
	known := append([]string{champion, previous}, slices.Sorted(maps.Keys(m.labels))...)
	return tidemill.Invalid("version %s", "give a whole number > 0, nothing, or one of "+strings.Join(known, ", "), Quote(name))
}
