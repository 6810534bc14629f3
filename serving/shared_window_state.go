package serving

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// sharedWindows is the windowState that versions with the same aggregate definitions share. When a warm start takes the model's job
// to another topic, the state is replaced by one that follows that topic.
type sharedWindows struct {
	key  string // encoded definition of the aggregates; versions with equal keys share the state
	plan *windowed.Plan

	state atomic.Pointer[windowState]
	// leftAt is the time at which the job was found to read another topic than state, in Unix milliseconds. It is 0 while both read
	// the same topic.
	leftAt atomic.Int64

	users      int // number of versions that use the state; guarded by servedModel.mu
	partitions int // largest number of partitions in any version's cut; guarded by servedModel.mu
	stop       context.CancelFunc
}

// watchJobEvery is the interval at which a replica checks whether the job of a model with windows has switched topics.
const watchJobEvery = time.Second

// current returns the state that requests read. w may be nil.
func (w *sharedWindows) current() *windowState {
	if w == nil {
		return nil
	}
	return w.state.Load()
}

// isLeftBehind reports whether the job reads another topic than the state, whose own topic has had no row since.
func (w *sharedWindows) isLeftBehind() bool {
	at := w.leftAt.Load()
	return at != 0 && w.current().through.Load() <= at
}

// acquireWindows returns the window state that a version's requests need, or nil if the version has no windowed
// aggregates. The caller must pass it to releaseWindows later.
func (s *Server) acquireWindows(ctx context.Context, m *servedModel, p *predict.Model) (*sharedWindows, error) {
	plan := p.WindowPlan()
	if !plan.Aggregates() || s.standalone {
		return nil, nil
	}
	spec, err := s.specWithPipes(ctx, p)
	if err != nil {
		return nil, err
	}
	key, err := json.Marshal([]any{plan.Key(), spec.Stream.Follow, spec.Stream.Pipes, spec.Stream.History, spec.Train.Lanes, p.Version().Job})
	if err != nil {
		return nil, err
	}
	w := m.shareWindows(string(key), len(p.Version().Cut))
	if w == nil {
		w = &sharedWindows{key: string(key), plan: plan, users: 1, partitions: len(p.Version().Cut)}
		if err := s.startWindows(ctx, m, w, p.Version().Job, spec); err != nil {
			return nil, err
		}
	}
	if err := w.current().awaitCatchUp(ctx); err != nil {
		m.releaseWindows(w)
		return nil, err
	}
	return w, nil
}

// shareWindows adds a user to the model's newest window state and returns it, or nil if it has another key. partitions is the
// length of the user's cut.
func (m *servedModel) shareWindows(key string, partitions int) *sharedWindows {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := m.windows
	if w == nil || w.key != key {
		return nil
	}
	w.users++
	if partitions > w.partitions {
		for part := w.current(); part != nil; part = part.labels {
			trySignal(part.grown)
		}
		w.partitions = partitions
	}
	return w
}

// startWindows makes w follow the topic of a version's job, and the model's newest window state.
func (s *Server) startWindows(ctx context.Context, m *servedModel, w *sharedWindows, job string, spec *tidemill.Spec) error {
	ctx, w.stop = context.WithCancel(ctx)
	if now := s.specAfterSwitch(ctx, m, w, spec); now != spec {
		job, spec = m.name, now
		w.leftAt.Store(0)
	}
	state, err := s.startWindowState(ctx, m, job, w.plan, spec)
	if err != nil {
		w.stop()
		return err
	}
	w.state.Store(state)
	if s.cfg.JobSpec != nil {
		m.following.Go(func() { s.followJobToOtherTopics(ctx, m, w) })
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.windows = w
	return nil
}

// followJobToOtherTopics replaces the state of w whenever the model's job has switched topics, until ctx ends.
func (s *Server) followJobToOtherTopics(ctx context.Context, m *servedModel, w *sharedWindows) {
	for retry.Sleep(ctx, watchJobEvery) {
		old := w.current()
		spec := s.specAfterSwitch(ctx, m, w, old.spec)
		if spec == old.spec {
			continue
		}
		next, err := s.startWindowState(ctx, m, m.name, w.plan, spec)
		if err != nil || next.awaitCatchUp(ctx) != nil {
			continue
		}
		w.state.Store(next)
		w.leftAt.Store(0)
		old.stop()
		s.log.Info("the windows of an earlier version follow its job to another topic", "model", m.name, "topic", spec.Stream.Topic)
	}
}

// specAfterSwitch returns the result of follow.AfterSwitch, or spec if the windows cannot be computed from the job's topic. It
// updates w.leftAt.
func (s *Server) specAfterSwitch(ctx context.Context, m *servedModel, w *sharedWindows, spec *tidemill.Spec) *tidemill.Spec {
	if s.cfg.JobSpec == nil || s.cfg.Source == nil {
		return spec
	}
	job, err := s.cfg.JobSpec(ctx, m.name)
	if err != nil {
		return spec
	}
	if !follow.HasLeftTopicOf(job, spec) {
		w.leftAt.Store(0)
		return spec
	}
	w.leftAt.CompareAndSwap(0, time.Now().UnixMilli())
	if now := follow.AfterSwitch(spec, job); now != spec && s.hasColumnsFor(ctx, w.plan, now) {
		return now
	}
	return spec
}

// hasColumnsFor reports whether the topics of spec can be opened, and have the columns that plan reads.
func (s *Server) hasColumnsFor(ctx context.Context, plan *windowed.Plan, spec *tidemill.Spec) bool {
	parts, err := follow.SplitWindowPlanByTopic(spec, plan)
	for _, part := range parts {
		l, err := part.Open(ctx, s.cfg.Source, s.cfg.Lookups)
		if err != nil {
			return false
		}
		l.Topic.Close()
		if len(l.UnusableColumns(part.Plan)) > 0 {
			return false
		}
	}
	return err == nil
}

// releaseWindows removes one user of a window state. After the last user, the state stops following the topic.
func (m *servedModel) releaseWindows(w *sharedWindows) {
	if w == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if w.users--; w.users == 0 {
		w.stop()
		if m.windows == w {
			m.windows = nil
		}
	}
}
